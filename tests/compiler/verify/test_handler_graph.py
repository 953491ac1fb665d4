"""The verifier's model of handler steps, compared with running small programs.

An entity `e` is taken through everything that clients, timers and other cells can do to it. For
each pair of states, the verifier's verdicts (whether one stays reachable from the other, and
whether one ever follows the other) must match the runs.
"""

import random
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import product
from typing import Any

import pytest

from somac.frontend import nodes as n
from somac.frontend.program import Program, sections
from somac.verify.model_checker import verify
from somac.verify.model_checker.machines.state_graph import state_names
from somac.verify.model_checker.results.report import VerifyReport, status_of
from somart import App, SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.protocols.capabilities import delivers
from somart.core.txn.machines.entity_state_machine import Machine
from somart.core.txn.transaction import drive
from tests.compiler.verify.verify_programs import manifest_of
from tests.support.programs import compile_program, load_program

HOLD = 'on hold(id: String) { transition(id, "held") }'
ROOM = "initial: free free -> held -> free"
TRIES = "initial: new new -> running -> failed -> new running -> done"
RUN = 'on run(id: String) { transition(id, "running") }'
DONE = 'on done(id: String) { transition(id, "done") }'

# name: (transitions of the machine `m`, the rest of its cell, other cells)
PROGRAMS: dict[str, tuple[str, str, str]] = {
    "a way back that nobody takes": (ROOM, HOLD, ""),
    "a way back that a handler takes": (
        ROOM,
        f'{HOLD} on leave(id: String) {{ transition(id, "free") }}',
        "",
    ),
    "a way back that only a timer takes": (
        ROOM,
        f'{HOLD} every 1min {{ transition("e", "free") }}',
        "",
    ),
    "a way back that only `after` takes": (
        ROOM,
        f'{HOLD} after 5s {{ if get_status("e") == "held" {{ transition("e", "free") }} }}',
        "",
    ),
    "a way back for those that stay": (
        ROOM,
        f'{HOLD} after 3d in held {{ transition(_id, "free") }}',
        "",
    ),
    "one that stays is moved from its own state only": (
        f"{TRIES} done -> failed",
        f'{RUN} {DONE} after 3d in running {{ transition(_id, "failed") }}',
        "",
    ),
    "a private handler that nobody calls": (
        ROOM,
        f'{HOLD} on _leave(id: String) {{ transition(id, "free") }}',
        "",
    ),
    "a private handler that a timer calls": (
        ROOM,
        f'{HOLD} on _leave(id: String) {{ transition(id, "free") }} every 1min {{ _leave("e") }}',
        "",
    ),
    "private handlers that only call each other": (
        ROOM,
        f"{HOLD} on _a(id: String) {{ _b(id) }}"
        ' on _b(id: String) { transition(id, "free") _a(id) }',
        "",
    ),
    "a private handler that another cell delegates to": (
        ROOM,
        f'{HOLD} on _leave(id: String) {{ transition(id, "free") }}',
        'cell Desk { on back(id: String) { delegate("A", "_leave", id) } }',
    ),
    "a signal of another cell": (
        ROOM,
        f'{HOLD} on _gone(id: String) {{ transition(id, "free") }}',
        "cell Door { on leave(id: String) { emit _gone(id) } }",
    ),
    "another cell moves the only machine": (
        ROOM,
        HOLD,
        'cell Desk { on back(id: String) { transition(id, "free") } }',
    ),
    "a cell in an interior moves the only machine": (
        ROOM,
        f'{HOLD} on back(id: String) {{ delegate("Desk", "free", id) }}'
        ' interior { cell Desk { on free(id: String) { transition(id, "free") } } }',
        "",
    ),
    "a cell in an interior that nobody asks": (
        ROOM,
        f'{HOLD} interior {{ cell Desk {{ on free(id: String) {{ transition(id, "free") }} }} }}',
        "",
    ),
    "a wildcard that looks first": (
        "initial: queued queued -> completed * -> expired",
        'on complete(id: String) { transition(id, "completed") }'
        ' on sweep(id: String) { if get_status(id) == "queued" { transition(id, "expired") } }',
        "",
    ),
    "a wildcard that does not look": (
        "initial: queued queued -> completed * -> expired",
        'on complete(id: String) { transition(id, "completed") }'
        ' on sweep(id: String) { transition(id, "expired") }',
        "",
    ),
    "an effect that moves on": (
        'initial: new new -> paid { effect { transition(_id, "sent") } } paid -> sent',
        'on pay(id: String) { transition(id, "paid") }',
        "",
    ),
    "an effect on one of two ways in": (
        'initial: new new -> paid { effect { transition(_id, "sent") } } new -> late late -> paid'
        " paid -> sent",
        'on pay(id: String) { transition(id, "paid") }'
        ' on wait(id: String) { transition(id, "late") }',
        "",
    ),
    "a retry that may be the last": (
        TRIES,
        f"{RUN} {DONE}"
        ' on fail(id: String, again: Bool) { transition(id, "failed")'
        ' if again { transition(id, "new") } }',
        "",
    ),
    "a retry that always comes": (
        TRIES,
        f'{RUN} {DONE} on fail(id: String) {{ transition(id, "failed") transition(id, "new") }}',
        "",
    ),
    "a retry in either branch": (
        TRIES + " failed -> done",
        f'{RUN} on fail(id: String, again: Bool) {{ transition(id, "failed")'
        ' if again { transition(id, "new") } else { transition(id, "done") } }',
        "",
    ),
    "a retry behind an early return": (
        TRIES,
        f'{RUN} {DONE} on fail(id: String, again: Bool) {{ transition(id, "failed")'
        ' if !again { return "given up" } transition(id, "new") }',
        "",
    ),
    "a retry that is tried": (
        TRIES,
        f'{RUN} {DONE} on fail(id: String, again: Bool) {{ transition(id, "failed")'
        ' let r = try { if again { transition(id, "new") } else { transition(id, "done") } } }',
        "",
    ),
    "a retry that a default leaves out": (
        TRIES,
        f'{RUN} {DONE} on fail(id: String, again: Bool) {{ transition(id, "failed")'
        ' again && transition(id, "new").to == "new" }',
        "",
    ),
    "two machines in a cell": (
        ROOM,
        "state n { initial: open open -> shut }"
        ' on hold(id: String) { transition(id, "shut") transition(id, "held") }'
        ' on leave(id: String) { if get_status(id) == "held" { transition(id, "free") } }',
        "",
    ),
    "a step that always fails further on": (
        "initial: a a -> b b -> c a -> d",
        'on f(id: String) { transition(id, "b") transition(id, "d") }'
        ' on g(id: String) { transition(id, "d") }',
        "",
    ),
    "a retry in a transaction of its own": (
        TRIES,
        f'{RUN} {DONE} on fail(id: String) {{ transition(id, "failed")'
        ' each 1 x in [id] { transition(x, "new") } }',
        "",
    ),
    "a retry that ends two transactions": (
        TRIES,
        f"{RUN} {DONE} on fail(id: String) {{"
        ' each 10 x in [id] { transition(x, "failed") } transition(id, "new") }',
        "",
    ),
    "match on the status": (
        "initial: a a -> b -> c -> a",
        'on next(id: String) { match get_status(id) { "a" -> transition(id, "b")'
        ' "b" -> transition(id, "c") _ -> () } }',
        "",
    ),
}


def program_of(arrows: str, body: str, others: str = "") -> Program:
    memory = "memory { log: Map<String, Int> [persistent] }"
    return load_program(f"cell A {{ {memory} state m {{ {arrows} }} {body} }} {others}")


def calls(app: App) -> Iterator[tuple[Any, tuple[Any, ...]]]:
    """Yield every possible external call of a program, and its timers."""
    for cell in app.top_level:
        for info in cell.soma_handlers.values():
            if not info.private:
                rest = [(True, False)] * (len(info.params) - 1)
                for more in product(*rest):
                    yield getattr(cell, info.method), ("e", *more)
        for timer in cell.soma_timers:
            body = getattr(cell, timer.method)
            yield (partial(stay, cell, timer.state, body) if timer.state else body), ()


def stay(cell: Any, state: str, body: Callable[[str], Any]) -> None:
    """Run a state timeout's body if the entity is in that state."""
    if cell.soma_bound[0].status("e") == state:
        drive(body("e"))


def runs(program: Program, monkeypatch: pytest.MonkeyPatch) -> dict[str, list[list[str]]]:
    """Map each state in which the entity can rest to the state sequences of single calls."""
    spec = compile_program(program)
    steps: list[str] = []
    store = Machine._store

    def stored(machine: Machine, names: dict[str, str]) -> None:
        store(machine, names)
        if machine.decl.name == "m":
            steps.append(names["_to"])

    monkeypatch.setattr(Machine, "_store", stored)
    first = sections(program.cells[0], n.Machine)[0].initial
    found: dict[str, list[list[str]]] = {}
    ways: dict[str, list[int]] = {first: []}
    todo = [first]
    while todo:
        state = todo.pop()
        found[state] = []
        with App(spec, StandaloneEngine(None)) as app:
            count = len(list(calls(app)))
        for number in range(count):
            with App(spec, StandaloneEngine(None)) as app:
                possible = list(calls(app))
                for known in ways[state]:
                    app.run_sync(*possible[known])
                steps.clear()
                try:
                    app.run_sync(*possible[number])
                except SomaError:
                    continue  # rejected and rolled back
                left = app.top_level[0].soma_bound[0]
                with app.transaction():
                    last = left.status("e")
            while steps and steps[-1] != last:  # rolled back by a `try`
                steps.pop()
            found[state].append(list(steps))
            if last not in ways:
                ways[last] = [*ways[state], number]
                todo.append(last)
    return found


def later(found: dict[str, list[list[str]]], state: str) -> set[str]:
    """Return the states that an entity can reach after resting in `state`."""
    seen: set[str] = set()
    left, todo = {state}, [state]
    while todo:
        for run in found[todo.pop()]:
            seen.update(run)
            if run and run[-1] not in left:
                left.add(run[-1])
                todo.append(run[-1])
    return seen


def occasions(found: dict[str, list[list[str]]], state: str) -> list[set[str]]:
    """Return the states that can follow each visit to `state`, whether the entity rests there or
    passes through. Runs with the same prefix count as one visit.
    """
    seen: dict[tuple[str, ...], set[str]] = {}
    if state in found:
        seen[()] = later(found, state)
    for start, of_one in found.items():
        for run in of_one:
            for at, passed in enumerate(run[:-1]):
                if passed == state:
                    following = seen.setdefault((start, *run[: at + 1]), set())
                    following |= {*run[at + 1 :], *later(found, run[-1])}
    return list(seen.values())


def judged(program: Program, states: Sequence[str], toml: str = "") -> VerifyReport:
    pairs = list(product(states, states))
    ctl = "\n".join(f'{a}_{b} = "AG({a} -> EF {b})"' for a, b in pairs)
    after = "\n".join(f"[verify.after.{a}]\nnever = {list(states)}" for a in states)
    text = f"[verify]\n{toml}\n[verify.ctl]\n{ctl}\n{after}"
    return verify([program], manifest_of(text), delivers)


@pytest.mark.parametrize("name", PROGRAMS)
def test_verdicts_match_execution(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    compare(program_of(*PROGRAMS[name]), monkeypatch)


def compare(program: Program, monkeypatch: pytest.MonkeyPatch) -> None:
    """Compare the verdicts for each pair of states with the runs."""
    states = state_names(sections(program.cells[0], n.Machine)[0])
    found = runs(program, monkeypatch)
    report = judged(program, states)
    (temporal,) = [machine for machine in report.temporal if machine.machine == "m"]
    assert not temporal.declared
    passed = {verdict.property: verdict.passed for verdict in temporal.verdicts}
    for a, b in product(states, states):
        times = occasions(found, a)
        able = all(b in {a, *following} for following in times)
        assert passed[f"{a}_{b}: AG({a} -> EF({b}))"] == able, (a, b, found)
        never = not any(b in following for following in times)
        assert passed[f"after('{a}', state != '{b}')"] == never, (a, b, found)


STATES = "abcd"


def body_of(rng: random.Random, depth: int = 2) -> str:
    """Generate a few statements that transition the entity `id`, read its state or return."""
    a, b = rng.choice(STATES), rng.choice(STATES)
    move = f'transition(id, "{a}")'
    if not depth:
        return move
    inner, other = body_of(rng, depth - 1), body_of(rng, depth - 1)
    return rng.choice(
        [
            move,
            f"{move} {inner}",
            f"{inner} {other}",
            f"if flag {{ {inner} }}",
            f"if flag {{ {inner} }} else {{ {other} }}",
            f'if get_status(id) == "{b}" {{ {inner} }}',
            f'if get_status(id) != "{b}" {{ return "no" }} {inner}',
            f"{move} if flag {{ return 1 }} {inner}",
            f'match get_status(id) {{ "{b}" -> {{ {inner} }} _ -> {{ {other} }} }}',
            f"let r = try {{ {move} }} {inner}",
        ]
    )


def random_program(seed: int) -> Program:
    rng = random.Random(seed)
    arrows = {(rng.choice(STATES + "*"), rng.choice(STATES)) for _ in range(rng.randint(3, 7))}
    drawn = " ".join(f"{source} -> {target}" for source, target in sorted(arrows))
    handlers = " ".join(
        f"on f{k}(id: String, flag: Bool) {{ {body_of(rng)} }}" for k in range(rng.randint(1, 3))
    )
    return program_of(f"initial: a a -> b {drawn}", handlers)


@pytest.mark.parametrize("seed", range(20))
def test_verdicts_match_execution_on_random_handlers(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The model includes every real step, and no property that a run violates passes."""
    program = random_program(seed)
    states = state_names(sections(program.cells[0], n.Machine)[0])
    found = runs(program, monkeypatch)
    passed = {v.property: v.passed for v in judged(program, states).verdicts}
    for a, b in product(states, states):
        happened = any(b in following for following in occasions(found, a))
        if passed[f"after('{a}', state != '{b}')"]:
            assert not happened, (a, b, found)


STUCK = {
    "a way back that nobody takes": "held",
    "a private handler that nobody calls": "held",
    "one that stays is moved from its own state only": "done, failed",
    "private handlers that only call each other": "held",
    "a cell in an interior that nobody asks": "held",
    "an effect on one of two ways in": "paid",
    "a retry that may be the last": "failed",
    "a retry behind an early return": "failed",
    "a retry that is tried": "failed",
    "a retry that a default leaves out": "failed",
    "match on the status": "c",
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_states_without_an_exit_are_reported(name: str) -> None:
    """They are a warning, or a failure with `deadlock_free`."""
    program = program_of(*PROGRAMS[name])
    for toml, status in (("", "warning"), ("[verify]\ndeadlock_free = true", "fail")):
        report = verify([program], manifest_of(toml), delivers)
        free = report.temporal[0].verdicts[0]
        assert status_of(free) == (status if name in STUCK else "pass")
        if name in STUCK:
            assert free.message.endswith(f"[{STUCK[name]}]")
            assert report.passed == (toml == "")
