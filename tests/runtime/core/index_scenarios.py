"""A program with indexed queries, generated writes to it, and an audit of its indexes."""

from collections.abc import Callable, Iterator
from shutil import copytree
from typing import Any

import pytest
from hypothesis import strategies as st

from somart import App, SomaError
from somart.core.backends.sqlite.disk_health import storage_error
from somart.core.backends.tables.reader import TableReader
from somart.core.storage.index_ranges import IndexUnusable
from somart.core.storage.range_reads import RangeRead
from somart.core.txn.transaction import drive
from tests.system.simulation.index_audit import finish_indexes, index_mismatches, indexes_of

TEXT = """
cell Shop {
    memory {
        orders: Map<String, Map> [ephemeral]
        notes: List<Any> [ephemeral]
    }
    state life { initial: queued  queued -> running -> done  running -> queued }

    on of(c: Any) { orders.values |> filter(o => o.customer == c) }
    on large(c: Any, n: Any) { orders.values |> filter(o => o.customer == c && o.total > n) }
    on large_first(c: Any, n: Any) { orders.values |> filter(o => o.total >= n && o.customer == c) }
    on between(a: Any, b: Any) { orders.values |> count(o => a < o.total && o.total <= b) }
    on one(c: Any, n: Any) { orders.values |> find(o => o.customer == c && o.total != n) }
    on has(c: Any) { orders.values |> any(o => c == o.customer) }
    on other(data: Any) { orders.values |> filter(o => o.customer == data.customer) }
    on oldest(c: Any, n: Any) {
        orders.values |> filter(o => o.customer == c) |> sort_by("due") |> take(n)
    }
    on newest(c: Any, n: Any) {
        orders.values |> filter(o => o.customer == c) |> sort_by("due", "desc") |> take(n)
    }
    on late(n: Any, most: Any) {
        orders.values |> filter(o => o.due < n) |> sort_by("due") |> take(most)
    }
    on soonest(c: Any) {
        orders.values |> filter(o => o.customer == c) |> sort_by("due") |> first()
    }
    on leader() { orders.values |> sort_by("total", "desc") |> first() }
    on ranking(most: Any) { orders.values |> sort_by("total", "desc") |> take(most) }
    on some(c: Any, n: Any) { orders.values |> filter(o => o.customer == c) |> take(n) }
    on next() {
        for o in orders.values {
            if get_status(o.id) == "queued" && o.total != 3 { return o }
        }
        "none"
    }
    on in_state(state: Any) { orders.values |> filter(o => get_status(o.id) == state) }
    on per_customer() { orders.values |> agg("customer", "customer:count") }
    on overdue() { orders.values |> count(o => o.due <= now_ms()) }
    on claim() {
        for o in orders.values {
            if get_status(o.id) == "queued" { transition(o.id, "running") return o.id }
        }
    }
    on put(id: String, row: Any) { orders.set(id, row) notes.append(row) }

    on keys_after(k: Any, n: Any) { orders.keys |> filter(x => x > k) |> take(n) }
    on plain_keys_after(k: Any, n: Any) {
        let all = orders.keys + []
        all |> filter(x => x > k) |> take(n)
    }
    on last_rows(n: Any) {
        [orders.values |> reverse() |> take(n) |> reverse(), orders.keys |> reverse() |> take(n)]
    }
    on plain_last_rows(n: Any) {
        let all = orders.values + []
        let ids = orders.keys + []
        [all |> reverse() |> take(n) |> reverse(), ids |> reverse() |> take(n)]
    }
    on notes_of(n: Any) {
        let latest = notes.list |> reverse() |> take(n) |> reverse()
        return [latest, notes.list |> last(), notes.list |> first()]
    }
    on plain_notes_of(n: Any) {
        let all = notes.list + []
        [all |> reverse() |> take(n) |> reverse(), all.last, all |> first()]
    }
    on drop(id: String) { orders.delete(id) }
    on move(id: String, to: String) { transition(id, to) }
}
"""

customers = st.sampled_from(["ann", "bob", "bob ", "é", "", "7"])
plain = st.integers(-3, 3)
large = [2**63, 2**70, -(2**70), "x" * 300, "x" * 299 + "y"]
texts = ["10", "9", "nan", "\ud800", "\ud800b", "\ue000"]
others = [None, True, False, 1.0, 2.5, -0.0, float("nan"), float("inf"), [], ["a"], {"a": 1}]
odd = st.sampled_from([*large, *texts, *others])
values = st.one_of(customers, plain, odd)
keys = st.sampled_from([f"k{i}" for i in range(9)])

FIELDS = ("customer", "total", "due")
usual = st.fixed_dictionaries({"customer": customers, "total": plain}, optional={"due": plain})
some = st.fixed_dictionaries({}, optional=dict.fromkeys(FIELDS, values))
rows = st.one_of(usual, usual, some, values)

QUESTIONS: dict[str, tuple[str, ...]] = {
    "of": ("c",),
    "large": ("c", "n"),
    "large_first": ("c", "n"),
    "between": ("n", "n"),
    "one": ("c", "n"),
    "has": ("c",),
    "other": ("row",),
    "oldest": ("c", "most"),
    "newest": ("c", "most"),
    "late": ("n", "most"),
    "soonest": ("c",),
    "leader": (),
    "ranking": ("most",),
    "some": ("c", "most"),
    "next": (),
    "in_state": ("state",),
    "per_customer": (),
}
PAGES: dict[str, tuple[str, ...]] = {
    "keys_after": ("key", "most"),
    "last_rows": ("most",),
    "notes_of": ("most",),
}
states = st.sampled_from(["queued", "running", "done", "x"])


@st.composite
def lives(draw: st.DrawFn) -> list[tuple[str, tuple[Any, ...]]]:
    """Rows that are committed, changes of a transaction that goes on, and all questions to both."""
    strange = draw(st.booleans())
    row = rows if strange else usual
    takes = {
        "c": st.one_of(customers, values) if strange else customers,
        "n": st.one_of(plain, values) if strange else plain,
        "row": row,
        "most": st.integers(-1, 4),
        "state": states,
        "key": st.one_of(keys, st.sampled_from(["", "k", "z"]), plain if strange else keys),
    }
    committed = draw(st.dictionaries(keys, usual, min_size=4))
    if strange:
        committed[draw(keys)] = draw(rows)
    changes = st.one_of(
        st.tuples(st.just("put"), st.tuples(keys, row)),
        st.tuples(st.just("drop"), st.tuples(keys)),
        st.tuples(st.just("move"), st.tuples(keys, states)),
        st.tuples(st.sampled_from(["claim", "commit", "mark", "back"]), st.just(())),
    )
    asked = [
        (name, tuple(draw(takes[a]) for a in args)) for name, args in {**QUESTIONS, **PAGES}.items()
    ]
    return [
        *(("put", pair) for pair in committed.items()),
        *draw(st.lists(changes, max_size=3)),
        ("commit", ()),
        *draw(st.lists(changes, max_size=4)),
        *asked,
    ]


def outcome(call: Callable[..., Any], args: tuple[Any, ...]) -> str:
    """Return the result or error as a string that distinguishes 1, 1.0 and True."""
    try:
        return repr(drive(call(*args)))
    except SomaError as error:
        return f"error: {error}"


def unusable(*_: Any) -> None:
    raise IndexUnusable


def play(app: App, todo: list[tuple[str, tuple[Any, ...]]]) -> Iterator[tuple[str, str, str]]:
    """Runs steps in transactions; of each question what it gave with indexes, and without."""
    shop: Any = app.cells["Shop"]
    remaining = iter(todo)
    going = True
    while going:
        going = False
        with app.transaction() as transaction:
            mark = transaction.savepoint()
            for name, args in remaining:
                if name == "commit":
                    going = True
                    break
                if name == "mark":
                    mark = transaction.savepoint()
                elif name == "back":
                    transaction.rollback(mark)
                elif name in QUESTIONS:
                    by_index = outcome(getattr(shop, name), args)
                    with pytest.MonkeyPatch.context() as patch:
                        patch.setattr(TableReader, "read_index", unusable)
                        by_scan = outcome(getattr(shop, name), args)
                    yield name, by_index, by_scan
                elif name in PAGES:
                    plainly = outcome(getattr(shop, f"plain_{name}"), args)
                    yield name, outcome(getattr(shop, name), args), plainly
                else:
                    if name == "put" and type(args[1]) is dict:
                        args = (args[0], {"id": args[0], **args[1]})
                    outcome(getattr(shop, name), args)


def are_complete(app: App) -> bool:
    app.cells["Shop"].orders.table.ready()
    return all(index.complete for index in indexes_of(app.engine))


def audit(app: App) -> None:
    """Complete the indexes, and compare them with scans."""
    finish_indexes(app.engine)
    assert are_complete(app)
    assert not index_mismatches(app.engine)


def rebuild(app: App) -> None:
    app.engine.index_storage().keep_only(())
    for index in indexes_of(app.engine):
        index.reset()


def killed(app: App, folder: str) -> str:
    """Return the data as if the process were killed now, with commits not yet on disk."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(app.engine, "flush", lambda *_: None)
        for number in range(2):
            app.call("Shop", "put", ("k1", {"id": "k1", "customer": "lost", "total": number}))
            assert not index_mismatches(app.engine)
    left = copytree(folder, f"{folder}+")
    app.close()
    return left


LOST = ("k1", {"id": "k1", "customer": "lost", "total": 1})


def lose_a_commit(app: App, name: str = "put", args: tuple[Any, ...] = LOST) -> None:
    """The disk fails: what was done in memory is taken back."""
    database: Any = app.engine.database  # type: ignore[attr-defined]
    write = database.write

    def fail(_: Any) -> None:
        raise storage_error("no disk")

    database.write = fail
    with pytest.raises(SomaError):
        app.call("Shop", name, args)
    database.write = write


def fill(app: App, rows: int) -> Any:
    """Write rows, complete their indexes, and return their table."""
    for number in range(rows):
        row = {"id": f"k{number:03}", "customer": f"c{number % 7}", "total": number, "due": -number}
        app.call("Shop", "put", (f"k{number:03}", row))
    finish_indexes(app.engine)
    return app.cells["Shop"].orders.table


def disturbed(app: App, spans: list[RangeRead], key: str) -> bool:
    """Return whether the log would reject a reader of these ranges after a key was written."""

    def entry(name: str) -> Any:
        return app.engine.known(name).entry(key) if name else None

    return any(span.conflicts_with(key, entry(span.table), entry(span.machine)) for span in spans)
