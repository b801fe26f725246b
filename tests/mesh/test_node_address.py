"""`Mesh.serve` when the advertised address of its node changes."""

import socket
from contextlib import asynccontextmanager

import gossip
from gossip.catalog import TTL
from gossip.mesh import Mesh
from tests.support.mesh_pool import KEY, said, services
from tests.support.nodes import own_loopback
from tests.support.waiting import until


async def name_the_listener(reader, writer):
    await reader.read()
    writer.write(writer.get_extra_info("sockname")[0].encode())


@asynccontextmanager
async def database():
    async with services("one", key=KEY) as found, Mesh(found, "db") as db:
        yield db


def move(mesh, host):
    driver = mesh.services.node._driver
    to = gossip.Address(host, driver.address.port)
    assert driver.advertise_address._move(to, if_unknown=False)
    driver.pump()


async def registered_at(mesh, *hosts):
    await until(lambda: [each.address for each in mesh.services.own.values()] == [*hosts])


async def test_a_service_follows_its_node_and_back():
    async with database() as db:
        first = await db.serve(name_the_listener)
        for host in own_loopback(), first.host:
            move(db, host)
            await registered_at(db, host)
            assert await said(db.connect("db"), b"?") == host.encode()
        assert [each.port for each in db.services.find("db")] == [first.port]


async def test_a_named_host_stays_and_a_deregistered_service_does_not_return():
    async with database() as db:
        first = await db.serve(name_the_listener)
        await db.services.deregister(*db.services.own)
        await db.serve(name_the_listener, first.host)
        await db.serve(name_the_listener)
        move(db, own_loopback())
        await registered_at(db, first.host, own_loopback())


async def test_a_move_keeps_the_checks_and_the_maintenance_of_a_service():
    def checks():
        return {each.id for it in db.services.look().find("db") for each in it.checks}

    async with database() as db:
        await db.serve(name_the_listener)
        [id] = db.services.own
        await db.services.add_check(TTL(60), service_id=id)
        await db.services.maintain(id)
        before = checks()
        move(db, own_loopback())
        await registered_at(db, own_loopback())
        assert len(before) >= 2
        assert checks() == before


async def test_the_address_of_a_nat_is_registered_without_a_listener(monkeypatch):
    monkeypatch.setattr("gossip.mesh.native.is_local", lambda _: False)
    async with database() as db:
        first = await db.serve(name_the_listener)
        with socket.create_server((own_loopback(), first.port)):
            move(db, own_loopback())
            await registered_at(db, own_loopback())


async def test_a_taken_port_at_the_new_address_is_logged_and_tried_again(monkeypatch, caplog):
    monkeypatch.setattr("gossip.mesh.node_address.RETRY_SECONDS", 0.01)
    async with database() as db:
        first = await db.serve(name_the_listener)
        with socket.create_server((own_loopback(), first.port)):
            move(db, own_loopback())
            await until(lambda: f"db stays at {first.host}" in caplog.text)
        await registered_at(db, own_loopback())
