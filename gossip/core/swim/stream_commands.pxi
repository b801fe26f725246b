# stream_commands.pxi: the queue of stream commands for the driver: open, write and close.

cdef command_t* command_push(swim_t* s, uint8_t kind, uint32_t stream) noexcept nogil:
    cdef commands_t* commands = &s.commands
    cdef uint32_t capacity = commands.capacity * 2 if commands.capacity else 16
    cdef command_t* ring
    cdef command_t* command
    cdef uint32_t i
    if commands.count == commands.capacity:
        ring = <command_t*>malloc(capacity * sizeof(command_t))
        if ring == NULL:
            count_drop(s, DROP_NO_MEMORY)
            return NULL
        for i in range(commands.count):
            ring[i] = commands.ring[(commands.head + i) & (commands.capacity - 1)]
        free(commands.ring)
        commands.ring = ring
        commands.head = 0
        commands.capacity = capacity
    command = &commands.ring[(commands.head + commands.count) & (commands.capacity - 1)]
    memset(command, 0, sizeof(command_t))
    command.kind = kind
    command.stream = stream
    commands.count += 1
    return command


cdef bint swim_pop_command(swim_t* s, command_t* command) noexcept nogil:
    """Moves the oldest command out; the caller must free its bytes with `command_free`."""
    cdef commands_t* commands = &s.commands
    if commands.count == 0:
        return False
    command[0] = commands.ring[commands.head]
    commands.head = (commands.head + 1) & (commands.capacity - 1)
    commands.count -= 1
    return True
