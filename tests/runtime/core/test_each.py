"""`each`: a list is stored in steps, and each of them is a transaction (design/execution.md)."""

import json
from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
import trio
import trio.testing

from somart import App, ProgramSpec, SomaError
from somart.core.errors import CONFLICT, UNKNOWN
from somart.core.http.access.idempotency import IdempotencyStore
from somart.core.http.messages.message import Request, Response
from somart.core.http.routes.response_builder import error_reply
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.core.txn.transaction import drive
from somart.core.values.each_steps import Steps
from tests.support.exchanges import respond
from tests.support.programs import compile_text

Start = Callable[..., App]

SHOP = """
cell Shop {
    memory {
        stock: Map<String, Int> [persistent]
        log: List<String> [persistent]
        invariant stock.len <= 50
    }
    on load(ids: List, size: Int) {
        log.append("begun")
        let factor = 2
        each 3 id in ids {
            if id == 5 { continue }
            require id != 7 else "Seven"
            stock.set(id, id * factor)
        }
        log.append("done")
        stock.len
    }
    on sums(texts: String) {
        let seen = ["first"]
        let last = "none"
        each 2 line in texts { log.append(line) }
        for line in texts { seen = push(seen, "{last} {line}")  last = line }
        fresh = len(seen)
        each 1 x in seen { log.append("{fresh} {x}") }
        [last, fresh, log.len]
    }
    on either(n: Int) {
        if n > 2 { each 2 i in range(0, n) { stock.set(i, i) } } else { "few" }
    }
    on only(ids: List) { each 3 id in ids { require id != 7 else "Seven"  stock.set(id, id) } }
    on entries(m: Map) { each 1 e in m { stock.set(e.key, e.value) } stock.keys }
    on fill(n: Int) { each 10 i in range(0, n) { stock.set("k{i}", i) } }
    on count() { stock.len }
    on late(limit: Int) {
        each 1 id in [1, 2, 3] { stock.set(id, id) }
        each 1 other in [8, 9] { require other < limit else "Late" }
        require false else "Later"
    }
}
cell Slow {
    memory { sum: Map<String, Int>  runs: Map<String, Int> }
    on add(n: Int) { sum.set("all", (sum.get("all") ?? 0) + n) }
    on slowly(ns: List) {
        each 1 n in ns {
            let before = sum.get("all") ?? 0
            print("step {n}")
            sleep(100)
            sum.set("all", before + n)
        }
        sum.get("all")
    }
}
cell Other {
    on add(n: Int) { delegate("Slow", "add", n) }
    on ask(name: String) { delegate("Shop", name, 3) }
    on tell(name: String) { emit fill(3) }
}
"""


@cache
def program() -> ProgramSpec:
    return compile_text(SHOP, path="shop.cell")


@pytest.fixture(params=[True, False], ids=["persistent", "memory"])
def app(request: pytest.FixtureRequest, start: Start) -> App:
    return start(program(), durable=request.param)


def run(main: Callable[[], Any]) -> Any:
    return trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def log(app: App) -> list[str]:
    with app.transaction():
        found: list[str] = drive(app.Shop.log.list())  # type: ignore[attr-defined]
    return found


def test_each_runs_all_batches_and_then_the_rest_of_the_handler(app: App) -> None:
    assert app.call("Shop", "load", [[1, 2, 3, 4, 5, 6], 3]) == 5
    assert log(app) == ["begun", "done"]


def test_a_step_that_fails_undoes_its_own_writes_only(start: Start) -> None:
    app = start(program())
    with pytest.raises(SomaError) as caught:
        app.call("Shop", "load", [[1, 2, 3, 4, 5, 6, 7, 8], 3])
    assert str(caught.value) == (
        "each id: 6 of 8 items are stored, items 7 to 8 failed: "
        "require failed: Seven: constraint violated"
    )
    assert (caught.value.stored, caught.value.definite) == (6, False)
    app.close()
    again = start(program())
    assert again.call("Shop", "count") == 5
    assert log(again) == ["begun"]


def test_writes_before_each_survive_a_failed_first_batch(app: App) -> None:
    with pytest.raises(SomaError, match="0 of 1 items are stored, item 1 failed") as caught:
        app.call("Shop", "load", [[7], 3])
    assert (caught.value.stored, caught.value.definite) == (0, False)
    assert log(app) == ["begun"]


def test_a_failed_first_batch_commits_nothing(app: App) -> None:
    with pytest.raises(SomaError) as caught:
        app.call("Shop", "only", [[7]])
    assert (caught.value.stored, caught.value.definite) == (0, None)


def test_a_failure_after_the_last_batch_reports_its_progress(app: App) -> None:
    with pytest.raises(SomaError) as caught:
        app.call("Shop", "late", [9])
    assert str(caught.value).startswith("each other: 1 of 2 items are stored, item 2 failed: ")
    with pytest.raises(SomaError) as caught:
        app.call("Shop", "late", [10])
    assert str(caught.value).startswith("each other: all 2 items are stored, what follows them")
    assert caught.value.stored == 2


def test_variables_stay_in_scope_after_each(app: App) -> None:
    assert app.call("Shop", "sums", ["a\nb\nc"]) == ["c", 4, 7]
    assert log(app) == ["a", "b", "c", "4 first", "4 none a", "4 a b", "4 b c"]


def test_each_accepts_the_same_iterables_as_for(app: App) -> None:
    assert app.call("Shop", "either", [5]) is None
    assert app.call("Shop", "either", [1]) == "few"
    assert app.call("Shop", "count") == 5
    assert app.call("Shop", "entries", [{"x": 1, "y": 2}])[-2:] == ["x", "y"]


@pytest.mark.parametrize("name", ["ask", "tell"])
def test_a_batched_handler_cannot_be_called_by_another_handler(app: App, name: str) -> None:
    with pytest.raises(SomaError, match="has an `each`, and so is several transactions"):
        app.call("Other", name, ["fill"])


def test_other_calls_run_between_batches(app: App) -> None:
    counts = []

    async def look() -> None:
        while (count := await app.invoke("Shop", "count")) < 50:
            counts.append(count)
            await trio.lowlevel.checkpoint()

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(look)
            nursery.start_soon(app.invoke, "Shop", "fill", [50])

    run(main)
    assert {10, 20, 30, 40} & set(counts)
    assert all(count % 10 == 0 for count in counts)


def test_only_the_conflicting_batch_is_retried(
    app: App, capsys: pytest.CaptureFixture[str]
) -> None:
    async def main() -> Any:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(meddle)
            return await app.invoke("Slow", "slowly", [[1, 2, 3]])

    async def meddle() -> None:
        await trio.sleep(0.15)  # the second step waits
        await app.invoke("Other", "add", [100])

    assert run(main) == 106
    assert capsys.readouterr().out.split("\n")[:-1] == ["step 1", "step 2", "step 2", "step 3"]


# --- over HTTP -----------------------------------------------------------------------------------


def ask(app: App, target: str, body: object, key: str = "") -> Response:
    answers = IdempotencyStore(app.spec, app.engine)
    shop = next(cell for cell in app.spec.cells if cell.soma_name == "Shop")
    site = Site(app, shop, SiteOptions(), ServerLog(False, False), idempotency_store=answers)
    site.open()
    headers = {b"idempotency-key": key.encode()} if key else {}
    request = Request("POST", target, headers, json.dumps(body).encode())
    response: Response = trio.run(respond, site, request, True)
    return response


def test_the_error_reports_the_resume_position(start: Start) -> None:
    app = start(program(), durable=False)
    assert ask(app, "/load", {"ids": [1, 2], "size": 1}).body == b'{"result": 2}'
    answer = ask(app, "/load", {"ids": [1, 2, 3, 7], "size": 1})
    told = json.loads(answer.body)
    assert (answer.status, told["stored"], told["definite"]) == (409, 3, False)
    assert told["error"] == "each id: 3 of 4 items are stored, item 4 failed: Seven"


def test_a_batched_handler_rejects_an_idempotency_key(start: Start) -> None:
    app = start(program(), durable=False)
    answer = ask(app, "/load", {"ids": [1, 2], "size": 1}, key="one")
    assert answer.status == 400
    assert b"an Idempotency-Key covers one transaction" in answer.body
    assert app.call("Shop", "count") == 0


@pytest.mark.parametrize(
    ("kind", "stored", "begun", "said", "definite"),
    [
        (CONFLICT, 2, False, "items 3 to 4 failed", False),
        (UNKNOWN, 2, False, "items 3 to 4 may be", False),
        (CONFLICT, 0, True, "items 1 to 2 failed", False),
        (CONFLICT, 0, False, "items 1 to 2 failed", True),
        (UNKNOWN, 0, False, "items 1 to 2 may be", False),
        (UNKNOWN, 4, False, "what follows them may be", False),
    ],
)
def test_a_failed_batch_reports_whether_its_outcome_is_definite(
    kind: str, stored: int, begun: bool, said: str, definite: bool
) -> None:
    """`definite: true` invites to send the request again: only when nothing has happened."""
    failure = Steps(2, "x", [1, 2, 3, 4], print).failed(SomaError("why", kind), stored, begun)
    count = "all 4" if stored == 4 else f"{stored} of 4"
    assert str(failure) == f"each x: {count} items are stored, {said}: why"
    assert (failure.kind, failure.stored, failure.definite) == (kind, stored, definite)
    answer = error_reply(failure)
    assert json.loads(answer.body)["definite"] is definite
    assert answer.status == (409 if kind == CONFLICT else 504)
