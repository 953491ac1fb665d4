"""Conversions of Lists, keys, states, previous values and jobs, and of slots that are dropped."""

import pytest
import trio

from somac.data.migration_check import compare
from somart import SomaError
from somart.core.executor.job_binding import arguments_for
from somart.core.schema.start import check_schema_blocking
from somart.core.txn.outbox.job_outbox import decode_job
from somart.core.txn.slots.slot_history import has_old_value
from tests.backends.stores.engine_hosts import of_three
from tests.runtime.migrations.feature_shop import CENTS, TIMES, shop
from tests.runtime.migrations.migration_hosts import host_of, rows_of, serving
from tests.runtime.migrations.migration_programs import errors_of, one_quick, spec_of
from tests.runtime.migrations.migration_steps import call, finish, opened, started, step, stored

OLD = """
cell type Note { cents: Int }
cell Shop {
    SCALE
    memory {
        stock: Map<String, Int> [persistent, versioned]
        notes: List<Note> [persistent]
    }
    state review { initial: open  open -> flagged  open -> spam }
    on fill(count: Int) {
        for n in range(0, count) {
            stock.set("{n}", 7)
            stock.set("{n}", n)
            notes.append({ cents: n })
            transition("{n}", if n % 2 == 0 { "flagged" } else { "spam" })
            later _bill({ cents: n }) [in 1h, unique "bill {n}"]
        }
    }
    on _bill(note: Note) { note }
}"""
NEW = """
cell type OldNote { cents: Int }
cell type Note { total: String }
cell Shop {
    SCALE
    memory {
        stock: Map<(Int, String), Int> [persistent, versioned]
        notes: List<Note> [persistent]
    }
    state review { initial: open  open -> hidden }
    migrate 1 {
        convert stock(n: Int) { n * 10 }
        convert keys stock(key: String, n: Int) { (n, key) }
        convert notes(old: OldNote) { { total: "{old.cents}" } }
        convert state review { flagged -> hidden  spam -> hidden }
        convert jobs _bill(note: OldNote) { { note: { total: "{note.cents}" }, urgent: true } }
    }
    on show() {
        [stock.keys, stock.values, notes.list, stock.keys |> map(k => get_status(k[1]))]
    }
    on plan() { later _bill(false, { total: "" }) [in 1h, unique "bill"] }
    on stop() {
        cancel _bill(true, { total: "1" })
        [job_status("bill 0").state, job_status("bill 1").state]
    }
    on _bill(urgent: Bool, note: Note) { note }
}"""
SCALE = "scale { replicas: 3, shard: stock, consistency: strong, tolerance: 1 }"


def shown(count):
    rows = [([10 * n, str(n)], 10 * n, {"total": str(n)}, "hidden") for n in range(count)]
    return [list(column) for column in zip(*rows, strict=True)]


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["single", "raft", *one_quick("shards", "postgres")])
def test_everything_is_converted_before_the_program_serves(backend, request, capsys):
    old, new = (one.replace("SCALE", SCALE if backend != "single" else "") for one in (OLD, NEW))
    host, count = host_of(backend, request), 40
    first = host
    if backend == "raft":  # these hosts cannot restart a cluster, so two nodes join the new version
        first = of_three(request.getfixturevalue("tmp_path"), 1)

    async def scenario():
        with trio.fail_after(20):
            async with serving(first, old) as calls:
                await calls("fill", count)
            async with serving(host, new) as calls:
                app = calls.apps[0]
                assert await calls("show") == shown(count)
                jobs = map(decode_job, await rows_of(app, app.outboxes[app.Shop]))
                found = [arguments_for(app, job, app.Shop.soma_handlers["_bill"]) for job in jobs]
                found.sort(key=lambda args: int(args[1]["total"]))
                assert found == [[True, note] for note in shown(count)[2]]
                versions = await rows_of(app, app.migrations.cells[0].slots["stock"].history.table)
                assert [one["value"] for one in versions] == [None, 70] * count
                assert await calls("stop") == ["waiting", "cancelled"]

    assert {one.weight for one in compare(spec_of(old), spec_of(new))} == {"stop", "adds"}
    trio.run(scenario)
    assert "warning" not in capsys.readouterr().out


@pytest.mark.slow
def test_a_rewrite_resumes_after_any_step(tmp_path):
    old, new = (one.replace("SCALE", "") for one in (OLD, NEW))
    assert errors_of(new) == []
    started(old, tmp_path, "fill", 3)

    def crash(line):
        if "converting" in line:
            raise InterruptedError

    with opened(new, tmp_path) as app, pytest.raises(InterruptedError):
        check_schema_blocking(app, crash)
    remains = True
    while remains:
        with opened(new, tmp_path) as app:
            with pytest.raises(SomaError, match="migration 1 of Shop has not finished"):
                call(app, "show")
            remains = step(app, size=2)
    assert started(new, tmp_path, "show") == shown(3)


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        (
            "(n, key)",
            '(0, "")',
            "row .1. of slot 'stock': row .0. of slot 'stock' gets the same key",
        ),
        ('"{old.cents}"', '"{1 % old.cents}"', "cannot convert record .* of slot 'notes'"),
        (", urgent: true", "", "cannot convert job .* requires `urgent`"),
        ("spam -> hidden", "", r"state 'spam' was removed \(1 row\).*convert state review"),
    ],
)
def test_a_rewrite_that_fails_leaves_the_previous_version_usable(tmp_path, before, after, said):
    old, new = (one.replace("SCALE", "") for one in (OLD, NEW))
    started(old, tmp_path, "fill", 3)
    with opened(new.replace(before, after), tmp_path) as app, pytest.raises(SomaError, match=said):
        check_schema_blocking(app, print)
    started(old, tmp_path, "fill", 0)
    with opened(new, tmp_path) as app:
        check_schema_blocking(app, print)
        assert call(app, "show") == shown(3)


def test_a_new_key_may_be_the_old_key_of_another_row(tmp_path):
    slot = "rows: Map<Int, Int> [persistent]"
    for key in range(3):
        started(shop(slot), tmp_path, "put", key, key)
    steps = "migrate 1 { convert rows(n: Int, key: Int) { n + key } }"
    steps += "migrate 2 { convert keys rows(key: Int) { key + 1 } }"
    with opened(shop(slot, steps), tmp_path) as app:
        check_schema_blocking(app, print)
        assert stored(app, "rows") == {"1": 0, "2": 2, "3": 4}


def test_previous_values_are_converted_once_beside_writes(tmp_path):
    slot = CENTS.replace("persistent", "persistent, versioned")
    for amount in (1, 2):
        started(shop(slot), tmp_path, "put", "a", amount)
    with opened(shop(slot, TIMES), tmp_path) as app:
        while step(app):
            call(app, "put", "a", 300)
        versions = filter(has_old_value, stored(app, "rows#changes").values())
        assert {version["value"] for version in versions} == {100, 200, 300}


@pytest.mark.parametrize("runs_the_first", [False, True])
def test_a_later_migration_drops_what_an_earlier_one_converted(tmp_path, runs_the_first):
    started(shop(CENTS), tmp_path, "put", "a", 5)
    if runs_the_first:
        started(shop(CENTS, TIMES), tmp_path, "put", "b", 1)
    last = shop(CENTS, "STEPS").replace("rows", "prices")
    last = last.replace(
        "STEPS", TIMES + "migrate 2 { convert rows(n: Int) into prices { n } drop rows }"
    )
    assert errors_of(last) == []
    assert started(last, tmp_path, "one", "a") == 500
    with opened(last, tmp_path) as app:
        finish(app)
        assert stored(app, "rows") == {}
    assert started(last, tmp_path, "one", "a") == 500


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        ("migrate 1", "migrate 1 [hold]", "runs before the node serves"),
        ("spam -> hidden", "spam -> gone", "has no state 'gone'"),
        ("spam -> hidden", "open -> hidden", "initial state"),
        ("spam -> hidden", "flagged -> open", "converted twice"),
        ("convert state review", "convert state other", "no state machine 'other'"),
        ("jobs _bill", "jobs _other", "no handler '_other'"),
        ("convert stock(", "revert stock(", "does not convert the rows"),
        ("(n, key)", "(now_ms(), key)", "must give the same row"),
    ],
)
def test_a_wrong_step_does_not_compile(before, after, said):
    assert said in errors_of(NEW.replace("SCALE", "").replace(before, after))[0].message
