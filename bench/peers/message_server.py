"""Echoes a list of models, or bytes, on uvloop: by `gossip.App`, or by grpcio with pydantic's JSON.

Arguments: `gossip` or `grpc`, and `plain` or `tls`.
"""

from __future__ import annotations

import sys
from datetime import UTC, datetime
from typing import Any

import grpc
import uvloop

import gossip
from bench.peers.function_server import announce_and_wait
from bench.support.messages import JSON, Message
from gossip._tls.ca import CertificateAuthority, to_pem

KEY = bytes(range(32))
AUTHORITY = CertificateAuthority(KEY, "dc1")
ROOT, LEAF = to_pem(AUTHORITY.root).encode(), AUTHORITY.issue("bench", datetime.now(UTC))
KEY_AND_CERTIFICATE = LEAF.private.encode(), LEAF.certificate.encode()


async def echo_models(key: str, value: list[Message]) -> list[Message]:
    return value


async def echo_bytes(key: str, value: bytes) -> bytes:
    return value


ECHOES: dict[str, Any] = {"models": echo_models, "bytes": echo_bytes}


async def serve_gossip(has_tls: bool) -> None:
    app = gossip.App("bench")
    for echo in ECHOES.values():
        app.function()(echo)
    node = gossip.Node("server", bind="127.0.0.1:0", key=KEY if has_tls else None)
    async with node, app.run(node):
        await announce_and_wait(node.address.port)


async def serve_grpc(has_tls: bool) -> None:
    async def echo(value: object, context: object) -> object:
        return value

    methods = {
        "models": grpc.unary_unary_rpc_method_handler(echo, JSON.validate_json, JSON.dump_json),
        "bytes": grpc.unary_unary_rpc_method_handler(echo),
    }
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("bench", methods)])
    if has_tls:
        mutual = grpc.ssl_server_credentials([KEY_AND_CERTIFICATE], ROOT, require_client_auth=True)
        port = server.add_secure_port("127.0.0.1:0", mutual)
    else:
        port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    await announce_and_wait(port)
    await server.stop(None)


if __name__ == "__main__":
    uvloop.run((serve_grpc if sys.argv[1] == "grpc" else serve_gossip)(sys.argv[2] == "tls"))
