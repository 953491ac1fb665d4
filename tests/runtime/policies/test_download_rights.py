"""A download whose client loses its rights ends as an error, and not as a shorter file."""

from contextlib import nullcontext

import pytest
import trio

from somart import SomaError
from somart.core.context.call_context import SYSTEM
from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served
from tests.support.exchanges import respond

PROGRAM = """
cell type Row { team: String }
cell A {
    memory {
        rows: Map<Int, Row> [persistent]
        log: List<Row> [persistent]
        closed: Map<String, Bool> [persistent, public]
    }
    policy "rows" [public] for row in rows { !closed.has(row.team) }
    policy "log" [public] for row in log { !closed.has(row.team) }
    on fill() {
        for n in range(0, 3000) {
            let row = { team: if n % 1400 == 3 { "rare" } else { "usual" } }
            rows.set(n, row)
            log.append(row)
        }
    }
    on close(team: String) { closed.set(team, true)  rows.delete(0) }
    on reopen(team: String) { closed.delete(team) }
    on table() [GET "/rows"] { rows.values |> stream_jsonl() }
    on listed() [GET "/log"] { log.list |> stream_jsonl() }
}
"""


@pytest.fixture(scope="module")
def served():
    served = Served(PROGRAM)
    served.app.call("A", "fill", caller=SYSTEM)
    return served


@pytest.mark.parametrize("path", ["/rows", "/log"])
@pytest.mark.parametrize("team", ["usual", "rare", "other"])
def test_a_download_fails_if_rows_like_those_sent_are_hidden(served, path, team):
    async def download():
        response = await respond(served.site, Request("GET", path, {}), False)
        lines = (await response.next_chunk()).count(b"\n")
        assert 3 < lines < 1400
        await served.app.invoke("A", "close", [team], caller=SYSTEM)
        with nullcontext() if team == "other" else pytest.raises(SomaError, match="no longer"):
            while chunk := await response.next_chunk():
                lines += chunk.count(b"\n")
            assert lines >= 2999

    try:
        trio.run(download)
    finally:
        served.app.call("A", "reopen", [team], SYSTEM)


def test_a_download_fails_although_the_right_is_back_by_its_end(served):
    async def download():
        response = await respond(served.site, Request("GET", "/rows", {}), False)
        await response.next_chunk()
        await served.app.invoke("A", "close", ["rare"], caller=SYSTEM)
        while await response.next_chunk():
            await served.app.invoke("A", "reopen", ["rare"], caller=SYSTEM)

    try:
        with pytest.raises(SomaError, match="no longer"):
            trio.run(download)
    finally:
        served.app.call("A", "reopen", ["rare"], SYSTEM)
