"""Times each HTTP route, each RPC command and each kind of DNS query at two agents, of which one is
a hundred times as large. `python -m bench.routes` prints the times, and `python -m bench -k routes`
is their gate. With `--consul`, the ten slowest requests also go to a Consul server of that size.

The large agent has 100,000 keys, 10,000 instances with a check each, and 4,000 watchers: half for
a key each, and half for the services. A tenth of the instances is registered at the agent, and the
others are on external nodes. It has a token, and a data folder in memory. The routes that Raft
adds or replaces are timed at two more agents, which have only keys and their watchers. They need
`sh tests/interop/peers/engine.sh`.

A request's time is the processor time of the agent and its engine, until all their threads sleep
again. Of nine requests, the fastest counts. Before each, keys, services and an intention change, so
that no request is answered by a cache that a busy agent would not have.

A row *grows* if it takes more than 1.5 times as long at the large agent, plus 0.1 ms. A request on
a new connection may take only 1.3 times as long. A row that grows fails, unless `GROWS` or `LONG`
in rows.py gives the reason. So does a route, a command or a kind of query without a row.
"""
