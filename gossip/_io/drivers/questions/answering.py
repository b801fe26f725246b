"""Hands each question that came in a note to the program once, and keeps its answer for a
repetition."""

from __future__ import annotations

import asyncio
import os
import time
from collections import OrderedDict
from dataclasses import dataclass
from functools import partial

from gossip._checks import checked_payload, value_errors
from gossip._core import hash_name
from gossip._io import bounds
from gossip._io.drivers.layer import Host
from gossip._io.drivers.questions.notes import Kind, Note, fits_packet
from gossip._serf.layer import MESSAGE, NAMED, read_named
from gossip.config import HOUR
from gossip.errors import StateError
from gossip.events import MessageReceived
from gossip.members import Address, decode_name, encode_name


@dataclass(slots=True, eq=False)
class _Question:
    """The last question of a line."""

    run: int
    line: bytes
    number: int
    asker: bytes | None
    stream: int  # on which the asker waits; 0: it waits for a packet
    proof: int  # for the address that the question came from
    proven: bool  # whether the question has shown it
    heard: float
    ends: float
    open: bool = False  # whether the program may still answer
    kept: bytes | None = None  # what a repetition gets


class Answering:
    """The questions of others."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._run = 0
        # Of the questions that came to this port since then, none is forgotten.
        self._since = time.monotonic()
        self._secret = int.from_bytes(os.urandom(8))
        self._lines: OrderedDict[tuple[int, bytes], _Question] = OrderedDict()
        self._streamless: set[_Question] = set()  # open ones; the core limits those with a stream
        self._large: dict[_Question, asyncio.TimerHandle] = {}
        self._large_bytes = 0

    def start(self) -> None:
        """The core runs."""
        self._run = self._host.core.run_of(encode_name(self._host.name))

    def hear(self, note: Note, ip: bytes, port: int, asker: bytes | None, stream: int) -> None:
        """A question came, on that stream or in a packet if it is 0; or its cancellation."""
        if not stream and (
            asker is None or self._host.core.run_of(asker) != int.from_bytes(note.line[:4])
        ):
            return  # the address does not show who asks; the repetition has the name
        last = self._lines.get((note.run, note.line))
        if note.kind == Kind.CANCEL:
            if last is not None and last.number == note.number:
                self._end(last)
        elif last is None or last.number < note.number:
            proof = hash_name(self._secret, ip + port.to_bytes(2))
            proven, now = note.proof == proof, time.monotonic()
            ends = now + min(note.micros / 1e6, HOUR)
            question = _Question(
                note.run, note.line, note.number, asker, stream, proof, proven, now, ends
            )
            if last is None and note.run != self._run:
                self._tell(question, self._unknown(question, now - self._since))
            else:
                self._remember(question, last)
                self._publish(question, note.payload, Address.from_bytes(ip, port))
        elif stream and last.number == note.number:
            self._repeated(last, stream)
        elif stream:
            self._write(stream, None)

    def close(self) -> None:
        for question in list(self._large):
            self._end(question)
        self._lines.clear()

    def _remember(self, question: _Question, last: _Question | None) -> None:
        key = question.run, question.line
        self._lines[key] = question
        if last is not None:
            self._end(last)
            self._lines.move_to_end(key)
        elif len(self._lines) > bounds.LINES_MAX:
            # A late copy of a forgotten question must not look new. So new lines need another run
            # from now on. Half of the lines go, to make that rare.
            for _ in range(bounds.LINES_MAX // 2):
                _, oldest = self._lines.popitem(last=False)
                self._since = oldest.heard
                if not oldest.open:  # an open one may still be answered
                    self._end(oldest)
            self._run = (self._run + 1) % 2**32

    def _publish(self, question: _Question, message: bytes, source: Address) -> None:
        found = read_named(message) if message.startswith(NAMED) else ("", message[1:])
        room = question.stream or self._has_room()
        if found is None or not room or not self._host.hub.wants(MessageReceived):
            # The asker then asks over TCP, where it gets its turn or learns the reason.
            declined = Note(Kind.DECLINED, question.run, question.line, question.number)
            question.kept = declined.encoded()
            self._tell(question, declined)
            return
        question.open = True
        if not question.stream:
            self._streamless.add(question)
        member = None if question.asker is None else decode_name(question.asker)
        answer = partial(self._reply, question)
        self._host.hub.publish(MessageReceived(found[1], source, True, member, answer, found[0]))

    def _has_room(self) -> bool:
        if len(self._streamless) >= bounds.PACKET_QUESTIONS_MAX:
            now = time.monotonic()
            for question in [each for each in self._streamless if each.ends < now]:
                self._end(question)
        return len(self._streamless) < bounds.PACKET_QUESTIONS_MAX

    def _repeated(self, question: _Question, stream: int) -> None:
        if question.open:
            question.stream = stream
            self._streamless.discard(question)
        else:
            self._write(stream, question.kept or self._unknown(question, 0).encoded())
            if question in self._large:
                self._end(question)

    def _reply(self, question: _Question, payload: bytes) -> None:
        """Called by `MessageReceived.reply`; any thread may, if the node is a blocking one."""
        self._host.check()
        data = MESSAGE + checked_payload(payload)
        if not self._host.tell(lambda: self._answer(question, data)):
            raise StateError("it was answered already, or its sender has stopped waiting")

    def _answer(self, question: _Question, data: bytes) -> bool:
        """Returns whether the asker still waits."""
        if not question.open or self._host.closed:
            return False
        core, now = self._host.core, time.monotonic_ns()
        fits, written = fits_packet(core, data), False
        if question.stream or not fits:
            with value_errors():  # without a stream the core only checks the length
                written = core.answer(question.stream, data, now)
        self._end(question)
        left = question.ends - now / 1e9
        if question.stream or question.asker is None or left < 0:
            return written
        question.kept = data
        if not fits:
            self._keep_large(question, left)
        if fits and (question.proven or len(data) <= bounds.UNPROVEN_ANSWER_BYTES):
            kind = Kind.ANSWER
        else:
            kind, data = Kind.FETCH, b""
        # Only these packets carry the proof: on a stream, whoever forged the address would get it.
        note = Note(kind, question.run, question.line, question.number, question.proof, 0, data)
        core.post(question.asker, note.encoded(), now)
        return True

    def _keep_large(self, question: _Question, seconds: float) -> None:
        self._large[question] = self._host.loop.call_later(seconds, self._end, question)
        self._large_bytes += len(question.kept or b"")
        while self._large_bytes > bounds.KEPT_ANSWERS_BYTES:
            self._end(next(iter(self._large)))

    def _end(self, question: _Question) -> None:
        """Frees all but the number, which keeps copies of the question from being handled."""
        self._streamless.discard(question)
        if question in self._large:
            self._large.pop(question).cancel()
            self._large_bytes -= len(question.kept or b"")
        question.open, question.kept = False, None

    def _unknown(self, question: _Question, age: float) -> Note:
        micros, run = int(age * 1e6), self._run.to_bytes(4)
        return Note(Kind.UNKNOWN, question.run, question.line, question.number, 0, micros, run)

    def _tell(self, question: _Question, note: Note) -> None:
        """Replies while the driver hands on events."""
        if question.stream:
            self._write(question.stream, note.encoded())
        elif question.asker is not None:
            self._host.core.post(question.asker, note.encoded(), time.monotonic_ns())
            self._host.pump_soon()

    def _write(self, stream: int, data: bytes | None) -> None:
        self._host.core.answer(stream, data, time.monotonic_ns())
        self._host.pump_soon()
