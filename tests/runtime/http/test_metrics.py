"""Both Prometheus text formats, validated with the parsers of its client library."""

import json

import pytest
from prometheus_client import openmetrics, parser
from prometheus_client.openmetrics import parser as open_parser

from somart.core.base.metrics import COUNTER, MetricFamily, MetricSample
from somart.core.context.call_context import CallContext
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.prometheus import exposition
from tests.runtime.http.serve_cells import run, serving

OPEN = "Accept: application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5"


@pytest.mark.parametrize("accept", ["Accept: */*", OPEN], ids=["text", "open"])
def test_the_prometheus_parser_accepts_the_metrics(accept: str) -> None:
    found: dict[str, object] = {}

    async def test() -> None:
        async with serving(SiteOptions(page_everywhere=True)) as server:
            client = server.client()
            for target in ("/add/1/2", "/add/3/4", "/boom"):
                await client.ask("GET", target)
            status, headers, body = await client.ask("GET", "/__soma/metrics", b"", accept)
            found.update(status=status, kind=headers["content-type"], text=body.decode())

    run(test)
    assert found["status"] == 200
    wanted = "application/openmetrics-text; version=1.0.0" if accept == OPEN else "text/plain; v"
    assert str(found["kind"]).startswith(wanted)
    parse = open_parser if accept == OPEN else parser
    families = {f.name: f for f in parse.text_string_to_metric_families(str(found["text"]))}
    calls = {
        (s.labels["handler"], s.labels["result"]): s.value for s in families["soma_calls"].samples
    }
    assert calls["add", "ok"] == 2
    assert calls["boom", "failed"] == 1
    buckets = families["soma_call_duration_seconds"].samples
    assert {s.value for s in buckets if s.labels == {"cell": "Shop", "handler": "add"}} >= {2}


def test_conflicts_are_counted_by_handler_and_slot() -> None:
    async def test() -> None:
        async with serving(SiteOptions(page_everywhere=True)) as server:
            client = server.client()
            await client.ask("GET", "/add/1/2")
            for table in ("Shop.items", "Shop.items", None):
                server.site.app.call_metrics.count_rerun(CallContext("Shop", "add"), table)
            text = (await client.ask("GET", "/__soma/metrics"))[2].decode()
            assert 'soma_reruns_total{cell="Shop",handler="add"} 3' in text
            assert 'soma_conflicts_total{cell="Shop",handler="add",slot="Shop.items"} 2' in text
            (call,) = json.loads((await client.ask("GET", "/__soma/state"))[2])["calls"]
            assert (call["reruns"], call["conflicts"]) == (3, {"Shop.items": 2})

    run(test)


def test_metrics_require_dashboard_access() -> None:
    async def test() -> None:
        async with serving() as server:
            target = "GET", "/__soma/metrics", b"", "X-Forwarded-For: 203.0.113.9"
            assert (await server.client().ask(*target))[0] == 403

    run(test)


def test_program_names_are_escaped_in_metrics() -> None:
    odd = 'a"b\\c\nd'
    text = exposition(
        [MetricFamily("x", COUNTER, "Odd.", [MetricSample(1, {"cell": odd}, "_total")])], True
    )
    (family,) = openmetrics.parser.text_string_to_metric_families(text)
    assert family.samples[0].labels == {"cell": odd}


def test_conflicts_do_not_name_internal_tables() -> None:
    async def test() -> None:
        async with serving(SiteOptions(page_everywhere=True)) as server:
            client = server.client()
            await client.ask("GET", "/add/1/2")
            for table in ("Shop.items", "Shop.items#log", "Shop.#id_floor", "#schema"):
                server.site.app.call_metrics.count_rerun(CallContext("Shop", "add"), table)
            (call,) = json.loads((await client.ask("GET", "/__soma/state"))[2])["calls"]
            assert call["conflicts"] == {"Shop.items": 2, "Shop": 1, "": 1}

    run(test)
