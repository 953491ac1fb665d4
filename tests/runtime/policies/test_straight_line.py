"""A law: straight-line code sends what the ordinary handler sends, whatever the rows' shapes."""

from random import Random

import pytest
import trio

from somart import SomaError
from somart.core.context.call_context import PYTHON, SYSTEM, Identity
from somart.core.http.routes.response_builder import body_of
from somart.core.http.routes.result_encoding import encoding_result
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from somart.core.values import Variant
from tests.runtime.policies.straight_line_faults import FAULTS

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("backend", ["postgres"], indirect=True),
]

UUIDS = [f"6b86b273-ff34-4fce-819d-00000000000{n}" for n in range(3)]
KEYS = {
    "Int": [0, 7, -3, 10**20],
    "String": ["ann", "", "__x", "a b!é", "null"],
    "UUID": UUIDS,
    "Date": ["2040-01-31", "2020-02-29"],
    "DateTime": ["2040-01-31T00:00:00.000Z", "2040-01-31T00:00:00.000100Z"],
    "Kind": [Variant("Kind", "Note"), Variant("Kind", "Task")],
    "(Int, String)": [[0, "ann"], [-1, "a b"], [12, ""]],
    "(UUID, Kind)": [[UUIDS[0], Variant("Kind", "Task")], [UUIDS[1], Variant("Kind", "Note")]],
}
PROGRAM = """
cell type Kind { variants { Note, Task } }
cell type Place { city: String }
cell type Row {
    id: Int, owner: String, kind: Kind, tags: List<String>, note: String?, place: Place
}
cell type Line { id: Int, owner: String, note: String? }
cell type Page { lines: List<Line>, total: Int }
cell A {
    SCALE()
    memory {
        rows: Map<Int, Row> [persistent]
        own: Map<Int, Row> [persistent]
        brief: Map<Int, Row> [persistent, ttl(1h)]
        kinds: Map<Int, Kind> [persistent]
        SLOTS
    }
    state flow [rows(own)] { initial: draft  draft -> sent }
    policy "own" for r in own { r.owner == caller.user }

    on send(id: Int) { transition(id, "sent") }
    on _line(r: Row) -> Line { { id: r.id, owner: r.owner, note: r.note } }
    on _peek(id: Int) -> Int? [bypass_policies] { own[id]?.id }
    on _of(name: String) -> List<Row> { rows.values |> filter(r => r.owner == name) }
    on proved(name: String) -> Page {
        { lines: _of(name) |> take(3) |> map(r => _line(r)), total: len(_of(name)) }
    }
    on reordered(name: String) -> List<Line> {
        _of(name) |> map(r => { owner: r.owner, id: r.id, note: r.note })
    }
    on whole(name: String) -> List<Row> { _of(name) }
    on undeclared(name: String) { _of(name) |> map(r => to_json(r)) }
    on merged(name: String) {
        rows.values |> filter(r => contains([name, "bob"], r.owner)) |> sort_by("id") |> take(4)
    }
    on hidden(name: String) {
        _of(name) |> map(r => [own[r.id + 1]?.id, _peek(r.id + 1), own.has(r.id), brief[r.id]])
    }
    on _add_own(ids: List<Int>, id: Int) -> List<Int> { push(ids, own[id]?.id ?? 0) }
    on _add_any(ids: List<Int>, id: Int) -> List<Int> [bypass_policies] { _add_own(ids, id) }
    on collected(name: String) {
        let ids = []
        for r in _of(name) { ids = _add_own(_add_any(ids, r.id + 1), r.id + 1) }
        ids
    }
    on states(name: String) { _of(name) |> map(r => [get_status(r.id), get_status(r.id + 1)]) }
    on kinded(name: String) { _of(name) |> map(r => [kinds[r.id], kinds[r.id] == Note]) }
    on failing(name: String) { _of(name) |> map(r => r.note ?? fail(404, "{r.id} has no note")) }
    HANDLERS
}
"""
PAGES = (
    "proved",
    "reordered",
    "whole",
    "undeclared",
    "merged",
    "hidden",
    "collected",
    "states",
    "failing",
    "kinded",
)
CALLERS = (SYSTEM, Identity(), Identity("ann"), Identity("bob"))
SHAPES = (
    lambda row: {**row, "later": "secret"},
    lambda row: {**row, "dropped": None},
    lambda row: {**row, "place": {"city": "x", "later": 1}},
    lambda row: {name: value for name, value in row.items() if name != "note"},
    lambda row: dict(reversed(row.items())),
    lambda row: {**row, "kind": "Task"},
    lambda row: {**row, "kind": Variant("Kind", "Later")},
    lambda row: {**row, "note": {"was": "a record"}},
    lambda row: {**row, "id": float(row["id"])},
)
"""What other versions may have stored."""


def source():
    slots = (f"keyed{at}: Map<{key}, Row> [persistent]" for at, key in enumerate(KEYS))
    handlers = (
        f"on key{at}(k: Any) {{ [keyed{at}[k], keyed{at}.has(k), keyed{at}.keys |> take(9)] }}"
        for at in range(len(KEYS))
    )
    return PROGRAM.replace("SLOTS", "\n".join(slots)).replace("HANDLERS", "\n".join(handlers))


async def fill(app, rng, shape):
    def row(number):
        note, kind = rng.choice((None, 'a "b"', "é\0")), rng.choice(KEYS["Kind"])
        owner = ("ann", "bob", "eve")[number % 3]
        fields = {"kind": kind, "tags": ["t"] * (number % 2), "note": note, "place": {"city": "x"}}
        return {"id": number, "owner": owner, **fields}

    def store(slot, key, value, expires=0):
        CURRENT.get().write(slot.table, slot.local.row_key(key), TableEntry(value, 1, expires))

    def store_all():
        for number in range(9):
            value = shape(row(number)) if number in (3, 4) else row(number)
            store(app.A.rows, number, value)
            store(app.A.own, number, value)
            store(app.A.kinds, number, value["kind"])
            store(app.A.brief, number, value, rng.choice((2, 1 << 60)))
        for at, keys in enumerate(KEYS.values()):
            for number, key in enumerate(keys[:-1]):
                store(getattr(app.A, f"keyed{at}"), key, (shape if number else dict)(row(number)))

    await app.run(app.A, False, store_all)


async def sent(app, handler, argument, caller, is_straight):
    """Return the body that a client gets, or the error."""
    ready = app.ready("A", handler)
    method = ready.method if is_straight else getattr(app.A, ready.info.method)
    ready = ready._replace(method=encoding_result(method, ready.info, app.codecs))
    try:
        return body_of(await app.invoke_ready(ready, [argument], PYTHON, caller))
    except SomaError as error:
        return error.status, error.message


async def differences(backend, shapes):
    """Return the calls whose outcomes differ."""
    calls = [(name, user, who) for name in PAGES for user in ("ann", "bob") for who in CALLERS]
    calls += [(f"key{at}", key, SYSTEM) for at, keys in enumerate(KEYS.values()) for key in keys]
    different = []
    async with backend.deploy(source()) as version:
        app = version.app
        assert all(app.ready("A", name).info.straight_line for name, *_ in calls)
        for seed, shape in enumerate(shapes):
            await fill(app, Random(seed), shape)
            if not seed:
                for number in (0, 1, 3):
                    await app.invoke("A", "send", [number], caller=SYSTEM)
            for call in calls:
                straight, ordinary = [await sent(app, *call, x) for x in (True, False)]
                if straight != ordinary:
                    different.append((seed, *call, straight, ordinary))
    return different


def test_straight_line_code_equals_the_ordinary_handler(backend, straight_runs):
    assert trio.run(differences, backend, (dict, *SHAPES)) == []
    assert len(straight_runs) > 80 * (1 + len(SHAPES))
    exact = [(handler, is_exact) for handler, is_exact in straight_runs if handler == "proved"]
    assert {is_exact for _, is_exact in exact} == {True, False}
    assert {handler for handler, is_exact in straight_runs if is_exact} == {"proved"}


@pytest.mark.soak
@pytest.mark.parametrize("fault", FAULTS)
def test_the_law_finds_a_planted_fault(backend, plant, fault):
    plant(FAULTS[fault])
    assert trio.run(differences, backend, (dict,))
