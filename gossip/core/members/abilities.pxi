# abilities.pxi: what a member understands beyond memberlist and Serf; one bit for each ability.
#
# A node says its own in its alive messages (`Can`), and others store and pass them on. So an
# addition is only sent to members that know it, and neither to Go members nor to older releases.
#
# A line of `abilities_t` is all that a new ability needs. C code asks `can(row, CAN.name)`, Python
# asks `swim.can(member, "name")`. The place of a line is its bit on the wire: add lines at the end,
# and never move or remove one.

cdef struct abilities_t:
    uint32_t abilities          # it says its abilities: so `Can` is never empty
    uint32_t named_requests     # a question can be for one part of the program, by name
    uint32_t moves              # processes may change their address; it tells where it sees them
    uint32_t large_records      # it takes values above 64 KiB, and thousands of records of a node
    uint32_t broadcasts         # it passes the broadcasts of a Node on, each once
    uint32_t silence            # it sends pulses, helps in inquiries, and passes their news on
    uint32_t topics             # it takes connections for topics at its gossip port
    uint32_t packet_requests    # it takes questions in packets, and runs each at most once
    uint32_t checksums          # it answers the query for a checksum of its shared records

cdef enum:
    ABILITY_BITS = 0x3FFFFFFF   # those that the wire may have
    ABILITIES_OLD = 0x40000000  # in a row: they were said under an earlier incarnation

# The struct declares the names; each field is filled with its own bit.
cdef abilities_t CAN
cdef dict _ABILITIES = {name: 1 << i for i, name in enumerate(<object>CAN)}
assert len(_ABILITIES) <= 30 and len(_ABILITIES) * sizeof(uint32_t) == sizeof(abilities_t)


cdef void name_abilities() noexcept:
    cdef uint32_t i
    for i in range(sizeof(abilities_t) // sizeof(uint32_t)):
        (<uint32_t*>&CAN)[i] = <uint32_t>1 << i


name_abilities()


cdef uint32_t abilities_without(object names) except? 0:
    """What this release understands, apart from that."""
    cdef uint32_t abilities = (<uint32_t>1 << len(_ABILITIES)) - 1
    for name in names:
        abilities &= ~ability_of(name)
    return abilities


cdef uint32_t ability_of(str name) except 0:
    """The bit of that name."""
    if name not in _ABILITIES:
        raise ValueError(f"ability {name!r}: not one of {', '.join(_ABILITIES)}")
    return _ABILITIES[name]
