"""OpenTelemetry's instrumentation of httpx sees the requests by service name."""

from contextlib import ExitStack

import pytest
from opentelemetry.instrumentation.httpx import HTTPX2ClientInstrumentor, HTTPXClientInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from tests.support.routed_servers import site_and_client

pytestmark = pytest.mark.sockets(runs=1)


@pytest.mark.parametrize("kind", ["httpx", "httpx-sync", "httpx2", "httpx2-sync"])
@pytest.mark.parametrize("scope", ["process", "client", "process and client"])
async def test_a_retried_request_has_one_span(kind, scope):
    spans, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    instrumentor = HTTPX2ClientInstrumentor() if "2" in kind else HTTPXClientInstrumentor()
    async with site_and_client(kind) as (site, client):
        with ExitStack() as stack:
            if "process" in scope:
                instrumentor.instrument(tracer_provider=provider)
                stack.callback(instrumentor.uninstrument)
            if "client" in scope:
                instrumentor.instrument_client(client.client, tracer_provider=provider)
            await client.request("GET", "http://web/first-503")
    [span] = spans.get_finished_spans()
    assert "http://web/first-503" in span.attributes.values()
    assert {f"{span.context.span_id:x}" in it.headers["traceparent"] for it in site.seen} == {True}
