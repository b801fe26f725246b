"""What connects the core to sockets, time, the event loop and people. It decides nothing about the
protocol. The top-level modules are helpers for all subpackages, and do not depend on a node."""
