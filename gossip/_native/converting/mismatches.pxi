# Values that break their annotations. Python lets a program put them into an entry, which must
# still move. Only a lenient writer sends them, and only a lenient reader accepts them.

cdef int write_leniently(Writer w, Converter converter, value, str field) except -1:
    """The parts of a value come here too, so only the innermost mismatch loses its annotation."""
    if type(converter) is Plain:
        return converter.write(w, value)
    cdef Mark start = mark_of(w, w.size)
    cdef str outer = w.field
    w.field = field
    try:
        converter.write(w, value)
    except MemoryError:
        raise
    except Exception as error:      # pydantic has its own classes
        if not write_mismatch(w, start, value):
            raise
        w.lose(f"{field or 'a value'} does not match its annotation, and moves as it is: {error}")
    finally:
        w.field = outer
    return 0


cdef bint write_mismatch(Writer w, Mark start, value) except -1:
    """Replaces what follows `start`. Returns False if the value needs an annotation to be sent."""
    cdef int reached = w.depth
    w.rewind(start)
    cdef Py_ssize_t data = w.begin_extension(EXT_MISMATCH)
    try:
        w.enter()
        PLAIN.write(w, value)
    except (TypeError, ValueError):
        w.depth = reached       # a union reports the error of the arm that got deepest
        return False
    w.depth -= 1
    w.end_extension(data, False)
    return True
