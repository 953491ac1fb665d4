"""Check the rule explorer on random programs: `python -m tests.soak.rules_campaign COUNT [SEED]`.

Each program is small enough to run every sequence of a few calls on the real App, with commits,
from the initial state. The explorer must agree with these runs on whether the rule is violated,
after how many calls, and, if the search is exhaustive, on the number of states.
"""

import random
import sys
import time
from contextlib import suppress

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.search.explorer import ProgramExplorer
from somac.verify.search.model.actions import ActionGenerator
from somac.verify.search.model.input_values import ValueGenerator, hints_of
from somac.verify.search.model.search_budget import SearchBudget
from somart import App, ProgramSpec, SomaError, StandaloneEngine
from tests.support.programs import compile_program

DEPTH = 3
STATES_MAX = 60
"""Programs with more are passed over: each state costs a run per call."""

Call = tuple[str, tuple[object, ...]]


class Writer:
    """Generates random programs of one cell with two slots and a state machine."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)

    def program(self) -> str:
        """The text. `holds` is the rule once more, as a handler for the real runs."""
        rule = self._condition("_id", "1")
        handlers = "\n".join(self._handler(number) for number in range(self._rng.randint(2, 3)))
        return f"""cell Random {{
    memory {{ p: Map<String, Int> [persistent]  q: Map<String, Int> [persistent] }}
    state m {{ initial: s  s -> t -> u  t -> s }}
    rule "random" {rule}
    on holds(_id: String) {{ {rule} }}
{handlers}
}}
"""

    def _handler(self, number: int) -> str:
        rng = self._rng
        amount = ", n: Int" if rng.random() < 0.4 else ""
        other = ", other_id: String" if rng.random() < 0.3 else ""
        names = ["id", "other_id"] if other else ["id"]
        many = rng.randint(1, 3)
        body = [self._statement(rng.choice(names), "n" if amount else "1") for _ in range(many)]
        lines = "\n".join(f"        {line}" for line in body)
        return f"    on h{number}(id: String{other}{amount}) {{\n{lines}\n        ()\n    }}"

    def _statement(self, name: str, amount: str) -> str:
        rng = self._rng
        slot = rng.choice("pq")
        kind = rng.randrange(8)
        if kind == 0:
            return f'require {self._condition(name, amount)} else "no"'
        if kind == 1:
            return f"{slot}.delete({name})"
        if kind == 2:
            return f'transition({name}, "{rng.choice("stu")}")'
        if kind == 3:
            return f"if {self._condition(name, amount)} {{ {self._write(slot, name, amount)} }}"
        if kind == 4:
            return f'let tried = try {{ transition({name}, "{rng.choice("stu")}") }}'
        return self._write(slot, name, amount)

    def _write(self, slot: str, name: str, amount: str) -> str:
        value = self._rng.choice(
            [amount, f"({slot}.get({name}) ?? 0) {self._rng.choice('+-')} {amount}"]
        )
        return f"{slot}.set({name}, {value})"

    def _condition(self, name: str, amount: str) -> str:
        rng = self._rng
        slot, other = rng.sample("pq", 2)
        bound = rng.choice([amount, "2"])
        return rng.choice(
            [
                f"({slot}.get({name}) ?? 0) {rng.choice(['<=', '>=', '<', '!='])} {bound}",
                f"({slot}.get({name}) ?? 0) <= ({other}.get({name}) ?? 0) + 1",
                f'get_status({name}) != "{rng.choice("tu")}"',
                f'get_status({name}) != "{rng.choice("tu")}" || {slot}.get({name}) != ()',
                f"{slot}.get({name}) == () || {other}.get({name}) == ()",
                f"{slot}.len() < 2",
            ]
        )


class Runs:
    """All that a few calls can lead to, found by carrying them out."""

    def __init__(self, spec: ProgramSpec, calls: list[Call], ids: tuple[str, ...]) -> None:
        self._engine = StandaloneEngine()
        self._app = App(spec, self._engine)
        if self._app.rules:  # the explorer runs as if commits did not check the rule
            self._app.rules.check_only_enforced()
        self._calls = calls
        self._ids = ids

    def all(self) -> tuple[int | None, int] | None:
        """After how many calls the rule breaks (None: it does not), and how many states there are;
        None when these are too many."""
        broken: int | None = None
        state, holds = self._after(())
        known, level = {state}, [()]
        if not holds:
            broken = 0
        for depth in range(1, DEPTH + 1):
            further: list[tuple[Call, ...]] = []
            for way in level:
                for call in self._calls:
                    state, holds = self._after((*way, call))
                    if state in known:
                        continue
                    known.add(state)
                    further.append((*way, call))
                    if not holds and broken is None:
                        broken = depth
                    if len(known) > STATES_MAX:
                        return None
            level = further
        return broken, len(known)

    def _after(self, way: tuple[Call, ...]) -> tuple[str, bool]:
        """The state after some calls, and whether the rule holds there."""
        app, tables = self._app, self._engine.tables
        for table in tables:
            table.load_lazily(tuple)  # nothing is there
        for name, args in way:
            with suppress(SomaError):
                app.call("Random", name, args)
        stored = [
            (table.name, key, entry.value)
            for table in tables
            if not table.name.endswith("#history")  # what has been is no part of what is
            for key, entry in table.items()
        ]
        holds = all(app.call("Random", "holds", (one,)) is not False for one in self._ids)
        return repr(sorted(stored)), holds


def disagreement(seed: int) -> str | None:
    """Describe how the explorer and the real runs differ on a random program.

    The result is empty if they agree, and None if the program is too large.
    """
    text = Writer(seed).program()
    program = load_text(text).program
    assert program is not None, text
    place = ProgramExplorer(program, Manifest())
    every, fewer = (
        place.search_exhaustively(
            SearchBudget(60, depth=DEPTH, is_deep=True), edges=False, use_symmetry=symmetry
        )
        for symmetry in (False, True)
    )
    values = ValueGenerator(hints_of(program), edges=False)
    place.world.load_state(frozenset())
    actions = ActionGenerator(place.world, program, values).all(frozenset())
    calls = [(action.event.handler, action.event.args) for action in actions]
    spec = compile_program(program)
    runs = Runs(spec, calls, values.ids).all()
    if runs is None:
        return None
    steps = [
        len(found.violations[0].steps) if found.violations else None for found in (every, fewer)
    ]
    said = (steps[0], every.states)
    if said != runs or steps[1] != runs[0]:
        return f"seed {seed}: explored {said} and {steps[1]}, run {runs}\n{text}"
    return ""


def main(count: int, seed: int = 0) -> int:
    """Tries so many programs; gives how many disagree."""
    begin, compared, wrong = time.perf_counter(), 0, 0
    while compared < count:
        found = disagreement(seed)
        seed += 1
        compared += found is not None
        if found:
            wrong += 1
            print(found, flush=True)
        if found is not None and compared % 500 == 0:
            print(f"{compared:,} compared, {wrong} disagree", flush=True)
    seconds = time.perf_counter() - begin
    print(f"{compared:,} programs compared, {wrong} disagree, {seconds:.0f} s, next seed {seed}")
    return wrong


if __name__ == "__main__":
    sys.exit(bool(main(*map(int, sys.argv[1:]))))
