"""Random pipelines give the same results with and without indexes, despite concurrent commits."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from somart import App, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.storage.interface import Mode, RunPlan
from somart.core.txn.transaction import CURRENT, Transaction, drive
from tests.runtime.core.index_scenarios import disturbed
from tests.support.programs import compile_text

PROGRAM = """
cell Shop {{
    memory {{ rows: Map<String, Map> [persistent] }}
    state life {{ initial: new  new -> old  old -> new }}
    on put(id: String, row: Map) {{ rows.set(id, {{ ...row, id: id }}) }}
    on drop(id: String) {{ rows.delete(id) }}
    on move(id: String, to: String) {{ transition(id, to) }}
    {handlers}
}}
"""
PAIR = """
    on ask{number}(n: Any, t: Any) {{ rows.values |> {pipeline} }}
    on plain{number}(n: Any, t: Any) {{
        let all = rows.values + []
        all |> {pipeline}
    }}
"""


def joined(*parts: Any) -> st.SearchStrategy[str]:
    """Concatenate strings, each of which is literal, chosen from a list, or drawn."""
    drawn = [st.just(p) if isinstance(p, str) else p for p in parts]
    return st.tuples(*(st.sampled_from(p) if isinstance(p, list) else p for p in drawn)).map(
        "".join
    )


OPS = [" == ", " == ", " < ", " <= ", " > ", " >= ", " != "]
comparisons = st.one_of(
    joined(["r.a", "r.b"], OPS, ["n", "1", "n + 1", "1.5"]),
    joined(["n", "2"], OPS, ["r.a", "r.b"]),
    joined("r.c", OPS, ["t", '"y"']),
    joined("get_status(r.id) == ", ['"new"', '"old"']),
)
tests = st.lists(comparisons | st.just("r.a != r.b"), min_size=1, max_size=3).map(" && ".join)
sorts = joined('sort_by("', ["a", "b", "c"], ['")', '", "desc")'])
ends = ["take(1)", "take(3)", "take(n)", "first()"]
pipelines = st.one_of(
    joined(["filter", "find", "any", "count"], "(r => ", tests, ")"),
    joined("filter(r => ", tests, ") |> ", ends),
    joined("filter(r => ", tests, ") |> ", sorts, " |> ", ends),
    joined(sorts, " |> ", ends),
    st.just('agg("c", "c:count")'),
)

numbers, texts = st.integers(0, 3), st.sampled_from("xyz")
odd = st.sampled_from([None, True, 1.0, 2.5, "2", "x", 2**70, float("nan"), []])
usual = st.fixed_dictionaries({"a": numbers, "b": numbers, "c": texts})
strange = st.fixed_dictionaries({}, optional={"a": numbers | odd, "b": numbers, "c": texts | odd})
keys = st.sampled_from([f"k{number}" for number in range(8)])
changes = st.one_of(
    st.tuples(st.just("put"), keys, usual),
    st.tuples(st.just("put"), keys, usual | strange),
    st.tuples(st.just("drop"), keys),
    st.tuples(st.just("move"), keys, st.sampled_from(["old", "old", "new"])),
)
Change = tuple[Any, ...]
turns = st.tuples(st.tuples(numbers, texts), st.lists(changes, max_size=1), changes)
"""The arguments of the questions, what their transactions write first, and another's commit."""


def outcome(call: Callable[..., Any], *args: Any) -> str:
    """Return the result or error as a string that distinguishes 1, 1.0 and True."""
    try:
        return repr(drive(call(*args)))
    except SomaError as error:
        return f"error: {error}"


@contextmanager
def under_way(app: App, own: list[Change]) -> Iterator[Transaction]:
    """A transaction that has written something, and is not committed."""
    transaction = Transaction(app, app.engine.begin(RunPlan("", Mode.WAITING)))
    token = CURRENT.set(transaction)
    try:
        for name, *args in own:
            outcome(getattr(app.cells["Shop"], name), *args)
        yield transaction
    finally:
        CURRENT.reset(token)


def take_turn(
    app: App, count: int, args: tuple[Any, ...], own: list[Change], other: Change
) -> None:
    """Run each query in its own transaction, then commit another transaction.

    Those that can still commit must get the same result afterwards.
    """
    shop = app.cells["Shop"]

    def agrees(number: int, answer: str) -> bool:
        """A query may skip the row on which the plain pipeline fails."""
        with under_way(app, own):
            plain = outcome(getattr(shop, f"plain{number}"), *args)
        return answer == plain or plain.startswith("error: ")

    asked = []
    for number in range(count):
        with under_way(app, own) as transaction:
            answer = outcome(getattr(shop, f"ask{number}"), *args)
        assert agrees(number, answer)
        asked.append((transaction, answer, [read.span() for read in transaction.base.reads.parts]))
    with suppress(SomaError):
        app.call("Shop", other[0], other[1:])
    for number, (transaction, answer, spans) in enumerate(asked):
        assert transaction.base.reads.conflict() or agrees(number, answer)
        transaction.base.reads.parts.clear()  # other replicas know of these by their spans alone
        if not transaction.base.reads.conflict() and not disturbed(app, spans, other[1]):
            assert agrees(number, answer)


SOME = {f"k{number}": {"a": number, "b": 1, "c": "x"} for number in range(4)}


@pytest.mark.slow
@settings(max_examples=25, deadline=None)
@given(
    st.lists(pipelines, min_size=4, max_size=4),
    st.dictionaries(keys, usual, min_size=3),
    st.lists(turns, min_size=3, max_size=8),
    st.sampled_from([0, 3_000, limits.CACHE_BYTES]),
)
@example(
    ['filter(r => r.b == n) |> sort_by("a") |> take(1)'],
    SOME,
    [((1, "x"), [], ("put", "k7", {"a": "-5", "b": 1}))],
    0,
).via("a numeral among numbers is sorted as one, but not in an index")
@example(
    ["find(r => r.b == n)"],
    {key: row for key, row in SOME.items() if key > "k1"},
    [((1, "x"), [("put", "k1", {"a": 1, "b": 1})], ("put", "k0", {"a": 0, "b": 1}))],
    0,
).via("a search that ends at an own row has relied on the gap before it")
@example(
    ['filter(r => get_status(r.id) == "old")'],
    SOME,
    [((1, "x"), [("move", "k7", "old")], ("put", "k7", {"a": 0}))],
    0,
).via("an entity that the transaction has moved gets its row from another one")
@example(
    ['filter(r => r.c <= t && r.b == n) |> sort_by("b") |> take(1)'],
    SOME,
    [((1, "x"), [], ("put", "k7", {"b": 2, "c": 1.0}))] * 2,
    limits.CACHE_BYTES,
).via("a field that is in no index makes a row an error")
@example(["take(1)"], SOME, [((1, "x"), [], ("put", "k0", {"a": 9}))], 0).via(
    "a row of a page on disk changes"
)
def test_random_pipelines_give_the_same_results_with_indexes(
    asked: list[str], rows: dict[str, Any], played: list[Any], cache: int
) -> None:
    pairs = (PAIR.format(number=n, pipeline=pipeline) for n, pipeline in enumerate(asked))
    spec = compile_text(PROGRAM.format(handlers="".join(pairs)))
    with TemporaryDirectory() as folder, App(spec, StandaloneEngine(folder, cache=cache)) as app:
        for key, row in rows.items():
            app.call("Shop", "put", (key, row))
        for turn in played:
            take_turn(app, len(asked), *turn)


CHECKS_C = "filter(r => r.a == n && r.b > 0 && r.c <= t)"


@pytest.mark.slow
@pytest.mark.parametrize(
    "asked",
    [
        ["filter(r => r.a == n)", CHECKS_C],
        ["count(r => r.a == n)", CHECKS_C],
        ['filter(r => r.a == n && r.c != "y")', CHECKS_C],
        ["filter(r => r.a == n)", "filter(r => r.a == n && r.a == n) |> take(1)"],
    ],
    ids=["filter", "count", "unequal", "repeated column"],
)
def test_replicas_see_a_phantom_despite_a_column_that_is_only_type_checked(asked):
    pairs = (PAIR.format(number=n, pipeline=pipeline) for n, pipeline in enumerate(asked))
    with App(compile_text(PROGRAM.format(handlers="".join(pairs))), StandaloneEngine()) as app:
        for key, row in SOME.items():
            app.call("Shop", "put", (key, row))
        take_turn(app, len(asked), (1, "x"), [], ("put", "k7", {"a": 1, "b": 2, "c": "x"}))


def related_pipelines(rng):
    """Return queries whose conditions begin alike, so that they share indexes."""
    operands = {"a": ["n", "1"], "b": ["n", "1.5"], "c": ["t", '"y"']}
    fields = rng.choices("abc", k=3)
    shared = [f"r.{one}{rng.choice(OPS)}{rng.choice(operands[one])}" for one in fields]
    forms = ["filter({})", "count({})", "find({})", 'filter({}) |> sort_by("b") |> take(2)']
    return [rng.choice(forms).format("r => " + " && ".join(shared[:size])) for size in (1, 2, 3)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(15))
def test_queries_that_share_indexes_miss_no_write(seed):
    rng = Random(seed)
    asked = related_pipelines(rng)
    pairs = (PAIR.format(number=n, pipeline=pipeline) for n, pipeline in enumerate(asked))
    with App(compile_text(PROGRAM.format(handlers="".join(pairs))), StandaloneEngine()) as app:
        for _ in range(30):
            row = {"a": rng.randrange(3), "b": rng.randrange(3), "c": rng.choice("xyz")}
            args = rng.randrange(3), rng.choice("xyz")
            take_turn(app, len(asked), args, [], ("put", f"k{rng.randrange(8)}", row))
