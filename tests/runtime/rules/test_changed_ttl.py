"""A changed `ttl` reaches the stored rows, whose own expiry times all readers use."""

import json
from functools import partial

import pytest
import trio

from somac.data.migration_check import compare
from somart import App, SomaError, StandaloneEngine
from somart.core.base import limits
from somart.core.jobs.transactions import transact
from somart.core.schema.check import SchemaMismatch
from somart.core.schema.lifetimes import Lifetimes
from somart.core.schema.start import check_schema_blocking
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT, drive, fetched
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled, started

HOUR = 3_600_000
ALL = [1, ["0", "1", "2"], 3, [0, 1, 2]]
NONE = [None, [], 0, []]


def shop(properties="", scale="SCALE(carts)"):
    return f"""cell Shop {{
        memory {{
            carts: Map<String, Int> [persistent, {properties}]
            visits: List<Int> [persistent, {properties}]
        }}
        {scale}
        on fill() {{ for i in range(0, 3) {{ carts.set(i, i)  visits.append(i) }} }}
        on show() {{ [carts.get("1"), carts.keys, carts.len, visits.list] }}
    }}"""


local = partial(shop, scale="")


def lifetimes(app):
    slots = [getattr(one, "local", one) for one in (app.Shop.carts, app.Shop.visits)]
    rows = [row for table in (slots[0].table, slots[1].log) for _, row in CURRENT.get().scan(table)]
    return {row.expires and row.expires - row.written for row in rows}


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(limits, "VALIDATION_ROWS", 2)


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_each_change_reaches_the_stored_rows(backend):
    async def test():
        async with backend.deploy(shop()) as version:
            await version("fill")
        for properties, wanted, shown in (
            ("ttl(1h), expire_existing(1h)", {HOUR}, ALL),
            ("ttl(2h)", {2 * HOUR}, ALL),
            ("", {0}, ALL),
            ("ttl(1ms), expire_existing(1ms)", set(), NONE),
            ("", set(), NONE),
        ):
            async with backend.deploy(shop(properties)) as version:
                app = version.app
                assert await transact(app, app.Shop, partial(fetched, lifetimes, app)) == wanted
                assert (await version("show"), version.log) == (shown, [])

    trio.run(test)


@pytest.mark.parametrize(
    ("old", "new"), [("", "ttl(1h)"), ("ttl(2h)", "ttl(1h), expire_existing(2h)")]
)
def test_expiring_rows_earlier_needs_confirmation(tmp_path, old, new):
    with started(tmp_path, local(old)) as app:
        app.call("Shop", "fill")
    hint = r"3 rows\): confirm it by adding `expire_existing\(1h\)`"
    with pytest.raises(SchemaMismatch, match=hint), started(tmp_path, local(new)):
        pass
    assert compare(compiled(local(old)), compiled(local(new)))[0].weight == "breaks"
    with started(tmp_path, local(old)) as app, app.transaction():
        assert HOUR not in lifetimes(app)
    with started(tmp_path, local("ttl(1h), expire_existing(1h)")) as app, app.transaction():
        assert (app.warnings, lifetimes(app)) == ([], {HOUR})


def test_an_interrupted_rewrite_continues(tmp_path, monkeypatch):
    with started(tmp_path, local("ttl(1h)")) as app:
        app.call("Shop", "fill")
    steps = [Lifetimes.step]
    with monkeypatch.context() as patch, App(compiled(local()), StandaloneEngine(tmp_path)) as app:
        patch.setattr(Lifetimes, "step", lambda *args: steps.pop()(*args))
        with pytest.raises(SomaError):
            check_schema_blocking(app, print)
        with app.transaction():
            assert lifetimes(app) == {0, HOUR}
    with started(tmp_path, local()) as app, app.transaction():
        assert lifetimes(app) == {0}


@pytest.mark.parametrize(("new", "wanted"), [("", 0), ("ttl(2h)", 2 * HOUR), ("ttl(1min)", HOUR)])
def test_a_schema_that_has_not_recorded_the_ttl(tmp_path, new, wanted):
    with started(tmp_path, local("ttl(1h)")) as app, app.transaction() as transaction:
        drive(app.Shop.fill())
        record = json.loads(transaction.get(app.schema_tables[0], "schema").value)
        del record["schemas"][0]["rules"]
        for table in record["schemas"][0]["tables"].values():
            del table["ttl"]
        transaction.write(app.schema_tables[0], "schema", TableEntry(json.dumps(record)))
    with started(tmp_path, local(new)) as app, app.transaction():
        assert (lifetimes(app), bool(app.warnings)) == ({wanted}, wanted == HOUR)
