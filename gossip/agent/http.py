"""Consul's HTTP API, and the web page."""

from __future__ import annotations

import ssl
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import gossip
from gossip.agent.gateway import way_elsewhere
from gossip.agent.metrics import metrics_of
from gossip.agent.parts import Served
from gossip.agent.settings import Own, pairs_in
from gossip.rpc import read_auth_key

if TYPE_CHECKING:
    from gossip.servers.http import Server


class HTTP(Served["Server"]):
    settings, what = ("http",), "HTTP is served"

    def made(self, place: str) -> Server:
        try:
            from gossip.servers.http import Server
        except ModuleNotFoundError as error:
            if (error.name or "").startswith("gossip"):
                raise
            raise gossip.ConfigError({"http": "needs aiohttp: pip install aiohttp"}) from None
        context, own = self.context, self.context.own
        token, read_token, service_tokens = _tokens(own)
        tls = self._certified()
        return Server(
            context.catalogue,
            place,
            datacenter=own.datacenter,
            token=token,
            read_token=read_token,
            service_tokens=service_tokens,
            tls=tls,
            plaintext=own.http_plaintext,
            scripts=own.enable_script_checks,
            metrics=metrics_of(context),
            on_leave=context.leave,
            elsewhere=way_elsewhere(context),
            desk=context,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with super().running():
            self.context.crowded = self.server.is_full
            if self.context.own.log_format == "text":
                with suppress(OSError):  # a full disk
                    print(f"page: {self.server.url}/ui", file=sys.stderr, flush=True)
            yield

    async def apply(self) -> None:
        """Reads the certificate and the tokens again, which others renew in their files."""
        own = self.context.own
        self._certified()  # if it has a fault, the old one stays
        self._certified(self.server.tls)
        self.server.take(*_tokens(own))

    def _certified(self, tls: ssl.SSLContext | None = None) -> ssl.SSLContext | None:
        """Remembers which certificates are in use, for `gossip doctor` and metrics."""
        own = self.context.own
        tls = _certificate(own, tls)
        if own.http_cert_file is not None:
            from cryptography.x509 import load_pem_x509_certificates

            with suppress(ValueError):  # OpenSSL takes more kinds
                pem = Path(own.http_cert_file).expanduser().read_bytes()
                self.context.certificates = load_pem_x509_certificates(pem)
        return tls

    @property
    def shown(self) -> str:
        return f"{self.server.url}/v1/"


def _tokens(own: Own) -> tuple[str, str, dict[str, str]]:
    """The one for everything, the one that only reads, and those of services."""
    full, reading = own.http_token_file, own.http_read_token_file
    return (
        "" if full is None else read_auth_key(full, "http_token_file"),
        "" if reading is None else read_auth_key(reading, "http_read_token_file"),
        {
            name: read_auth_key(file, "http_service_token_file")
            for name, file in pairs_in(own.http_service_token_file).items()
        },
    )


def _certificate(own: Own, context: ssl.SSLContext | None = None) -> ssl.SSLContext | None:
    """context: gets the certificate for all connections from now on."""
    if own.http_cert_file is None:
        return None
    context = context or ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    certificate = Path(own.http_cert_file).expanduser()
    key = None if own.http_key_file is None else Path(own.http_key_file).expanduser()
    try:
        context.load_cert_chain(certificate, key, password="")  # else it would ask the terminal
    except OSError as error:  # those of OpenSSL are among them
        text = f"{certificate} and its key cannot be used: {error.strerror or error}"
        raise gossip.ConfigError({"http_cert_file": text}) from None
    return context
