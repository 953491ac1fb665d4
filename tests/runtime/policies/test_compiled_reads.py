"""A law: compiled handlers give the results and errors of naive evaluation."""

from functools import cache
from random import Random

import pytest
import trio

from somac.check.storage.query_costs import cost_verdicts
from somac.load import load_text
from somart import App, SomaError
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from somart.core.values import Variant
from somart.postgres.store.statements.reader import StatementReader
from tests.runtime.policies.read_programs import MIGRATION, TAGS, USERS, handlers, naive, program
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

pytestmark = pytest.mark.slow

HANDLERS = 30
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 13))]
CALLERS = (SYSTEM, Identity(), *map(Identity, USERS))


def document(rng, number):
    return {
        "place": {"id": rng.randrange(30), "owner": rng.choice(USERS)},
        "id": number,
        "owner": rng.choice(USERS) if number != 17 else "gone",
        "size": rng.randrange(10),
        "kind": Variant("Kind", rng.choice(("Note", "Task"))),
        "tags": rng.sample(TAGS, rng.randrange(3)),
        "parent": rng.choice((None, rng.randrange(30))),
        "team": rng.choice(("red", "ann", "\0")),
    }


async def fill(app, seed, is_converted=False, stores_expired=True):
    """Store the data of a seed. Expired rows are either stored as such, or left out."""
    rng, expired = Random(seed), []

    async def call(handler, *args):
        await app.invoke("A", handler, list(args), caller=SYSTEM)

    for name in USERS:
        await call("add_user", {"name": name, "is_admin": name == "root", "best": rng.randrange(9)})
        *others, former = rng.sample(USERS, 3)
        expired.append((app.A.follows, [name, former]))
        compared = [*others, former] if stores_expired else others
        for other in compared:
            await call("follow", name, other)
    for number in range(25):
        row, is_live = document(rng, number), rng.random() < 0.7
        converted = {**row, "size": 9 - row["size"]} if is_converted else row
        await call("add_doc", row, converted, is_live or stores_expired, rng.sample(USERS, 2))
        expired += [] if is_live else [(app.A.fresh, number)]

    def expire(slot, key):
        entry = CURRENT.get().get(slot.table, key)
        CURRENT.get().write(slot.table, key, TableEntry(entry.value, 1, 2))

    for slot, key in expired * stores_expired:
        await app.run(app.A, False, expire, [slot, slot.local.row_key(key)])


async def outcomes(app, seed):
    """Yield each call with its result or error."""
    rng = Random(seed)
    for at, body in enumerate(handlers(Random(seed), HANDLERS)):
        for caller in rng.sample(CALLERS, 4):
            args = [rng.choice((*USERS * 2, "nobody")), rng.randrange(4), rng.choice((None, *TAGS))]
            try:
                yield body, args, caller, await app.invoke("A", f"h{at}", args, caller=caller)
            except SomaError as error:
                yield body, args, caller, (error.status, error.message)


@cache
def expected(seed):
    """Return the naive outcomes before and after the migration."""
    source = naive(program(handlers(Random(seed), HANDLERS))).replace("SCALE(docs, stars)", "")
    spec = compiled(source)

    async def run(is_converted):
        with App(spec) as app:
            assert not app.A.docs.local.indexes
            await fill(app, seed, is_converted, stores_expired=False)
            return [outcome async for outcome in outcomes(app, seed)]

    return trio.run(run, False), trio.run(run, True)


async def idle(*_):
    await trio.sleep_forever()


@pytest.fixture
def confirmed(monkeypatch):
    """The runs that have read nothing but the result of their statement."""
    runs, confirm = [], StatementReader.confirm
    monkeypatch.setattr(StatementReader, "confirm", lambda *args: runs.append(confirm(*args)))
    monkeypatch.setattr(  # it would delete the expired rows
        "somart.postgres.store.administration.maintenance.Maintenance.run", idle
    )
    return runs


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_compiled_handlers_equal_naive_evaluation(backend, seed, confirmed, straight_runs):
    async def check(migration, naive_outcomes, least_share):
        source, uncompiled = program(handlers(Random(seed), HANDLERS), migration), []
        if backend.name == "postgres":  # with `shard`, it would have no statements
            source = source.replace("SCALE(docs, stars)", "SCALE()")
        async with backend.deploy(source) as version:
            version.app.engine.notify = warnings.append
            if not migration:
                await fill(version.app, seed)
            wanted = iter(naive_outcomes)
            async for outcome in outcomes(version.app, seed):
                assert outcome == next(wanted)
                uncompiled += [] if confirmed else [outcome[:3]]
                confirmed.clear()
        if backend.name == "postgres":
            assert len(uncompiled) <= (1 - least_share) * len(naive_outcomes), uncompiled
            assert len(straight_runs) >= least_share * len(naive_outcomes)
            straight_runs.clear()

    warnings = []
    before, after = expected(seed)
    errors = [outcome for *_, outcome in before if type(outcome) is tuple]
    assert {status for status, _ in errors} == {404}, errors
    assert len(errors) < len(before) / 3
    assert before != after
    trio.run(check, "", before, 0.8)
    trio.run(check, MIGRATION, after, 0.4)
    assert not [line for line in warnings if "several statements" in line]


LONG_PAGE = """cell A {
    memory { rows: Map<String, Int> [persistent] }
    SCALE()
    on add(count: Int) { for n in range(0, count) { rows.set("{n}", n) } }
    on page() { rows.values |> take(1100) }
}"""


@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_a_missed_statement_adds_one_round_trip_to_the_verdict(backend, confirmed):
    cost = cost_verdicts(load_text(LONG_PAGE.replace("SCALE()", ""), "a.cell").program)[1].cost

    async def round_trips(app, rows):
        await app.invoke("A", "add", [rows])
        with call_scope("A", "page", PYTHON, SYSTEM) as call:
            assert len(await app.run(app.A, True, app.A.page, [])) == rows
        assert rows <= call.rows_read <= 2 * cost.rows.constant
        return call.round_trips

    async def check():
        async with backend.deploy(LONG_PAGE) as version:
            assert await round_trips(version.app, 5) == 1
            assert 1 < await round_trips(version.app, 1100) <= cost.round_trips.constant + 1

    trio.run(check)
    assert cost.has_statement
    assert len(confirmed) == 1
