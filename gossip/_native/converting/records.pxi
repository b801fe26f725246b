# Classes with named fields. They are sent as maps. A receiver warns of unknown fields and fills in
# defaults, so two versions of a class work together during a deploy.

cdef object new_object = object.__new__


class DroppedField(str):
    """The text of a loss, with the name of its field."""


@cython.final
@cython.internal
cdef class Field:
    """An item of a linked list. `key` is the encoded name, and `at` points into it."""

    cdef str name
    cdef bytes key
    cdef const char* at
    cdef Py_ssize_t size
    cdef Converter converter
    cdef Field next


cdef Field linked(pairs):
    """Makes fields of pairs of a name and a converter, and returns the first."""
    cdef Field first = None, field
    for name, converter in reversed(pairs):
        field = Field.__new__(Field)
        field.name, field.key, field.converter, field.next = name, pack(name), converter, first
        field.at, field.size, first = field.key, len(field.key), field
    return first


cdef class Record(Converter):
    """A dataclass or a named tuple.

    Args:
        kind: the class.
        fields: the converter of each field, by name.
        required: the names without which a value is refused.
        build: makes an instance from a dict of the values that have arrived.
        direct: whether to read and set the fields of an instance needs no code of its class.
        inspect: called with each value that is sent, and the `Notes`. It may return further items
            for the map, whose values are bytes.
        further: the names of such items that `build` takes.
        known: if given, `inspect` is called only for a value with other attributes than these.
    """

    cdef object kind, build, inspect, are_known
    cdef dict fields
    cdef frozenset required, further
    cdef Field first
    cdef Py_ssize_t count
    cdef bint direct

    def __init__(self, kind, dict fields not None, required, build, *, direct=False, inspect=None,
                 further=(), known=None):
        self.kind, self.fields, self.required = kind, fields, frozenset(required)
        self.build, self.direct, self.inspect = build, direct, inspect
        self.further = frozenset(further)
        self.are_known = None if known is None else frozenset(known).issuperset
        self.first, self.count = linked([*fields.items()]), len(fields)

    cdef inline object get(self, value, name):
        # The generic way is faster for a class with `__getattr__`, such as a pydantic model.
        return PyObject_GenericGetAttr(value, name) if self.direct else getattr(value, name)

    cdef inline bint needs_inspection(self, value) except -1:
        if self.inspect is None:
            return False
        return self.are_known is None or not self.are_known(getattr(value, "__dict__", ()))

    cdef object in_field(self, str name, error):
        return TypeError(f"{self.kind.__name__}.{name}: {error}")

    cdef int check_required(self, values) except -1:
        missing = self.required.difference(values)
        if missing:
            raise TypeError(f"{self.kind.__name__} lacks {', '.join(sorted(missing))}")
        return 0

    @cython.final
    cdef inline int write_field(self, Writer w, Field field, value) except -1:
        w.raw(field.at, field.size)
        if w.lenient:
            return write_leniently(w, field.converter, value, f"{self.kind.__name__}.{field.name}")
        return field.converter.write(w, value)

    cdef int write(self, Writer w, value) except -1:
        if type(value) is not self.kind:    # a subclass would lose its class and its own fields
            raise mismatch(self.kind.__name__, value)
        cdef dict further = self.inspect(value, w) if self.needs_inspection(value) else None
        cdef Field field = self.first
        w.enter()
        w.map(self.count + (0 if further is None else len(further)))
        try:
            while field is not None:
                self.write_field(w, field, self.get(value, field.name))
                field = field.next
        except (TypeError, ValueError) as error:
            raise self.in_field(field.name, error) from None
        if further is not None:
            for name, data in further.items():
                w.text(name)
                w.binary(data)
        w.depth -= 1
        return 0

    cdef object read(self, Reader r):
        instance = new_object(self.kind) if self.direct else None
        values = self.read_fields(r, instance)
        return instance if values is None else self.build(values)

    cdef dict read_fields(self, Reader r, instance):
        """Returns the values by name. If `instance` is not None, and exactly its fields have
        arrived in their order, they are set on it instead, and None is returned."""
        if not is_map(r.peek()):
            raise unexpected(r, self.kind.__name__)
        cdef Py_ssize_t left = r.count()
        cdef Field field = self.first, earlier = self.first
        cdef dict values = {} if instance is None else None
        r.enter()
        try:
            while left and field is not None and r.skip_if(field.at, field.size):
                value = read_value(r, field.converter)
                if instance is None:
                    values[field.name] = value
                else:
                    PyObject_GenericSetAttr(instance, field.name, value)
                field, left = field.next, left - 1
        except (TypeError, ValueError) as error:
            raise self.in_field(field.name, error) from None
        if left or field is not None:
            if instance is not None:
                values = {}
                while earlier is not field:
                    values[earlier.name], earlier = getattr(instance, earlier.name), earlier.next
            self.read_in_any_order(r, values, left)
        r.depth -= 1
        return values

    cdef int read_in_any_order(self, Reader r, dict values, Py_ssize_t left) except -1:
        cdef Py_ssize_t _
        for _ in range(left):
            name = read_value(r, PLAIN)
            converter = self.fields.get(name)
            try:
                if converter is not None:
                    values[name] = read_value(r, <Converter>converter)
                elif name in self.further:
                    values[name] = read_value(r, PLAIN)
                else:
                    r.skip()
                    self.lose_field(r, name)
            except (TypeError, ValueError) as error:
                raise self.in_field(name, error) from None
        self.check_required(values)
        self.note_missing(r, values)
        return 0

    cdef int lose_field(self, Reader r, name) except -1:
        kind, shown = self.kind.__name__, repr(name)[:100]
        loss = DroppedField(f"{kind} has no field {shown} here, so that is dropped")
        loss.field = kind + "." + shown.strip("'")
        r.lose(loss)
        return 0

    cdef int note_missing(self, Reader r, dict values) except -1:
        """Another order of the fields also counts, since it shows another class or version."""
        r.misfit += CONVERTED * (1 + len(self.fields.keys() - values.keys()))
        return 0


@cython.final
cdef class TypedDict(Record):
    cdef int write(self, Writer w, value) except -1:
        if type(value) is not dict:
            if not isinstance(value, dict):
                raise mismatch("dict", value)
            w.lose_class(value, "dict")
        cdef dict values = dict(value)
        cdef Field field = self.first
        self.check_required(values)
        unknown = [name for name in values if name not in self.fields]
        if unknown:
            w.lose(f"{self.kind.__name__} has no key {unknown[0]!r}, so that is not sent")
            w.misfit += <int64_t>LOST * (len(unknown) - 1)
        w.enter()
        w.map(len(values) - len(unknown))
        try:
            while field is not None:
                if field.name in values:
                    self.write_field(w, field, values[field.name])
                field = field.next
        except (TypeError, ValueError) as error:
            raise self.in_field(field.name, error) from None
        w.depth -= 1
        return 0

    cdef object read(self, Reader r):
        return self.read_fields(r, None)

    cdef int note_missing(self, Reader r, dict values) except -1:
        return 0


@cython.final
cdef class Model(Record):
    """A pydantic model, sent as `[fields, the names of those that were set, extra fields]`. `build`
    takes these three."""

    cdef Field by_name          # the fields once more, sorted
    cdef frozenset names
    cdef bytes all_given        # the encoded names, if all fields were set
    cdef bint allows_extra

    def __init__(self, kind, fields, required, build, **options):
        Record.__init__(self, kind, fields, required, build, **options)
        self.by_name = linked([(name, None) for name in sorted(fields)])
        self.names, self.all_given = frozenset(fields), pack(sorted(fields))
        self.allows_extra = kind.model_config.get("extra") == "allow"

    cdef int write(self, Writer w, value) except -1:
        w.array(3)
        Record.write(self, w, value)
        self.write_given(w, self.get(value, "__pydantic_fields_set__"))
        extra = self.get(value, "__pydantic_extra__")
        return w.map(0) if extra is None else PLAIN.write(w, extra)

    cdef int write_given(self, Writer w, given) except -1:
        if given == self.names:
            return w.raw(self.all_given, len(self.all_given))
        cdef Py_ssize_t start = w.size, left = len(given)
        cdef Field field = self.by_name
        w.array(left)
        while field is not None:
            if field.name in given:
                w.raw(field.at, field.size)
                left -= 1
            field = field.next
        if left:                # it names extra fields too
            w.size = start
            PLAIN.write(w, sorted(given))
        return 0

    cdef object read(self, Reader r):
        if r.peek() != FIXARRAY | 3:
            raise unexpected(r, self.kind.__name__)
        r.count()
        cdef int64_t misfit = r.misfit
        values = self.read_fields(r, None)
        given = self.read_given(r)
        if not is_map(r.peek()):
            raise unexpected(r, "dict")
        extra = read_map(r, TEXT, PLAIN)
        if extra and not self.allows_extra:
            for name in extra.keys() - self.names:
                self.lose_field(r, name)
        if not self.direct or r.misfit != misfit or (extra and not self.allows_extra):
            return self.build(values, given, extra)
        model = new_object(self.kind)
        PyObject_GenericSetAttr(model, "__dict__", values)
        PyObject_GenericSetAttr(model, "__pydantic_fields_set__", given)
        PyObject_GenericSetAttr(model, "__pydantic_extra__", extra if self.allows_extra else None)
        PyObject_GenericSetAttr(model, "__pydantic_private__", None)
        return model

    cdef set read_given(self, Reader r):
        if r.skip_if(self.all_given, len(self.all_given)):
            return set(self.names)
        if not is_array(r.peek()):
            raise unexpected(r, "list")
        cdef Py_ssize_t left = r.count()
        cdef Field field = self.by_name
        cdef set given = set()
        while left and field is not None:
            if r.skip_if(field.at, field.size):
                given.add(field.name)
                left -= 1
            field = field.next
        while left:
            given.add(TEXT.read(r))
            left -= 1
        return given


cdef Scalar TEXT = Scalar(str)
