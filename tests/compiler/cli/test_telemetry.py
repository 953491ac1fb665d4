"""OTLP export: metrics, and the trace of one request across three nodes."""

import json
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.waiting import wait_until

pytest.importorskip("opentelemetry.sdk")

from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest,
)
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

PROGRAM = """
cell Shop {
    memory { orders: Map<String, Int> [persistent] }
    on order(id: String) { orders.set(id, 1) later ship(id) "taken" }
    on ship(id: String) { http_request("GET", (env("NEXT") ?? "") + "/pass/" + id) }
    on pass(id: String) { http_request("GET", (env("NEXT") ?? "") + "/keep/" + id) }
    on keep(id: String) { id }
    after 10ms { later note("started") }
    on note(what: String) { what }
}
"""
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


class Collector(ThreadingHTTPServer):
    """An OTLP collector. `spans` (each with its node) and `metrics` are keyed by name, and `works`
    holds all spans by id.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Door)
        self.spans: dict[str, tuple[str, Any]] = {}
        self.works: dict[bytes, Any] = {}
        self.metrics: dict[str, Any] = {}
        self.resource: dict[str, str] = {}


class Door(BaseHTTPRequestHandler):
    server: Collector

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/v1/traces":
            for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
                known = {a.key: a.value.string_value for a in resource.resource.attributes}
                self.server.resource = known
                for span in resource.scope_spans[0].spans:
                    self.server.spans[span.name] = (known["service.instance.id"], span)
                    self.server.works[span.span_id] = span
        else:
            for measured in ExportMetricsServiceRequest.FromString(body).resource_metrics:
                for metric in measured.scope_metrics[0].metrics:
                    self.server.metrics[metric.name] = metric
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def collector() -> Iterator[Collector]:
    with Collector() as made:
        threading.Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


def attributes_of(span: Any) -> dict[str, Any]:
    return {a.key: getattr(a.value, a.value.WhichOneof("value")) for a in span.attributes}


def ask(url: str, headers: dict[str, str]) -> Any:
    request = urllib.request.Request(url, b'{"id": "7"}', headers)
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.loads(answer.read())


@pytest.mark.slow
def test_one_trace_over_three_nodes(
    collector: Collector, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "shop.cell").write_text(PROGRAM, encoding="utf-8")
    address = f"http://127.0.0.1:{collector.server_port}"
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", address)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "none")
    nodes: list[Server] = []
    try:
        for name in ("c", "b", "a"):
            monkeypatch.setenv("NEXT", nodes[-1].url if nodes else "")
            command = [*SOMA, "serve", "shop.cell", "--node-id", name]
            nodes.append(Server(command, tmp_path, tmp_path / name))
        first = nodes[-1]
        header = {"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01", "tracestate": "a=1, b=2"}
        assert ask(f"{first.url}/order", header) == {"result": "taken"}
        wait_until(lambda: "/keep/7" in nodes[0].log, lambda: first.log)
    finally:
        for node in reversed(nodes):
            assert node.stop() == 0
    chain = ["POST Shop.order", "later Shop.ship", "GET Shop.pass", "GET Shop.keep"]
    spans = [collector.spans[name] for name in chain]
    assert [node for node, _ in spans] == ["a", "a", "b", "c"]
    assert {span.trace_id.hex() for _, span in spans} == {TRACE}
    order, ship, passed, kept = (span for _, span in spans)
    calls = [collector.works[span.parent_span_id] for span in (passed, kept)]
    parents = ["00f067aa0ba902b7", *(span.span_id.hex() for span in (order, ship, passed))]
    assert [span.parent_span_id.hex() for span in (order, ship, *calls)] == parents
    assert [(span.name, span.kind) for span in calls] == [("GET", order.SPAN_KIND_CLIENT)] * 2
    assert kept.trace_state == "a=1,b=2"
    _, noted = collector.spans["later Shop.note"]
    cause = collector.works[noted.parent_span_id]
    assert (cause.name, cause.trace_id) == ("after 10ms [Shop]", noted.trace_id)
    assert not cause.parent_span_id
    calls = collector.metrics["soma_calls"].sum
    assert calls.is_monotonic
    assert sum(point.as_double or point.as_int for point in calls.data_points) >= 1
    assert collector.metrics["soma_call_duration_seconds"].histogram.data_points[0].count >= 1


RELAY = """
cell Shop {
    on relay(id: String) {
        http_request("GET", (env("TARGET") ?? "") + "/x?token=s3cret&a=1").status
    }
    on broken(id: String) { 1 / 0 }
}
"""


def run_relay(collector: Collector, folder: Path, monkeypatch: Any, **variables: str) -> Server:
    """Call both handlers, and stop the node. The collector responds to a GET with 501."""
    (folder / "shop.cell").write_text(RELAY, encoding="utf-8")
    address = f"127.0.0.1:{collector.server_port}"
    variables |= {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{address}"}
    for name, value in {**variables, "TARGET": f"http://ann:s3cret@{address}"}.items():
        monkeypatch.setenv(name, value)
    node = Server([*SOMA, "serve", "shop.cell"], folder, folder / "data")
    try:
        assert ask(f"{node.url}/relay", {}) == {"result": 501}
        with pytest.raises(urllib.error.HTTPError) as failure:
            ask(f"{node.url}/broken", {})
        failure.value.close()
    finally:
        assert node.stop() == 0
    return node


@pytest.mark.slow
def test_spans_follow_the_http_conventions(collector, tmp_path, monkeypatch) -> None:
    variables = {"OTEL_METRICS_EXPORTER": "none", "OTEL_RESOURCE_ATTRIBUTES": "service.version=9"}
    run_relay(collector, tmp_path, monkeypatch, **variables)
    assert not collector.metrics
    assert collector.resource["service.version"] == "9"
    names = "GET", "POST Shop.relay", "POST Shop.broken"
    client, fine, broken = (collector.spans[name][1] for name in names)
    assert attributes_of(client) == {
        "http.request.method": "GET",
        "http.response.status_code": 501,
        "server.address": "127.0.0.1",
        "server.port": collector.server_port,
        "url.full": f"http://127.0.0.1:{collector.server_port}/x?token=…&a=1",
        "error.type": "501",
    }
    assert attributes_of(fine)["url.scheme"] == "http"
    assert [attributes_of(span).get("error.type") for span in (fine, broken)] == [None, "500"]
    assert [bool(span.status.code) for span in (client, fine, broken)] == [True, False, True]
    assert [[event.name for event in span.events] for span in (fine, broken)] == [[], ["exception"]]
    exception = attributes_of(broken.events[0])
    assert exception["exception.message"] == "division by zero"
    assert 'shop.cell", line 6, in broken' in exception["exception.stacktrace"]


@pytest.mark.slow
def test_metric_names_are_stable_and_invalid_variables_warn(collector, tmp_path, monkeypatch):
    wrong = {
        "OTEL_METRIC_EXPORT_INTERVAL": "30s",
        "OTEL_BSP_MAX_QUEUE_SIZE": "0",
        "OTEL_EXPORTER_OTLP_TIMEOUT": "soon",
        "OTEL_EXPORTER_OTLP_COMPRESSION": "zip",
    }
    node = run_relay(collector, tmp_path, monkeypatch, OTEL_TRACES_EXPORTER="none", **wrong)
    assert not collector.spans
    for name, value in wrong.items():
        assert f"warning: {name}={value} is not supported" in node.log
    # Prometheus appends a unit that the name does not end with, and "ratio" for "1".
    endings = {"": "", "s": "_seconds", "By": "_bytes"}
    assert all(name.endswith(endings[one.unit]) for name, one in collector.metrics.items())
    assert {one.unit for one in collector.metrics.values()} == set(endings)
