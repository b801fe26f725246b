"""A transparent TCP proxy, as Istio and Linkerd put one into each pod. UDP passes it by.

It accepts every connection, closes it if the destination refuses, and dials the application from
127.0.0.6. The arguments are the only ports that it forwards, as with strict mTLS; by default all.
"""

import asyncio
import socket
import sys
from contextlib import closing, suppress
from functools import partial

OUTBOUND, INBOUND, OWN_MARK, SO_ORIGINAL_DST = 15001, 15006, 1337, 80
RULES = f"""table ip mesh {{
    chain outbound {{
        type nat hook output priority -100;
        meta mark {OWN_MARK} return
        oif lo return
        meta l4proto tcp redirect to :{OUTBOUND}
    }}
    chain inbound {{
        type nat hook prerouting priority -100;
        meta l4proto tcp redirect to :{INBOUND}
    }}
}}"""
FORWARDING = set()  # asyncio refers only weakly to the task of a half-closed connection


async def copy(reader, writer):
    while data := await reader.read(65536):
        writer.write(data)
        await writer.drain()
    writer.write_eof()


async def dial(address, source):
    sock = socket.socket()
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, OWN_MARK)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.bind((source, 0))
        await asyncio.wait_for(asyncio.get_running_loop().sock_connect(sock, address), 10)
    except OSError:
        sock.close()
        raise
    return await asyncio.open_connection(sock=sock)


async def forward(source, ports, reader, writer):
    task = asyncio.current_task()
    FORWARDING.add(task)
    task.add_done_callback(FORWARDING.discard)
    name = writer.get_extra_info("socket").getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16)
    host, port = socket.inet_ntoa(name[4:8]), int.from_bytes(name[2:4])
    with closing(writer), suppress(OSError):
        if not ports or port in ports:
            answers, upstream = await dial((host, port), source)
            with closing(upstream):
                await asyncio.gather(copy(reader, upstream), copy(answers, writer))


async def main(ports):
    for port, source in (OUTBOUND, "0.0.0.0"), (INBOUND, "127.0.0.6"):
        await asyncio.start_server(partial(forward, source, ports), "0.0.0.0", port)
    print("ready", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main({*map(int, sys.argv[1:])}))
