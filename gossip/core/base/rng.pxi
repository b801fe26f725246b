# rng.pxi: seeded random numbers, by SplitMix64. No other file of the core draws any.
#
# The state has only eight bytes, because a simulation has one for each node. Never use these for
# keys or nonces, which come from the operating system (aead.pxi).


cdef inline uint64_t rng_mix(uint64_t word) noexcept nogil:
    word = (word ^ (word >> 30)) * <uint64_t>0xBF58476D1CE4E5B9
    word = (word ^ (word >> 27)) * <uint64_t>0x94D049BB133111EB
    return word ^ (word >> 31)


cdef inline void rng_seed(rng_t* rng, uint64_t seed) noexcept nogil:
    """Seeds the generator; adjacent seeds give unrelated sequences."""
    rng.state = rng_mix(seed + <uint64_t>0x9E3779B97F4A7C15)


cdef inline uint64_t rng_u64(rng_t* rng) noexcept nogil:
    rng.state += <uint64_t>0x9E3779B97F4A7C15
    return rng_mix(rng.state)


cdef inline double rng_unit(rng_t* rng) noexcept nogil:
    """A uniform random number in [0, 1)."""
    return (rng_u64(rng) >> 11) / 9007199254740992.0


cdef inline uint32_t rng_below(rng_t* rng, uint32_t n) noexcept nogil:
    """A uniform random number in [0, n); 0 if n is 0."""
    cdef uint64_t product = (rng_u64(rng) >> 32) * n
    cdef uint32_t threshold
    if <uint32_t>product < n:
        # Rejection sampling removes the bias, since 2^32 is not a multiple of n.
        threshold = (<uint32_t>0 - n) % n
        while <uint32_t>product < threshold:
            product = (rng_u64(rng) >> 32) * n
    return <uint32_t>(product >> 32)
