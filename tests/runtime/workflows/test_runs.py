"""What the runtime does for a run: its owner, outcomes, waits, identity and width."""

import shutil
import tracemalloc
from contextlib import suppress
from pathlib import Path

import pytest

from somac.cli import run_command
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.schema.model import digest_of, schema_of
from somart.core.workflows.registry import Workflows
from somart.testing import TestApp
from tests.runtime.migrations.migration_programs import spec_of

pytestmark = pytest.mark.slow

PATTERNS = sorted(Path(__file__).with_name("runs").glob("*.cell"))
CELL = """cell type Seat {{ room: Int }}
cell Shop {{
    memory {{
        rooms: Map<Int, Int> [persistent]
        seats: Map<Int, Seat> [persistent, references(room -> rooms, cascade)]
        holds: Map<Int, Bool> [persistent, ttl(10s)]
        recent: Map<Int, Int> [persistent, capacity(1), evict(lru)]
        notes: List<String> [persistent]
    }}
    state ticket {{ initial: open  open -> closed }}
    workflow flow(id: Int) {head} {{ {body} }}
    on key() -> String [outside] {{ call_key() }}
    on note(text: String) {{ notes.append(text) }}
    on report() {{ [get_status(1, "flow"), ...notes.values] }}
    {more}
}}"""


def shop(body, more="", head="", data=None):
    return TestApp(spec_of(CELL.format(body=body, more=more, head=head)), data)


def report(app, seconds=1):
    app.clock.move(seconds=seconds)
    return app.Shop.report()


def outcome(body, more="", seconds=1):
    with shop(body, more) as app:
        app.Shop.flow(1)
        return report(app, seconds)


def leftovers(app):
    running = app.portal.value
    tables = [flow.table.handle for flow in running.workflows.by_name.values()]
    return [key for x in (*tables, *running.outboxes.values()) for key in running.hints().keys(x)]


@pytest.mark.parametrize("path", PATTERNS, ids=lambda path: path.stem)
def test_a_pattern_needs_no_workaround(path, monkeypatch):
    # Their handlers stand for whatever else ends the row of a run: its own code, a `ttl`, or 0.8.0.
    monkeypatch.setattr("somart.core.workflows.workflow.Workflow.check_deletion", lambda *_: None)
    assert run_command(["test", str(path)]) == 0


ROOMS = """on book() { rooms.set(1, 1)  seats.set(1, { room: 1 })  flow(1) }
    on free() { seats.delete(1) }
    on close() { rooms.delete(1) }
    on call_off() { cancel flow(1)  seats.delete(1) }"""


@pytest.mark.parametrize("deletion", ["free", "close"])
def test_the_row_of_a_run_is_deleted_only_after_a_cancellation(deletion):
    body = 'undo { note("undone") }  step a: sleep 1d  note("charged")'
    with shop(body, ROOMS, "[rows(seats)]") as app:
        app.Shop.book()
        with pytest.raises(SomaError, match="unfinished run of 'flow'"):
            getattr(app.Shop, deletion)()
        app.Shop.call_off()
        assert report(app, 2 * 86_400) == ["new", "undone"]


@pytest.mark.parametrize(
    "body",
    [
        "free()  step a: sleep 1s",
        "step a: free()  step b: sleep 1s",
        "step a: sleep 1s  close()  step b: sleep 1s",
    ],
)
def test_a_run_may_delete_its_own_row(body):
    with shop(f'{body}  note("ended")', ROOMS, "[rows(seats)]") as app:
        app.Shop.book()
        assert report(app, 60) == ["new", "ended"]


@pytest.mark.parametrize(
    ("condition", "change"),
    [
        ("rooms.len > 1", "rooms.set(2, 0)"),
        ("sum(rooms.values) > 0", "rooms.set(1, 5)"),
        ("len(seats.values |> filter(seat => seat.room == 1)) > 1", "seats.set(2, { room: 1 })"),
        ("any(range(2, 200), room => rooms.has(room))", "rooms.set(150, 0)"),
        ("seats.has(rooms[id] ?? 0)", "rooms.set(1, 1)"),
        ("!seats.has(id)", "rooms.delete(1)"),
        ("!recent.has(id)", "recent.set(2, 0)"),
        ("!holds.has(id)", "holds.set(1, true)"),
        ("holds.len == 0", ""),
        ("len(notes.values) > 0", 'note("")'),
        ('get_status(7, "ticket") == "closed"', 'transition(7, "closed")'),
        ("rooms.has(2)", "rooms.set(sum(map([2], rooms => rooms)), 0)"),
    ],
)
def test_any_change_of_what_a_condition_has_read_wakes_its_run(condition, change):
    rows = "rooms.set(1, 0)  seats.set(1, { room: 1 })  holds.set(1, true)  recent.set(1, 0)"
    with shop(f"{rows}\nstep a: until {condition}", f"on change() {{ {change} }}") as app:
        app.Shop.flow(1)
        assert report(app, 5)[0] == "a"
        app.Shop.change()
        assert report(app, 11)[0] == "done"  # before any poll
        assert leftovers(app) == []


def test_a_wait_that_times_out_leaves_the_watches_of_other_runs():
    body = "step a: until rooms.has(9) [timeout (2 - id) * 1h + 1s]"
    with shop(body, "on change() { rooms.set(9, 0) }") as app:
        app.Shop.flow(1)
        app.Shop.flow(2)
        assert report(app, 5) == ["a"]
        app.Shop.change()
        assert (report(app), leftovers(app)) == (["done"], [])


def test_the_policy_of_an_adopted_state_causes_no_polling():
    source = """cell Shop {
        memory { rooms: Map<Int, String> [persistent]  go: Map<Int, Int> [persistent, public] }
        policy "own" for room in rooms { room == caller.user }
        workflow flow(id: Int) [bypass_policies, rows(rooms), adopts] { step a: until go.has(id) }
        on announce() { publish("rooms", rooms[1]) }
    }"""
    with TestApp(spec_of(source), None) as app:
        app.Shop.flow(1)
        running = app.portal.value
        assert running.hints().count(*running.outboxes.values()) == 0


def test_a_start_evaluates_the_waits_again(tmp_path, monkeypatch):
    program = "step a: until rooms.has(9)", "on change() { rooms.set(9, 0) }"
    with shop(*program, data=tmp_path) as app:
        app.Shop.flow(1)
        assert report(app) == ["a"]
        monkeypatch.setattr(Workflows, "is_awaited", lambda *_: False)  # as in another version
        app.Shop.change()
        assert report(app) == ["a"]
    with shop(*program, data=tmp_path) as app:
        assert report(app) == ["done"]


def test_another_condition_is_another_version():
    def version(room):
        more = f"on is_ready() {{ rooms.has({room}) }}"
        source = CELL.format(body="step a: until is_ready()", more=more, head="")
        return digest_of(schema_of(spec_of(source)))

    assert version(1) != version(2)


@pytest.mark.parametrize("step", ["reserve()", "all reserve() for n in [1, 2]"])
@pytest.mark.parametrize(
    "refusal",
    [
        'response(409, "sold out")',
        'fail(409, "sold out")',
        'let tried = try { fail(409, "sold out") }  tried?',
        "seats.set(1, { room: 9 })",
    ],
)
def test_a_refused_step_fails_at_once_and_is_rolled_back(step, refusal, caplog):
    body = f'step a: {step} else error {{ note("{{error.status}} {{error.tries}}")  abort }}'
    assert outcome(body, f'on reserve() {{ note("kept")  {refusal} }}') == ["failed", "409 1"]
    assert len([x for x in caplog.messages if "run 1 has failed at step 'a' of 'flow'" in x]) == 1


def test_a_step_with_tries_repeats_a_rejected_call():
    body = 'step a: reserve() [tries 3] else error { note("{error.tries}") }'
    assert outcome(body, 'on reserve() { fail(409, "no") }', 60) == ["done", "3"]


@pytest.mark.parametrize("rejection", ['require id < 0 else 409 "no"', "seats.set(1, { room: 9 })"])
@pytest.mark.parametrize(
    ("first", "change", "seen"),
    [
        ("[0]", "x = push(x, 1)", "[0, 1]"),
        ("0", "for n in [1, 2] { x += n }", "3"),
        ("{ n: 0 }", "x = { ...x, n: 1 }", '{"n": 1}'),
        ("0", "if id > 0 { let x = 1  x += 1 }", "0"),
        ("()", "x = decimal(1.5)", '"1.5"'),
    ],
)
def test_a_rejection_rolls_back_writes_but_not_variables(first, change, seen, rejection):
    body = f"""let x = {first}
        undo {{ note(to_json(x)) }}
        step a: key()
        {change}
        note("kept")
        {rejection}"""
    state, note = outcome(body)
    assert (state, note.replace(" ", "")) == ("failed", seen.replace(" ", ""))


@pytest.mark.parametrize(
    ("above", "below", "expected"),
    [
        ("", "seats.set(1, { room: 9 })", ["failed", "written", "second", "first"]),
        ("let _ = try { flow(id) }  seats.set(1, { room: 9 })", "", ["failed", "first"]),
        ("seats.set(1, { room: 9 })", "", ["failed", "first"]),
        ("seats.set(1, { room: 9 })", "rooms.set(9, 0)", ["done", "written"]),
    ],
)
def test_a_violation_rolls_back_only_the_code_that_is_to_blame(above, below, expected):
    body = f"""undo {{ note("first") }}
        step a: key()
        note("written")  {above}
        undo {{ note("second") }}
        {below}"""
    assert outcome(body) == expected


def test_a_violation_in_an_undo_parks_the_run_instead_of_skipping_that_block():
    body = 'step a: key()  note("written")  undo { seats.set(1, { room: 9 }) }  abort'
    assert outcome(body) == ["a"]


def test_keys_survive_a_restore_and_differ_between_rounds_parts_and_runs(tmp_path):
    body = """step a: until rooms.has(1)
        child(id)
        for n in [1, 2] {
            step b: let keys = all key() for part in [1, 2]
            for x in keys { note(x) }
        }"""
    more = """workflow child(id: Int) { step c: let x = key()  note(x) }
        on change() { rooms.set(1, 0) }
        on again() { forget(1, "flow")  forget(1, "child")  flow(1) }"""
    with shop(body, more, data=tmp_path / "data") as app:
        app.Shop.flow(1)
    shutil.copytree(tmp_path / "data", tmp_path / "backup")
    keys = []
    for folder in ("data", "backup"):
        with shop(body, more, data=tmp_path / folder) as app:
            app.Shop.change()
            keys.append({*report(app)[1:]})
            app.Shop.again()
            assert len({*report(app)[1:]}) == 10
    assert keys[0] == keys[1]


def test_keys_survive_a_restore_after_which_a_wait_times_out(tmp_path):
    body = """step a: until rooms.has(1) [timeout 1h]
        child(1)
        later begin(2)
        later sign()
        later sign()"""
    more = """workflow child(id: Int) { step c: sign() }
        on begin(id: Int) { child(id) }
        on sign() { note(call_key()) }
        on change() { rooms.set(1, 0) }"""
    with shop(body, more, data=tmp_path / "data") as app:
        app.Shop.flow(1)
    shutil.copytree(tmp_path / "data", tmp_path / "backup")
    with shop(body, more, data=tmp_path / "data") as app:
        app.Shop.change()
        keys = {*report(app)[1:]}
    with shop(body, more, data=tmp_path / "backup") as app:
        assert {*report(app, 7200)[1:]} == keys
    assert len(keys) == 4


def test_keys_survive_a_restore_through_any_chain_of_jobs(tmp_path):
    body = "step a: until rooms.has(1)  later relay(1)  step b: relay(2)"
    more = """workflow child(id: Int) { later sign()  step c: sign() }
        on relay(id: Int) { later child(id)  later batches() }
        on batches() { each 1 n in [1, 2] { later note("batch") } }
        on sign() { note(call_key()) }
        on change() { rooms.set(1, 0) }"""
    with shop(body, more, data=tmp_path / "data") as app:
        app.Shop.flow(1)
    shutil.copytree(tmp_path / "data", tmp_path / "backup")
    notes = []
    for folder in ("data", "backup"):
        with shop(body, more, data=tmp_path / folder) as app:
            app.Shop.change()
            notes.append(sorted(report(app)[1:]))
    assert (notes[0], len({*notes[0]}), notes[0].count("batch")) == (notes[1], 5, 4)


def test_a_part_keeps_the_key_of_its_item_in_a_restored_list(tmp_path):
    body = """step a: until rooms.has(9)
        step b: let keys = all key() for room in [...rooms.keys, 9]
        for x in keys { note(x) }"""
    more = "on add(numbers: List<Int>) { for room in numbers { rooms.set(room, 0) } }"
    with shop(body, more, data=tmp_path / "data") as app:
        app.Shop.flow(1)
    shutil.copytree(tmp_path / "data", tmp_path / "backup")
    keys = {}
    for folder, rooms in {"data": [1, 9], "backup": [9]}.items():
        with shop(body, more, data=tmp_path / folder) as app:
            app.Shop.add(rooms)
            keys[folder] = report(app)[1:]
    assert (len({*keys["data"]}), keys["data"][1:]) == (3, keys["backup"])


OWNED = """cell type Claims {{ tenant: String }}
cell Shop [user] {{
    memory {{ notes: Map<String, String> [persistent]  seen: List<String> [persistent, public] }}
    {policy}
    workflow flow(id: Int) [public] {{
        step a: sleep 1h
        for name in notes.keys {{ seen.append(name) }}
    }}
    on add(name: String) [POST "/notes", bypass_policies] {{ notes.set(name, "A") }}
    on begin(id: Int) [POST "/runs"] {{ flow(id) }}
    on stop(id: Int) [POST "/stop"] {{ cancel flow(id) }}
    on report() [GET "/"] {{ seen.values }}
}}"""
BY_USER = 'policy "own" for (name, tenant) in notes { name == caller.user }'
BY_TENANT = BY_USER.replace(" }", " && tenant == caller.claims.tenant }")


@pytest.mark.parametrize("first", ["", BY_USER], ids=["no policy", "no tenants"])
def test_a_run_stays_its_users_when_policies_are_added(tmp_path, first):
    text = OWNED.format(policy=first)
    text = text if first else text.replace(", bypass_policies", "").replace("[public]", "")
    with TestApp(spec_of(text), tmp_path) as app:
        for name in ("ann", "eve"):
            app.Shop.add(name)
        for run in (1, 2):
            app.as_user("ann", claims={"tenant": "A"}).Shop.begin(run)
    with TestApp(spec_of(OWNED.format(policy=BY_TENANT)), tmp_path) as app:
        with pytest.raises(SomaError, match="forbidden"):
            app.as_user("ann", claims={"tenant": "B"}).Shop.stop(1)
        app.as_user("ann", claims={"tenant": "A"}).Shop.stop(1)
        assert report(app, 7200) == ["ann"]


def test_an_adopted_run_is_not_aborted_while_its_old_node_may_continue_it(tmp_path):
    old = """cell Shop { memory { rooms: Map<Int, Int> [persistent] }
        state flow { initial: new  new -> a }  on begin() { transition(1, "a") } }"""
    with TestApp(spec_of(old), tmp_path) as app:
        app.Shop.begin()
    with shop(
        "step a: until rooms.has(1)", "on stop() { cancel flow(1) }", "[adopts]", tmp_path
    ) as app:
        assert report(app) == ["a"]
        app.portal.value.deploy.status = {"versions": {"old": ["n1"], "new": ["n2"]}}
        with pytest.raises(SomaError, match="an old node may continue"):
            app.Shop.stop()
        app.portal.value.deploy.status = {}
        app.Shop.stop()
        assert report(app) == ["failed"]


def test_the_log_gets_no_secret_of_a_run(caplog):
    with shop('step a: key()  fail(500, "card {id + 41}")', head="[encrypted]") as app:
        app.Shop.flow(1)
        with pytest.raises(SomaError, match="has failed permanently") as parked:
            report(app, 3 * 3600)
    assert "card 42" not in f"{caplog.text} {parked.value}"


def test_keep_and_forget_touch_only_their_own_run():
    more = """on again() { forget(1, "flow")  flow(1) }
        on close() { transition(1, "closed") }
        on ticket_state() { get_status(1, "ticket") }"""
    with shop('step a: sleep 1s  fail(409, "no")', more, "[keep(30s)]") as app:
        app.Shop.close()
        app.Shop.flow(1)
        with pytest.raises(SomaError, match="has not ended"):
            app.Shop.again()
        assert report(app, 29) == ["failed"]
        app.Shop.again()
        assert report(app, 10) == ["failed"]
        assert (report(app, 30), app.Shop.ticket_state(), leftovers(app)) == (["new"], "closed", [])


@pytest.fixture
def narrow(monkeypatch):
    for name, value in {"PARTS_AS_JOBS": 6, "PARTS_PER_PAGE": 4, "OUTCOME_PAGE_BYTES": 60}.items():
        monkeypatch.setattr(limits, name, value)


@pytest.mark.usefixtures("narrow")
def test_only_a_window_of_parts_are_jobs_and_the_earliest_come_first():
    body = """step a: let xs = all twice(n) for n in range(0, 30) [in (30 - n) * 1s]
        note(to_string(xs == map(range(0, 30), n => 2 * n)))"""
    with shop(body, 'on twice(n: Int) -> Int { note("{n}")  2 * n }') as app:
        app.Shop.flow(1)
        running = app.portal.value
        for second in range(1, 30):
            assert report(app)[-1] == str(30 - second)
            assert running.hints().count(*running.outboxes.values()) <= 6
        assert (report(app)[-1], leftovers(app)) == ("true", [])


@pytest.mark.usefixtures("narrow")
def test_pages_keep_each_value_and_give_equal_items_their_own_keys():
    body = """let items = flatten(map(range(0, 5), n => ["a\\nb", 1.50d, [n], { n }, (), 0.5]))
        step a: let xs = all echo(item) for item in items
        note(to_string(map(xs, x => [x.item, type_of(x.item)]) == map(items, x => [x, type_of(x)])))
        note(to_string(len(distinct(map(xs, x => x.key)))))"""
    with shop(body, "on echo(item: Any) [outside] { { item, key: call_key() } }") as app:
        app.Shop.flow(1)
        assert (report(app)[1:], leftovers(app)) == (["true", "30"], [])


@pytest.mark.usefixtures("narrow")
def test_a_fan_out_that_is_rejected_half_way_leaves_no_pages():
    body = """step a: sleep 1s
        step b: all note(checked(n)) for n in range(0, 30)"""
    with shop(body, 'on checked(n: Int) { require n < 20 else 409 "no"  "{n}" }') as app:
        app.Shop.flow(1)
        assert report(app, 2) == ["failed"]
        assert len(leftovers(app)) == 1  # the record, with the reason


def test_a_waiting_part_takes_little_more_memory_than_its_item():
    def peak(count):
        tracemalloc.start()
        try:
            app.Shop.flow(count)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    body = "step a: all twice(n) for n in range(0, id) [in 1h]"
    with shop(body, "on twice(n: Int) -> Int { 2 * n }") as app:
        app.Shop.flow(1)
        assert (peak(9_000) - peak(3_000)) / 6_000 < 200


@pytest.mark.usefixtures("narrow")
def test_a_cancelled_fan_out_reports_each_item():
    body = """step a: all twice(n) for n in range(1, 30) [in n * 1s] else error {
        for part in error.parts { note("{part.item} {part.value ?? part.error.status ?? "-"}") }
    }"""
    more = 'on twice(n: Int) { require n != 2 else 404 ""  2 * n }  on stop() { cancel flow(1) }'
    with shop(body, more) as app:
        app.Shop.flow(1)
        assert report(app, 3) == ["a"]
        app.Shop.stop()
        assert report(app) == ["failed", "1 2", "2 404", "3 6", *(f"{n} -" for n in range(4, 30))]


@pytest.mark.parametrize("call", ["key()", 'note("a")', "all key() for n in [1]"])
@pytest.mark.parametrize("seconds", [3, 86_400], ids=["in backoff", "parked"])
def test_a_run_whose_code_fails_is_cancelled_at_once(call, seconds):
    body = f'undo {{ notes.append("undo") }}  step a: {call}  print(idiv(1, rooms.len))'
    with shop(body, "on stop() { cancel flow(1) }") as app:
        app.Shop.flow(1)
        with suppress(SomaError):  # the test app reports a dead job
            app.clock.move(seconds=seconds)
        assert app.Shop.report()[0] == "a"
        app.Shop.stop()
        state, *notes = report(app, 0.1)
        assert (state, notes[-1]) == ("failed", "undo")


def test_a_secret_in_the_key_of_a_lookup_is_not_stored():
    source = """setting KEY: String [secret]
    cell Shop {
        memory { grants: Map<String, Bool> [persistent] }
        workflow flow(id: Int) { step a: until grants.has("{KEY}:{id}") }
        on grant() { grants.set("{KEY}:1", true) }
        on report() { [get_status(1)] }
    }"""
    with TestApp(spec_of(source), None, settings={"KEY": "0123456789abcdef"}) as app:
        app.Shop.flow(1)
        assert len(keys := leftovers(app)) > 1
        assert not any("0123456789abcdef" in key for key in keys)
        app.Shop.grant()
        assert report(app) == ["done"]
