"""Sends the same random requests to two agents of Consul 1.14.11 and two of ours, and compares.

    sh tests/interop/peers/consul.sh && sh tests/interop/peers/engine.sh
    python -m tests.interop.differential --first 1 --seeds 50 --raft

A seed gives a theme, a list of steps, and some reads by HTTP and DNS. After each step:

    write    both pools gave the same response to the step
    read     each read gives the same result in both pools, once gossip has spread the change
    cache    that also holds for our cached response, and not only for a fresh one
    index    a result that has changed has a higher index, and no index has fallen
    watch    a client that makes only blocking queries has the same result
    flicker  meanwhile, that client saw no other instance begin or cease to pass

A seed does not fix the timing, so a failure prints its shrunken steps. `accepted.py` has the
differences that are no failure.
"""
