"""Calls between services: `Mesh`, the proxy and the gateway of `gossip connect`."""
