"""A state timeout runs once each time an entity stays in the state, even across restarts."""

from datetime import timedelta

import pytest

from somart import SomaError
from somart.core.jobs.timeout_backfill import Backfill
from somart.core.model.program_spec import TimerInfo
from somart.core.model.timeout_identity import TimeoutMarks, keyed_timeouts
from tests.runtime.core.restartable_apps import Machine
from tests.support.programs import compile_text

SHOP = """
cell Shop {
    memory { notes: Log<String> [persistent] }
    state order {
        initial: new
        new -> awaiting_payment -> paid
        awaiting_payment -> expired
        expired -> awaiting_payment
    }
    after 1d in awaiting_payment { notes.append("reminder {_id}") }
    after 3d in awaiting_payment { transition(_id, "expired") }
    on place(id: String) { transition(id, "awaiting_payment") }
    on pay(id: String) { transition(id, "paid") }
    on status(id: String) { get_status(id) }
    on all() { notes.list }
}
"""


@pytest.mark.slow
def test_a_state_timeout_fires_only_if_the_state_is_unchanged(machine: Machine) -> None:
    with machine.process(compile_text(SHOP)) as app:
        app.Shop.place("a")
        app.clock.move(hours=12)
        app.Shop.place("b")
        app.clock.move(hours=24)
        assert app.Shop.all() == ["reminder a", "reminder b"]
        app.Shop.pay("b")
        app.clock.move(hours=36, seconds=-1)
        assert app.Shop.status("a") == "awaiting_payment"
        app.clock.move(seconds=1)
        assert app.Shop.status("a") == "expired"
        app.clock.move(days=30)
        assert app.Shop.status("b") == "paid"
        assert app.Shop.all() == ["reminder a", "reminder b"]


@pytest.mark.slow
def test_reentering_a_state_restarts_the_timeout(machine: Machine) -> None:
    with machine.process(compile_text(SHOP)) as app:
        app.Shop.place("a")
        app.clock.move(days=3)
        app.Shop.place("a")
        app.clock.move(days=2)
        assert app.Shop.status("a") == "awaiting_payment"
        assert app.Shop.all() == ["reminder a"] * 2
        app.clock.move(days=1)
        assert app.Shop.status("a") == "expired"


@pytest.mark.slow
def test_timeouts_fire_exactly_once_across_restarts(machine: Machine) -> None:
    spec = compile_text(SHOP)
    with machine.process(spec) as app:
        app.Shop.place("a")
    for _ in range(14):
        machine.run(spec, hours=5)
        machine.now += timedelta(minutes=7)
    with machine.process(spec) as app:
        assert app.Shop.status("a") == "awaiting_payment"
        assert app.Shop.all() == ["reminder a"]
    machine.now += timedelta(days=1)
    with machine.process(spec) as app:
        app.clock.move(seconds=1)
        assert app.Shop.status("a") == "expired"


@pytest.mark.slow
def test_a_new_timeout_starts_at_deployment_for_existing_entities(
    machine: Machine,
) -> None:
    lines = [line for line in SHOP.splitlines() if "after" not in line]
    with machine.process(compile_text("\n".join(lines))) as app:
        app.Shop.place("a")
        app.clock.move(days=10)
    with machine.process(compile_text(SHOP)) as app:
        app.clock.move(days=3, seconds=-1)
        assert app.Shop.status("a") == "awaiting_payment"
        app.clock.move(seconds=1)
        assert app.Shop.status("a") == "expired"


def test_a_failed_timeout_is_retried_and_blocks_no_other(machine: Machine) -> None:
    spec = compile_text("""
        cell Shop {
            memory { open: Map<String, Bool> [persistent]  tries: Map<String, Int> }
            state order { initial: new  new -> waiting -> done }
            after 1min in waiting {
                require open.get(_id) else "closed"
                transition(_id, "done")
            }
            on place(id: String, ready: Bool) { open.set(id, ready) transition(id, "waiting") }
            on let_in(id: String) { open.set(id, true) }
            on status(id: String) { get_status(id) }
        }
        """)
    with machine.process(spec) as app:
        app.Shop.place("a", False)
        app.Shop.place("b", True)
        with pytest.raises(SomaError, match="closed"):
            app.clock.move(minutes=1, seconds=10)
        assert [app.Shop.status("a"), app.Shop.status("b")] == ["waiting", "done"]
        app.Shop.let_in("a")
    with machine.process(spec) as app:
        app.clock.move(seconds=8)
        assert app.Shop.status("a") == "done"


def test_timeouts_support_async_blocks_and_several_machines(machine: Machine) -> None:
    spec = compile_text("""
        cell Shop {
            memory { notes: Log<String> [persistent] }
            state order { initial: new  new -> open -> closed }
            state parcel { initial: packed  packed -> sent -> lost }
            after 2s in sent { sleep(0) transition(_id, "lost") notes.append("{_id} is lost") }
            on send(id: String) { transition(id, "sent") }
            on all() { notes.list }
        }
        """)
    with machine.process(spec) as app:
        app.Shop.send("a")
        app.clock.move(seconds=5)
        assert app.Shop.all() == ["a is lost"]


@pytest.mark.slow
def test_timeouts_fire_in_order_of_entry(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("somart.core.base.limits.STATE_TIMEOUT_RETRIES", 4)
    spec = compile_text("""
        cell Shop {
            memory { notes: Log<Int> [persistent] }
            state order { initial: new  new -> open -> closed }
            after 1h in open { transition(_id, "closed") notes.append(to_int(_id)) }
            on place(id: String) { transition(id, "open") }
            on all() { notes.list }
        }
        """)
    with machine.process(spec) as app:
        for number in range(30):
            app.Shop.place(str(number))
            app.clock.move(seconds=1)
        app.clock.move(hours=1)
        assert app.Shop.all() == list(range(30))


LEASES = """
cell Leases {
    memory { taken: Map<String, Int> [persistent]  held_for: Map<String, Int> [persistent] }
    state lease { initial: free  free -> held -> free  held -> held  held -> lost }
    after 4s in held { held_for.set(_id, now_ms() - taken.get(_id))  transition(_id, "lost") }
    on take(id: String) { transition(id, "held")  taken.set(id, now_ms()) }
    on take_many(n: Int) { for i in range(0, n) { take("e{i}") } }
    on give_back(id: String) { transition(id, "free") }
    on times() { held_for.values }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize("renewed", [False, True])
def test_a_timeout_from_an_earlier_visit_does_not_fire(machine: Machine, renewed: bool) -> None:
    with machine.process(compile_text(LEASES)) as app:
        for entity in ("a", "b", "__c"):
            app.Leases.take(entity)
            app.clock.move(seconds=1)
        app.clock.move(seconds=1.5)
        for entity in ("b", "__c"):
            if not renewed:
                app.Leases.give_back(entity)
            app.Leases.take(entity)
        app.clock.move(seconds=10)
        assert app.Leases.times() == [4000, 4000, 4000]
        with pytest.raises(SomaError, match="Current state: 'lost'"):
            app.Leases.take("__c")


@pytest.mark.slow
def test_many_entities_that_arrived_together_time_out_after_a_restart(machine: Machine) -> None:
    spec = compile_text(LEASES)
    with machine.process(spec) as app:
        app.Leases.take_many(300)
    with machine.process(spec) as app:
        app.clock.move(seconds=4)
        assert app.Leases.times() == [4000] * 300


@pytest.mark.slow
def test_any_id_times_out_even_if_it_arrived_before_the_block_existed(machine: Machine) -> None:
    without = "\n".join(line for line in SHOP.splitlines() if "after" not in line)
    with machine.process(compile_text(without)) as app:
        app.Shop.place("__a")
    with machine.process(compile_text(SHOP)) as app:
        app.Shop.place("__b")
        app.Shop.place("\x1f__b")
        app.clock.move(days=2)
        assert sorted(app.Shop.all()) == ["reminder \x1f__b", "reminder __a", "reminder __b"]


def bills(*blocks):
    """Return a program whose timeouts, such as `1d fee`, note their words."""
    timeouts = " ".join(
        'after {} in unpaid {{ notes.append("{}") }}'.format(*block.split()) for block in blocks
    )
    return compile_text(f"""cell Shop {{
        memory {{ notes: List<String> [persistent] }}
        state bill {{ initial: new  new -> unpaid }}
        {timeouts}
        on issue(id: String) {{ transition(id, "unpaid") }}
        on noted() {{ notes.list }}
    }}""")


@pytest.mark.parametrize(
    ("edited", "later"),
    [
        (["2d fee", "9d letter"], ["letter"]),
        (["1d fine", "9d letter"], ["letter"]),
        (["8d letter", "2d fine"], ["letter"]),
        (["9d fee", "1d letter"], ["letter"]),
        (["8d letter"], ["letter"]),
        (["1d call", "2d fee", "9d letter"], ["call", "letter"]),
    ],
)
def test_an_edited_timeout_runs_once_also_after_a_rollback(machine, edited, later):
    first = bills("1d fee", "9d letter")
    with machine.process(first) as app:
        app.Shop.issue("a")
        app.clock.move(days=3)
    for version in (bills(*edited), first):
        with machine.process(version) as app:
            app.clock.move(days=3650)
            assert app.Shop.noted() == ["fee", *later]


def test_the_mark_of_an_earlier_release_never_stops_a_transition():
    fee, expiry = (TimerInfo("stay", delay, "", moves=delay < 5) for delay in (9, 2))
    marks = TimeoutMarks(timeouts := keyed_timeouts("A", "s", [fee, expiry]))
    old, new = "A: after 1ms in s #1", next(iter(timeouts))
    assert marks.runs({"runs": {old: [0, 0]}}) == {new: [0, 0]}
    assert marks.marked({"runs": {}}, new, [0, 0])["runs"] == {new: [0, 0]}


def test_entities_are_scanned_only_after_a_version_without_the_timeout(machine, monkeypatch):
    scans, scan = [], Backfill._scan
    monkeypatch.setattr(Backfill, "_scan", lambda self: scans.append(number) or scan(self))
    for number, blocks in enumerate((["1d fee"], ["2d fee"], [], ["2d fee"])):
        with machine.process(bills(*blocks)) as app:
            app.Shop.issue(str(number))
            app.clock.move(days=3)
            noted = app.Shop.noted()
    assert (scans, noted) == ([0, 3], ["fee"] * 4)
