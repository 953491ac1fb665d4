"""A download has each row once, although rows change their positions between its pages."""

import json

import pytest
import trio

from somart import SomaError
from somart.core.base import limits
from somart.core.context.call_context import SYSTEM
from somart.core.queries.execution import Execution
from somart.core.storage.index_ranges import IndexUnusable
from somart.core.values.row_source import row_source
from tests.runtime.rules.rule_backends import BACKENDS

SIZE = 60
PROGRAM = f"""
cell type Row {{ id: Int, score: Int, team: String }}
cell Shop {{
    memory {{ rows: Map<Int, Row> }}
    SCALE(rows)
    on fill() {{
        for id in range(0, {SIZE}) {{ put(id, id, if id < 30 {{ "a" }} else {{ "b" }}) }}
    }}
    on put(id: Int, score: Int, team: String) {{ rows.set(id, {{ id, score, team }}) }}
    on shuffle() {{
        put(1, 500, "b")
        put(58, 0, "a")
        put(40, -5, "other")
        rows.delete(41)
    }}
    on ascending() {{
        rows.values |> filter(r => r.score >= 0) |> sort_by(r => r.score) |> stream_jsonl()
    }}
    on descending() {{
        rows.values |> filter(r => r.score >= 0) |> sort_by(r => r.score, "desc") |> stream_jsonl()
    }}
    on merged() {{ rows.values |> filter(r => r.team == "a" || r.team == "b") |> stream_jsonl() }}
    on plain() {{ rows.values |> stream_jsonl() }}
}}
"""


async def download(version, handler, between_pages):
    response = await version.app.invoke("Shop", handler, [], caller=SYSTEM)
    read = row_source(response["_body"]).open(())
    body = await read()
    assert 0 < body.count(b"\n") < 15
    await between_pages()
    while chunk := await read():
        body += chunk
    return [json.loads(line)["id"] for line in body.splitlines()]


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 8)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_each_row_is_sent_once_if_it_still_matches(backend):
    remaining = [id for id in range(SIZE) if id not in (40, 41)]

    async def test():
        async with backend.deploy(PROGRAM) as version:
            for handler in ("ascending", "descending", "merged"):
                await version("fill")
                ids = await download(version, handler, lambda: version("shuffle"))
                assert ids == sorted(remaining, reverse=handler == "descending"), handler

    trio.run(test)


@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_download_does_not_continue_by_an_offset_on_another_route(backend, monkeypatch):
    def unusable(*_):
        raise IndexUnusable

    async def lose_index():
        monkeypatch.setattr(Execution, "_items", unusable)

    async def test():
        async with backend.deploy(PROGRAM) as version:
            await version("fill")
            with pytest.raises(SomaError, match="index has become unusable"):
                await download(version, "plain", lose_index)

    trio.run(test)
