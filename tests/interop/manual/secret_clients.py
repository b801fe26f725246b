"""The clients of `test_secrets.py`. Each runs on a machine, beside its agent."""

import json
import signal
import socket
import ssl
import sys
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import gossip
from gossip._tls import pool_tls
from gossip.rpc.blocking import Client
from tests.support.waiting import at_rate

CURRENT = "/etc/gossip"
TOKENS = "http.token", "read.token", "web.token"
LOOKUP = "health/service/web?passing"


def read(folder, name):
    return Path(folder, name).read_text().strip()


def send(token, path, body=None, connection=None):
    connection = connection or HTTPConnection("127.0.0.1", 8500, timeout=60)
    connection.request("PUT" if body else "GET", f"/v1/{path}", body, {"X-Consul-Token": token})
    return connection


def receive(connection):
    response = connection.getresponse()
    return response.status, response.read()


def load():
    """Writes keys and looks up a service, and prints each result."""
    for number in at_rate(10, 900):
        key = f"{socket.gethostname()}-{number}"
        try:
            status, body = receive(send(read(CURRENT, "http.token"), f"kv/{key}", key))
            print(f"written {key}" if body.strip() == b"true" else f"failed {status}")
            status, body = receive(send(read(CURRENT, "read.token"), LOOKUP))
            print(f"found {len(json.loads(body))}" if status == 200 else f"failed {status}")
        except (OSError, HTTPException):
            print("failed connection")


def hold():
    """Opens connections with the current secrets. After each SIGUSR1, tries some of them again."""
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    tokens = [read(CURRENT, name) for name in TOKENS]
    kept = {token: send(token, LOOKUP) for token in tokens}
    path = f"kv/password/{socket.gethostname()}"
    assert receive(send(tokens[0], path, "first"))[0] == 200
    index = send(tokens[1], path).getresponse().headers["X-Consul-Index"]
    watch = send(tokens[1], f"{path}?index={index}")
    with Client(auth_key=read(CURRENT, "rpc.key")) as client:
        print("open:", *(receive(each)[0] for each in kept.values()), len(client.members()))
        signal.sigwait([signal.SIGUSR1])
        assert receive(send(read(CURRENT, "http.token"), path, "second"))[0] == 200
        again = [send(token, LOOKUP, connection=each) for token, each in kept.items()]
        print("HTTP:", *(receive(each)[0] for each in (watch, *again)))
        signal.sigwait([signal.SIGUSR1])
        try:
            print("RPC:", len(client.members()))
        except gossip.GossipError:
            print("RPC: closed")


def raft_accepts(key):
    tls = pool_tls._context((key,), "raft", False)
    tls.verify_mode = ssl.CERT_NONE  # only the decision of the engine matters
    with tls.wrap_socket(socket.create_connection(("127.0.0.1", 8300), 60)) as connection:
        try:
            connection.sendall(bytes(4))  # an empty greeting, after which the engine closes cleanly
            connection.recv(1)  # in TLS 1.3, a refusal follows the client's handshake
        except (ssl.SSLError, ConnectionError):
            return False
    return True


def working(folder):
    """Prints what the secrets in a folder open."""
    found = [name for name in TOKENS if receive(send(read(folder, name), "agent/self"))[0] != 403]
    with suppress(gossip.GossipError), Client(auth_key=read(folder, "rpc.key")):
        found.append("rpc")
    if raft_accepts(gossip.parse_key(read(folder, "gossip.key"))):
        found.append("raft")
    print(*found)


if __name__ == "__main__":
    {"load": load, "hold": hold, "working": working}[sys.argv[1]](*sys.argv[2:])
