"""The history of a `versioned` row: its cost, retention and upgrade, and what it can restore."""

import json
import os
import signal
from functools import cache

import pytest
import trio

from somac.data.migration_check import compare
from somart.core.base import limits
from somart.core.bus.program_fingerprint import digests_of
from somart.core.context.call_context import BY_HAND, SYSTEM, call_scope
from somart.core.errors import SomaError
from somart.core.jobs.history_upkeep import upkeeps_of
from somart.core.operations.dashboard.support_api import Operator, respond
from somart.core.storage.rows import TableEntry
from somart.core.txn.slots.slot_history import Position, SlotHistory, version_key
from somart.core.txn.transaction import CURRENT
from somart.core.values.tuple_keys import encode_key
from somart.postgres.sharded.layout import shard_key
from tests.backends.stores.engine_hosts import BACKENDS, host_of
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.migrations.migration_steps import call, finish, opened, started, stored
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

DAY = 86_400_000
HANDLERS = """
    on put(key: Int, n: Int) { kept.set(key, n) }
    on fill(first: Int, rows: Int) { for key in range(first, first + rows) { kept.set(key, key) } }
    on remove(key: Int) { kept.delete(key) }
    on create() { kept.set(next_id(), 0) }
"""


def shop(properties="versioned", rest=""):
    slot = f"kept: Map<Int, Int> [persistent, {properties}]"
    return f"cell Shop {{\n memory {{ {slot} }}\n{HANDLERS}\n{rest}\n}}"


@cache
def scaled_shop(scale):
    scale = scale.replace("rows, brief, ", "").replace("rows", "kept")
    return compile_text(shop(rest=f"scale {{ replicas: 3, {scale}, tolerance: 1 }}"))


async def request_page(app, do, **content):
    body = json.dumps({"do": do, "slot": "Shop.kept", **content}).encode()
    _, response = await respond(app, Operator("olga", True, lambda *_: None), body)
    return response


def send(app, do, **content):
    return trio.run(lambda: request_page(app, do, **content))


def old_values(row):
    """Return the author and the old value of each change, except of an insertion by `put`."""
    changes = (x for x in row["history"] if (x["action"], x["via"]) != ("created", "put"))
    return [(change["by"], change["fields"][0][1]) for change in changes]


def undo(app, key):
    row = send(app, "show", key=key)
    change = row["history"][0]["id"]
    return send(app, "restore", key=key, version=row["version"], change=change, confirmed=True)


async def put_as_old_node(app, values):
    """Replace row 1 by each value as Soma 0.6 does, which appends to the slot's log."""
    history = upkeeps_of(app)[0].history

    def write():
        transaction, now = CURRENT.get(), app.engine.clock()
        for value in values:
            record = {"key": "1", "value": value - 1, "replaced_at": now}
            record |= {"by": f"user {value - 1}", "handler": "put"}
            transaction.write(history.log, app.engine.record_key(history.log), TableEntry(record))
        transaction.write(history.rows, "1", TableEntry(values[-1]))

    await app.run(app.Shop, False, write)


async def run_one_round(upkeep):
    with trio.CancelScope() as scope:
        remove_expired = upkeep.remove_expired

        async def remove_and_stop(_pause):
            await remove_expired()
            scope.cancel()

        upkeep.remove_expired = remove_and_stop
        await upkeep.run()


def by_old_node(values):
    return [(f"user {value}", str(value)) for value in reversed(values)]


@pytest.mark.parametrize("backend", ["sqlite", "raft-3", "postgres-shards", "eventual"])
def test_versions_of_old_nodes_keep_their_authors_in_a_rolling_upgrade(backend, request):
    async def check():
        async with host(scaled_shop(BACKENDS[backend][1])) as apps:
            await put_as_old_node(apps[0], range(1, 61))
            async with trio.open_nursery() as nodes:
                for app in apps:
                    nodes.start_soon(upkeeps_of(app)[0].adopt_log)
            await apps[0].invoke("Shop", "put", [1, 61])
            written_at = apps[0].engine.clock()
            while apps[0].engine.clock() <= written_at:  # the two formats are ordered by time
                await trio.lowlevel.checkpoint()
            await put_as_old_node(apps[0], [62])
            return old_values(await request_page(apps[0], "show", key="1"))

    host = host_of(backend, request)
    assert trio.run(check) == [*by_old_node([61]), (None, "60"), *by_old_node(range(60))]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_kill_during_the_upgrade_loses_no_version(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "VERSIONS_PER_LOG", 90)
    with opened(shop(), tmp_path) as app:
        trio.run(put_as_old_node, app, range(1, 91))
    adopt = SlotHistory.adopt

    def die_in_second_step(history, transaction, page):
        adopt(history, transaction, page)
        if page[0][1].value["value"]:
            os.kill(os.getpid(), signal.SIGKILL)

    if not (child := os.fork()):
        try:
            SlotHistory.adopt = die_in_second_step
            with opened(shop(), tmp_path) as app:
                send(app, "show", key="1")
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == signal.SIGKILL
    with opened(shop(), tmp_path) as app:
        assert 0 < len(stored(app, "kept#versions")) < 90
        row = send(app, "show", key="1")
        assert old_values(row) == by_old_node(range(90))
        assert row["history_complete_since"] == row["history"][-1]["at"]  # the log was full


@pytest.mark.parametrize("edits", [2_000, pytest.param(100_000, marks=pytest.mark.soak)])
def test_opening_a_row_reads_nothing_of_other_rows(edits, tmp_path):
    def rows_read():
        with call_scope("Shop", "page") as cause:
            assert old_values(send(app, "show", key="1")) == [(None, "5")]
        return cause.rows_read

    with opened(shop(), tmp_path) as app:
        call(app, "put", 1, 5)
        call(app, "put", 1, 6)
        alone = rows_read()
        for _ in range(1 + edits // 1_000):
            call(app, "fill", 2, 1_000)
        assert len(stored(app, "kept#changes")) == 2 + 1_000 + edits
        assert rows_read() == alone > 0


@pytest.mark.parametrize("key", ["7", "", "a b!", "__x", encode_key([7, "ink"]), "é" * 400])
def test_a_version_is_on_the_shard_of_its_row(key):
    assert shard_key(version_key(key, Position(1, 1, "node"))) == shard_key(key)


@pytest.mark.parametrize("backend", ["raft-1", "raft-3", "postgres"])
def test_versions_do_not_count_towards_the_limits_of_a_transaction(backend, request, monkeypatch):
    monkeypatch.setattr(limits, "STRONG_ROWS", 100)
    monkeypatch.setattr(limits, "STRONG_BYTES", 2_000)
    monkeypatch.setattr(limits, "POSTGRES_TRANSACTION_BYTES", 110 * limits.POSTGRES_ROW_OVERHEAD)

    async def check():
        async with host(scaled_shop(BACKENDS[backend][1])) as apps:
            for _ in range(2):
                await apps[0].invoke("Shop", "fill", [0, 90])
            return await request_page(apps[0], "show", key="89")

    host = host_of(backend, request)
    assert len(trio.run(check)["history"]) == 2


def test_a_retention_removes_stored_versions_and_the_page_says_so(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "SWEEP_SECONDS", 0)
    with opened(shop(), tmp_path) as app:
        for value in range(50):
            call(app, "put", 1, value)
        call(app, "put", 2, 0)
        call(app, "remove", 2)
    with opened(shop("versioned(90d)"), tmp_path) as app:
        now = app.engine.clock() + 89 * DAY
        app.engine.clock = lambda: now
        call(app, "put", 1, 50)
        assert not send(app, "show", key="1")["has_removed_history"]
        now += 2 * DAY
        for _ in ("before the removal", "after it"):
            row = send(app, "show", key="1")
            assert (old_values(row), row["has_removed_history"]) == ([(None, "49")], True)
            assert send(app, "list", deleted=True)["rows"] == []
            trio.run(run_one_round, upkeeps_of(app)[0])
        assert [version["key"] for version in stored(app, "kept#changes").values()] == ["1", "1"]


def test_a_retention_changes_in_a_rolling_deploy():
    scale = "scale { replicas: 3, consistency: strong }"
    forever, limited = (spec_of(shop(prop, scale)) for prop in ("versioned", "versioned(90d)"))
    assert digests_of(forever) == digests_of(limited)
    (finding,) = compare(forever, limited)
    assert (finding.weight, finding.caveat) == ("adds", "review")
    assert "older than 90d will be deleted" in finding.text
    assert not compare(limited, forever)


def test_a_number_is_no_retention(tmp_path):
    with opened(shop("versioned(5)"), tmp_path) as app:
        assert send(app, "show", key="1")["history_retention"] is None


def test_an_import_is_the_author_of_its_writes(tmp_path):
    with opened(shop(), tmp_path) as app:
        for value in (1, 2):
            with call_scope("Shop", BY_HAND, "import", SYSTEM), app.transaction():
                app.Shop.kept.local.set(1, value)
        assert old_values(send(app, "show", key="1")) == [("import", "1"), ("import", None)]


def test_deleted_rows_are_found_across_pages(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "VERSION_SCAN_KEYS", 4)
    with opened(shop(), tmp_path) as app:
        for _ in range(3):
            call(app, "fill", 100, 70)
        for key in range(105, 170):
            call(app, "remove", key)
        call(app, "put", 105, 0)
        first = send(app, "list", deleted=True)
        rows = first["rows"] + send(app, "list", deleted=True, cursor=first["cursor"])["rows"]
        assert [int(row["key"]) for row in rows] == list(range(106, 170))


def test_only_converted_versions_are_restored(tmp_path):
    for key, value in (1, 4), (1, 5), (2, 0), (2, 1):
        started(shop(), tmp_path, "put", key, value)
    with opened(shop(rest="migrate 1 { convert kept(n: Int) { 7 % n } }"), tmp_path) as app:
        assert "has yet to convert" in undo(app, "1")["error"]
        finish(app)
        undo(app, "1")
        assert "could not be converted" in undo(app, "2")["error"]
        assert stored(app, "kept") == {"1": 3, "2": 0}


def test_history_follows_a_key_that_depends_on_its_row(tmp_path):
    with opened(shop(), tmp_path) as app:
        call(app, "put", 1, 0)
        trio.run(put_as_old_node, app, [1, 2])
    rekey = "migrate 1 { convert keys kept(key: Int, n: Int) { 10 * n } }"
    with opened(shop(rest=rekey), tmp_path) as app:
        finish(app)
        assert old_values(send(app, "show", key="20")) == by_old_node([0, 1])
        assert send(app, "show", key="1")["history"] == []


def test_a_restore_keeps_the_current_password(tmp_path):
    source = """cell type User { name: String, password: String }
    cell Shop {
        memory { kept: Map<Int, User> [persistent, versioned] }
        on put(name: String) { kept.set(1, { name, password: name }) }
    }"""
    with opened(source, tmp_path) as app:
        call(app, "put", "old")
        call(app, "put", "new")
        undo(app, "1")
        assert stored(app, "kept") == {"1": {"name": "old", "password": "new"}}
        problems = send(app, "add", key="2", fields={"name": "x"})["fields"]
        assert "only the program can set this" in problems["password"]


def hook(url, secret):
    return f'{{ url: "{url}", secret: "{secret}" }}'


A1, A3, B2, B3 = hook("a", "s1"), hook("a", "s3"), hook("b", "s2"), hook("b", "s3")
KEPT, RETURNED = "keep their current values", "come back too"


@pytest.mark.parametrize(
    ("kind", "older", "current", "restored", "warning"),
    [
        ("Hook", A1, B3, A3, f"part.secret {KEPT}"),
        ("Hook", A3, B3, A3, ""),
        ("Hook?", A1, "()", A1, f"part {RETURNED}"),
        ("Hook?", "()", A1, "()", ""),
        ("List<Hook>", f"[{A1}]", "[]", f"[{A1}]", f"part.0 {RETURNED}"),
        ("List<Hook>", f"[{A1}]", f"[{B3}]", f"[{A3}]", f"part.0.secret {KEPT}"),
        ("List<Hook>", f"[{A1}, {B2}]", f"[{B3}]", f"[{A1}, {B3}]", f"part.0 {RETURNED}"),
        ("List<Hook>", f"[{A1}, {B2}]", f"[{B2}, {A3}]", f"[{A3}, {B2}]", f"0.secret {KEPT}"),
        ("List<Hook?>", f"[(), {A1}]", f"[{A3}]", f"[(), {A3}]", f"part.1.secret {KEPT}"),
        ("Map<String, Hook>", f"{{ p: {A1} }}", f"{{ p: {B3}, q: {B2} }}", f"{{ p: {A3} }}", KEPT),
        ("Target", f"Web({A1})", f"Web({B3})", f"Web({A3})", f"part.0.secret {KEPT}"),
        ("Target", f"Web({A1})", "Nowhere", f"Web({A1})", f"part {RETURNED}"),
        ("Login", '{ n: 1, token: "s1" }', "{ n: 2 }", "{ n: 1 }", f"part.token {KEPT}"),
        ("Codes", '{ tokens: ["s1", "s2"] }', "{ tokens: [] }", "{ tokens: [] }", KEPT),
    ],
)
def test_a_restore_leaves_only_masked_leaves(tmp_path, kind, older, current, restored, warning):
    source = f"""cell type Hook {{ url: String, secret: String }}
    cell type Target {{ variants {{ Nowhere, Web(Hook) }} }}
    cell type Login {{ n: Int, token: String? }}
    cell type Codes {{ tokens: List<String> }}
    cell type Org {{ name: String, part: {kind} }}
    cell Shop {{
        memory {{ kept: Map<Int, Org> [persistent, versioned] }}
        on change() {{
            kept.set(1, {{ name: "old", part: {older} }})
            kept.set(1, {{ name: "new", part: {current} }})
            kept.set(2, {{ name: "old", part: {restored} }})
        }}
    }}"""
    with opened(source, tmp_path) as app:
        call(app, "change")
        row = send(app, "show", key="1")
        change = row["history"][0]["id"]
        preview = send(app, "restore", key="1", version=row["version"], change=change)
        assert preview["warning"].endswith(warning) if warning else not preview["warning"]
        assert not any(secret in json.dumps(preview) for secret in ("s1", "s2", "s3"))
        undo(app, "1")
        rows = stored(app, "kept")
        assert rows["1"] == rows["2"]


def test_an_added_key_is_never_drawn_again(tmp_path):
    with opened(shop(), tmp_path) as app:
        send(app, "add", key="1", fields={"_value": "7"})
        call(app, "create")
        assert stored(app, "kept") == {"1": 7, "2": 0}


@pytest.mark.parametrize("remaining", ["", "memory { other: Map<Int, Int> [persistent] }"])
def test_edit_records_follow_a_slot_to_another_cell(remaining, tmp_path):
    with opened(shop("public"), tmp_path) as app:
        send(app, "add", key="1", fields={"_value": "7"})
    moved = "cell Store { memory { kept: Map<Int, Int> [persistent, was Shop.kept] } }"
    with opened(f"cell Shop {{ {remaining} }}\n{moved}", tmp_path) as app:
        assert old_values(send(app, "show", slot="Store.kept", key="1")) == [("olga", None)]


PAYMENT = """state payment [rows(kept)] { initial: open  open -> paid }
    on pay(key: Int) { transition(key, "paid") }
    on state_of(key: Int) { get_status(key) }"""


def test_a_restored_row_gets_its_state_back(tmp_path):
    with opened(shop(rest=PAYMENT), tmp_path) as app:
        for handler, *args in (("put", 1, 5), ("pay", 1), ("remove", 1)):
            call(app, handler, *args)
        assert call(app, "state_of", 1) == "open"
    with opened(shop(rest=PAYMENT), tmp_path) as app:
        undo(app, "1")
        assert (stored(app, "kept"), call(app, "state_of", 1)) == ({"1": 5}, "paid")


def test_a_restored_row_keeps_the_state_that_an_earlier_release_has_left(tmp_path):
    with opened(shop(rest=PAYMENT.replace("[rows(kept)]", "")), tmp_path) as app:
        for handler, *args in (("put", 1, 5), ("pay", 1), ("remove", 1)):
            call(app, handler, *args)
    with opened(shop(rest=PAYMENT), tmp_path) as app:
        assert call(app, "state_of", 1) == "paid"
        undo(app, "1")
        assert (stored(app, "kept"), call(app, "state_of", 1)) == ({"1": 5}, "paid")


FAMILY = """
cell type Team { code: String, owner: String? }
cell type Task { team: String }
cell type Seat { team: Int }
cell type Pin { task: Int? }
cell Shop {
    memory {
        kept: Map<Int, Team> [persistent, versioned, unique(code)]
        tasks: Map<Int, Task> [persistent, versioned, references(team -> kept.code, cascade)]
        seats: Map<(Int, String), Seat> [persistent, versioned, references(team -> kept, cascade)]
        pins: Map<Int, Pin> [persistent, versioned, references(task -> tasks, set_null)]
    }
    rule "the owner has a seat" for (id, t) in kept { t.owner == () || seats.has((id, t.owner)) }
    state work [rows(tasks)] { initial: open  open -> done }
    on found(id: Int, code: String) {
        kept.set(id, { code, owner: "ann" })
        seats.set((id, "ann"), { team: id })
    }
    on add(id: Int, team: String) { tasks.set(id, { team }) }
    on pin(id: Int, task: Int) { pins.set(id, { task }) }
    on finish(id: Int) { transition(id, "done") }
    on state_of(id: Int) { get_status(id) }
    on remove(id: Int) { kept.delete(id) }
}"""


def delete_family(app):
    """Delete team 1 with its tasks 1 to 4, of which the first is done and pinned twice."""
    for team, code in ((1, "a"), (2, "b")):
        call(app, "found", team, code)
    for task in range(1, 6):
        call(app, "add", task, "a" if task < 5 else "b")
    for handler, *args in (("finish", 1), ("pin", 1, 1), ("pin", 2, 1), ("remove", 1)):
        call(app, handler, *args)


def test_a_cascade_is_undone_except_where_rows_have_changed_since(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "VERSION_SCAN_KEYS", 2)
    with opened(FAMILY, tmp_path) as app:
        delete_family(app)
        call(app, "add", 2, "b")
        call(app, "pin", 2, 5)
        undo(app, "1")
        assert [task["team"] for task in stored(app, "tasks").values()] == [*"abaab"]
        assert [pin["task"] for pin in stored(app, "pins").values()] == [1, 5]
        assert (len(stored(app, "seats")), call(app, "state_of", 1)) == (2, "done")


def test_too_large_a_cascade_is_not_undone_in_part(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "ROWS_RESTORED", 3)
    with opened(FAMILY, tmp_path) as app:
        delete_family(app)
        with pytest.raises(SomaError, match="too many rows were deleted with this one"):
            undo(app, "1")
        assert ([*stored(app, "kept")], [*stored(app, "tasks")]) == (["2"], ["5"])
