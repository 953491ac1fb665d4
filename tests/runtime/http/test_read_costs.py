"""The rows that handlers read: in the metrics, the log and the dashboard, and their limit."""

import io
import json
import re
from functools import cache

import pytest

from somac.manifest import Manifest, ServeSection
from somart import App, SomaError
from somart.core.errors import READ_LIMIT
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from tests.runtime.http.serve_cells import run, serving
from tests.support.programs import compile_text

SOURCE = """
cell Shop {
    memory { rows: Map<String, Map> }
    on fill() { for i in range(0, 500) { rows.set(i, { n: i, owner: i % 2 }) } }
    on lookups(n: Int) { range(0, n) |> count(i => rows.has(i)) }
    on steps() { each 10 i in range(0, 100) { rows.get(i) } }
    on listing() { rows.values }
    on names() { rows.keys }
    on owned() { rows.values |> filter(r => r.owner == 1) }
    on clear() { for i in range(0, 500) { rows.delete(i) } }
    on size() { rows.len }
}
"""


@cache
def program():
    manifest = Manifest(serve=ServeSection(max_rows_read=20))
    return compile_text(SOURCE, path="shop.cell", manifest=manifest)


@pytest.mark.parametrize(
    ("form", "logged"),
    [("text", "ms rows_read=7 round_trips=0\n"), ("json", '"rows_read": 7, "round_trips": 0')],
)
def test_reads_are_reported_by_handler(form, logged):
    out = io.StringIO()

    async def test():
        options, log = SiteOptions(page_everywhere=True), ServerLog(stream=out, form=form)
        async with serving(options, program=program(), log=log) as server:
            client = server.client()
            for n, status in ((7, 200), (20, 200), (99, 500)):
                assert (await client.ask("GET", f"/lookups/{n}"))[0] == status
            text = (await client.ask("GET", "/__soma/metrics"))[2].decode()
            assert 'soma_rows_read_total{cell="Shop",handler="lookups"} 48' in text
            assert 'soma_round_trips_total{cell="Shop",handler="lookups"} 0' in text
            (call,) = json.loads((await client.ask("GET", "/__soma/state"))[2])["calls"]
            assert (call["calls"], call["rows_read"], call["round_trips"]) == (3, 48, 0)

    run(test)
    assert logged in out.getvalue()


@pytest.mark.parametrize("handler", ["listing", "names", "owned", "clear"])
def test_the_limit_fails_a_call_before_it_loads_the_slot(handler):
    with App(program()) as app:
        app.call("Shop", "fill")
        with pytest.raises(SomaError, match=r"more than 20 rows.*Shop\.rows.*max_rows_read") as e:
            app.call("Shop", handler)
        assert e.value.kind == READ_LIMIT
        assert app.call_metrics.handlers["Shop", handler].rows_read == 21
        assert app.call("Shop", "size") == 500


def test_each_step_has_its_own_limit():
    with App(program()) as app:
        app.call("Shop", "steps")
        assert app.call_metrics.handlers["Shop", "steps"].rows_read == 100


def test_the_log_counts_the_reads_of_downloads():
    source = """cell Shop {
        memory { rows: Map<Int, Map> files: Map<String, File> }
        on fill(file: File) [PUT "/fill", max_body("1MiB")] {
            for i in range(0, 500) { rows.set(i, { n: i }) }
            files.set("a", file)
        }
        on table() [GET "/rows"] { rows.values |> stream_csv() }
        on file() [GET "/file"] { send_file(files["a"] ?? fail(404, "none")) }
    }"""
    spec, out = compile_text(source, path="shop.cell"), io.StringIO()

    async def test():
        async with serving(SiteOptions(), program=spec, log=ServerLog(stream=out)) as server:
            client = server.client()
            assert (await client.ask("PUT", "/fill", b"x" * 300_000))[0] == 200
            for path in ("/file", "/rows"):  # the first leaves its connection open
                assert (await client.ask("GET", path))[0] == 200

    run(test)
    counts = dict(re.findall(r"GET /(\w+) .* rows_read=(\d+)", out.getvalue()))
    assert (counts["file"], int(counts["rows"]) >= 500) == ("4", True)
