# Fast paths for the usual values of common types. Each wraps the `general` converter of its type,
# which defines the bytes and the results, takes all other values, and raises the errors.

cdef object SafeUUID
from uuid import SafeUUID

cdef object UNKNOWN_SAFETY = SafeUUID.unknown
cdef const char* HEX_DIGITS = b"0123456789abcdef"

cdef enum:
    UUID_CHARS = 36
    LISTED_CHOICES = 8

# Where each byte of a UUID stands in its text.
cdef int[16] UUID_PLACES = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34]
cdef int8_t[256] HEX_VALUES = [b"0123456789abcdef".find(code) for code in range(256)]


cdef class FastPath(Converter):
    cdef Adapted general

    def __init__(self, Adapted general not None):
        self.general = general

    cdef object read(self, Reader r):
        return self.general.read(r)


@cython.final
cdef class FastEnum(FastPath):
    """`members` is the enum's own dict by value, to which a `Flag` adds its combinations."""

    cdef dict members

    def __init__(self, general, dict members not None):
        FastPath.__init__(self, general)
        self.members = members

    cdef int write(self, Writer w, value) except -1:
        if type(value) is not self.general.kind:
            return self.general.write(w, value)
        return PLAIN.write(w, value._value_)

    cdef object read(self, Reader r):
        plain = PLAIN.read(r)
        try:
            return self.members[plain]
        except (KeyError, TypeError):
            pass
        return self.general.from_inner(plain)


@cython.final
@cython.internal
cdef class Choice:
    """An item of a linked list. `at` points into `encoded`."""

    cdef object value
    cdef bytes encoded
    cdef const char* at
    cdef Py_ssize_t size
    cdef Choice next

    def __init__(self, value, bytes encoded):
        self.value, self.encoded, self.at, self.size = value, encoded, encoded, len(encoded)


@cython.final
cdef class FastLiteral(FastPath):
    """`pairs` has each choice with the scalar that is sent for it. Of the choices with the same
    scalar, only the first arrives unchanged."""

    cdef dict by_value, by_scalar   # a dict for each class, because 1 equals True
    cdef Choice first               # searching a few choices is faster than the dicts

    def __init__(self, general, pairs):
        FastPath.__init__(self, general)
        self.by_value, self.by_scalar = {}, {}
        cdef Choice choice
        for index, (value, plain) in enumerate(pairs):
            choice = Choice(value, pack(plain))
            if self.by_scalar.setdefault(type(plain), {}).setdefault(plain, choice) is choice:
                self.by_value.setdefault(type(value), {})[value] = choice
                if index < LISTED_CHOICES:
                    choice.next, self.first = self.first, choice

    cdef Choice choice_of(self, value):
        cdef Choice choice = self.first
        while choice is not None and choice.value is not value:
            choice = choice.next
        return look_up(self.by_value, value) if choice is None else choice

    cdef int write(self, Writer w, value) except -1:
        cdef Choice choice = self.choice_of(value)
        return self.general.write(w, value) if choice is None else w.raw(choice.at, choice.size)

    cdef object read(self, Reader r):
        cdef Choice choice = self.first
        while choice is not None:
            if r.skip_if(choice.at, choice.size):
                return choice.value
            choice = choice.next
        plain = PLAIN.read(r)
        choice = look_up(self.by_scalar, plain)
        return self.general.from_inner(plain) if choice is None else choice.value


cdef Choice look_up(dict by_class, key):
    cdef dict choices = by_class.get(type(key))
    return None if choices is None else choices.get(key)


@cython.final
cdef class FastDecimal(FastPath):
    cdef int write(self, Writer w, value) except -1:
        if type(value) is not self.general.kind:
            return self.general.write(w, value)
        return w.text(str(value))


@cython.final
cdef class FastUuid(FastPath):
    cdef int write(self, Writer w, value) except -1:
        cdef uint8_t[16] octets
        cdef int i
        number = value.int if type(value) is self.general.kind else None
        if type(number) is not int:
            return self.general.write(w, value)
        try:
            write_number(octets, 8, PyLong_AsUnsignedLongLong(PyNumber_Rshift(number, 64)))
        except OverflowError:
            return self.general.write(w, value)
        write_number(octets + 8, 8, PyLong_AsUnsignedLongLongMask(number))
        w.head(STR8, 1, UUID_CHARS)
        cdef uint8_t* text = w.extend(UUID_CHARS)
        text[8] = text[13] = text[18] = text[23] = c"-"
        for i in range(16):
            text[UUID_PLACES[i]] = HEX_DIGITS[octets[i] >> 4]
            text[UUID_PLACES[i] + 1] = HEX_DIGITS[octets[i] & 15]
        return 0

    cdef object read(self, Reader r):
        cdef uint8_t[16] octets
        if not peek_uuid(r, octets):
            return self.general.read(r)
        r.take(2 + UUID_CHARS)
        number = PyNumber_Lshift(read_number(octets, 8), 64) | read_number(octets + 8, 8)
        value = PyType_GenericAlloc(<type?>self.general.kind, 0)
        PyObject_GenericSetAttr(value, "int", number)
        PyObject_GenericSetAttr(value, "is_safe", UNKNOWN_SAFETY)
        return value


cdef bint peek_uuid(Reader r, uint8_t* octets) noexcept:
    """Returns False unless a UUID comes next, in the form that `str` gives it."""
    cdef int i, high, low
    if r.peek() != STR8 or r.peek_at(1) != UUID_CHARS:
        return False
    for i in range(8, 24, 5):
        if r.peek_at(2 + i) != c"-":
            return False
    for i in range(16):
        high = HEX_VALUES[<uint8_t>r.peek_at(2 + UUID_PLACES[i])]
        low = HEX_VALUES[<uint8_t>r.peek_at(3 + UUID_PLACES[i])]
        if high < 0 or low < 0:
            return False
        octets[i] = high << 4 | low
    return True
