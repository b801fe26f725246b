"""One `gossip.Node` of either release, driven by lines of JSON like `python_node`."""

import asyncio
import importlib
import json
import logging
import sys

import gossip

KINDS = {
    gossip.MemberJoined: "joined",
    gossip.MemberUpdated: "updated",
    gossip.MemberSuspected: "suspected",
    gossip.MemberFailed: "failed",
    gossip.MemberLeft: "left",
    gossip.MemberReaped: "reaped",
    gossip.MemberSilent: "silent",
    gossip.MemberAnswers: "answers",
}


def write(**line):
    print(json.dumps(line), flush=True)


async def report(events):
    async for event in events:
        match event:
            case gossip.UserEvent(name=name, payload=payload):
                write(event="told", name=name, payload=payload.decode())
            case gossip.QueryReceived(name="who"):
                event.respond(event.payload)
            case gossip.NameConflict(existing=member):
                write(event="conflict", name=member.name)
            case gossip.MessageReceived(payload=payload, reliable=reliable):
                write(event="message", payload=payload.decode(), reliable=reliable)
                if event.is_question:
                    event.reply(payload)
            case gossip.EventsLost(count):
                write(event="lost", count=count)
            case _ if type(event) in KINDS:
                member = event.member
                cause = {"cause": event.cause} if hasattr(event, "cause") else {}
                write(event=KINDS[type(event)], name=member.name, tags=dict(member.tags), **cause)


async def listen(node, name):
    async with node.topic(name) as topic:
        async for message in topic:
            write(event="published", sender=message.sender, payload=message.data.decode())


async def carry_out(node, do, *, name="", payload="", reliable=False, tags=None):
    match do:
        case "event":
            node.send_event(name, payload.encode(), coalesce=False)
        case "query":
            answers = await node.query("who", payload.encode()).responses()
            return sorted(answers)
        case "tags":
            await node.set_tags(tags)
        case "send":
            await node.send(name, payload.encode(), reliable=reliable)
        case "request":
            return (await node.request(name, payload.encode())).decode()
        case "publish":
            return node.topic(name).publish(payload.encode())
        case "shared":
            return {key: value.decode() for key, value in node.state.shared.items()}
        case "join":
            await node.join(payload)
        case "ping":
            return await node.ping(name)
        case "members":
            return {member.name: str(member.status) for member in node.members()}
        case "watched":
            return node.stats().core["members_watched"]
        case "unknown":
            return node.stats().serf["messages_unknown"]
        case "dropped":
            return {reason: count for reason, count in node.stats().dropped.items() if count}
        case "leave":
            await node.leave()
        case "stop":  # as at the end of `async with`; only that leave can be a direct one
            await node.__aexit__(None, None, None)


async def main():
    loop = asyncio.get_running_loop()
    lines = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    write(event="loaded")
    settings = json.loads(await lines.readline())
    if "key" in settings:
        settings["key"] = bytes.fromhex(settings["key"])
    for path, value in settings.pop("constants", {}).items():  # only for today's release
        module, _, name = path.rpartition(".")
        setattr(importlib.import_module(module), name, value)
    node = gossip.Node.from_config(gossip.NodeConfig.lan(**settings))
    events = node.events()
    await node.start()
    readers = [asyncio.create_task(report(events))]
    if settings.get("topics"):
        readers.append(asyncio.create_task(listen(node, "news")))
    write(event="started", address=str(node.address))
    async for line in lines:
        command = json.loads(line)
        number = command.pop("id")
        try:
            write(reply=number, value=await carry_out(node, **command))
        except gossip.GossipError as error:
            write(reply=number, error=str(error))
        if command["do"] in ("leave", "stop"):
            break
    await node.close()
    await asyncio.gather(*readers)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    asyncio.run(main())
