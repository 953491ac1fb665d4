"""A generated program on the real runtime, with a simulated disk and a manual clock."""

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from inspect import isawaitable
from itertools import count
from random import Random
from typing import NamedTuple

from somac.frontend.program import Program
from somac.verify.prover.memory_model.tables import Table
from somart import App, SomaError, StandaloneEngine
from somart.core.context.call_context import Identity
from somart.core.errors import FAILURES
from somart.core.rules.assumptions import checks_of
from somart.core.rules.constraint import Constraint
from somart.core.rules.registry import Rules
from somart.core.rules.status import Status, advance
from somart.core.txn.outbox.job_outbox import decode_job
from somart.core.txn.transaction import drive
from somart.core.validation.claims import stated_request
from somart.core.validation.handler_signature import HandlerContract
from somart.core.validation.request_type import request_value
from somart.sim.disk import SimulatedDisk
from tests.support.programs import compile_program

CELL = "Random"
FIRST_START = "the first start"
Rows = dict[str, dict[str, object]]


class Transition(NamedTuple):
    """What the node has done, by the prover's names for the step and for its inputs."""

    name: str
    args: dict[str, object]
    commits: bool = True


class StartRejected(Exception):
    """An enforced rule rejected the start hook, which stops a node."""


class RealNode:
    """A node that does nothing by itself, so that each step can be observed."""

    def __init__(self, program: Program) -> None:
        self._spec = compile_program(program)
        self._disk, self._now = SimulatedDisk(Random(0)), 1_800_000_000_000
        self._keys = count()

    def start(self, name: str = FIRST_START) -> Transition:
        self._engine = StandaloneEngine(
            "data", clock=lambda: self._now, database_factory=lambda *_: self._disk.open()
        )
        self._app = App(self._spec, self._engine)
        if self._app.rules:  # A check would hide a false proof.
            self._app.rules.check_only_enforced()
        self._cell = self._app.cells[CELL]
        self._app.new_key = lambda: f"{next(self._keys):04}"  # Random keys would order the jobs.
        if "init" in self._cell.soma_handlers:
            try:
                self._app.call(CELL, "init", [])
            except SomaError as error:
                if error.is_violation:
                    raise StartRejected from None
        return Transition(name, {})

    def restart(self) -> Transition:
        self.close()
        return self.start("a restart")

    def close(self) -> None:
        self._app.close()

    def wait(self, milliseconds: int) -> Transition:
        self._now += milliseconds
        return Transition("the passage of time", {})

    def call(self, name: str, args: dict[str, object]) -> Transition:
        try:
            self._app.call(CELL, name, list(args.values()))
        except SomaError:
            return Transition(name, args, commits=False)
        return Transition(name, args)

    def request(self, name: str, args: dict[str, object]) -> Transition:
        """Make a call whose arguments are validated first, as those of a client are."""
        given = {key: value for key, value in args.items() if key not in ("req", "who")}
        try:
            typed = (
                self._app.codecs.arguments(self._cell.soma_handlers[name], [*given.values()])
                if given
                else ()
            )
        except SomaError:
            return Transition(name, args, commits=False)
        return self.call(name, args | dict(zip(given, typed, strict=True)))

    def press(self, post: str, route: str, row: int) -> Transition:
        """Call the handler of a button in a row of a table. To the prover, that is its `route`."""
        info = self._cell.soma_handlers[post]
        request = request_value("http", {"method": "POST"})
        args = {name: request if name in info.requests else row for name in info.params}
        needed = (name for name in info.params if name not in info.defaults)
        commits = self.call(post, {name: args[name] for name in needed}).commits
        return Transition(route, {}, commits)

    def validated(self, name: str, given: Sequence[object]) -> list[object]:
        """Return the arguments of a handler for their JSON form. Those of type Any are as given."""
        handler = self._cell.soma_handlers[name]
        if set(handler.types) <= {"Any"}:
            return list(given)
        named = dict(zip(handler.params, given, strict=True))
        return list(HandlerContract(handler, self._app.codecs).named(named))

    def result(self, name: str, args: Sequence[object]) -> object:
        """Return the result of a call, as "ann" if there are policies. Raises SomaError."""
        request = self._app.policies and stated_request(self._spec, self._app.codecs, "ann", [], {})
        return self._app.call(CELL, name, args, request and Identity.of(request))

    def wipe(self) -> None:
        """Start again with an empty disk."""
        self.close()
        self._disk = SimulatedDisk(Random(0))
        self.start()

    def fill(self, name: str, slot: str, key: str, row: int) -> Transition:
        """Insert a row without a handler, as an import does."""
        declared, bound = self._cell.soma_slots[slot].declared.row, getattr(self._cell, slot)
        bound = getattr(bound, "local", bound)
        with suppress(SomaError), self._app.transaction():
            if not bound.has(key):
                bound.set(key, self._app.codecs.checked(row, slot, declared.text))
                return Transition(name, {"row": row})
        return Transition(name, {}, commits=False)

    def tick(self, name: str) -> Transition:
        timer = next(one for one in self._cell.soma_timers if one.kind == "every")
        try:
            self._app.run_sync(getattr(self._cell, timer.method))
        except SomaError:
            return Transition(name, {}, commits=False)
        return Transition(name, {})

    def end_job(self, rng: Random) -> Iterator[Transition]:
        """Run any enqueued job, or its callback, and remove the job if that commits."""
        jobs = self._jobs()
        if not jobs:
            return
        key, job = rng.choice(list(jobs.items()))
        outcome: dict[str, object] = {}
        name = job.handler
        if rng.random() < 0.3:
            name, outcome = f"{name}_failed", {"result": {"error": "no answer"}}
        elif self._cell.soma_handlers[name].outside:
            name, outcome = f"{name}_done", {"result": rng.choice(({"n": 2}, -1, None))}
        ended = self.call(name, dict(zip(job.params, job.args, strict=True)) | outcome)
        if ended.commits:
            with self._app.transaction() as transaction:
                transaction.write(self._app.outboxes[self._cell], key, None)
        yield ended._replace(args=outcome)

    def outcomes(self, rule: str, keys: Iterable[str]) -> dict[str, bool]:
        """Return whether a rule holds for each key. One transaction needs no event loop."""
        method, found = getattr(self._cell, self._cell.soma_handlers[rule].method), {}
        with self._app.transaction():
            for key in keys:
                found[key] = False
                with suppress(*FAILURES):
                    result = method(key)
                    found[key] = (drive(result) if isawaitable(result) else result) is True
        return found

    def satisfies(self, facts: str) -> bool:
        """Return whether the stored rows pass the validation of a proof's assumptions."""
        sources = (self._app.rules or Rules(self._app)).sources
        constraint = Constraint("", "", checks_of(self._app, sources, json.loads(facts)), ())
        with self._app.transaction():
            return drive(advance(constraint, Status(), 10_000)).is_valid

    def rows(self, tables: Iterable[Table]) -> Rows:
        """Return the data in the form of the prover's tables."""
        stored, jobs, found = {one.name: one for one in self._engine.tables}, self._jobs(), {}
        for table in tables:
            own = {k: job for k, job in jobs.items() if table.name.endswith(f" {job.handler}")}
            if table.kind == "jobs":
                rows = {k: dict(zip(job.params, job.args, strict=True)) for k, job in own.items()}
            elif table.kind == "pending":
                rows = dict(Counter(job.args[0] for job in own.values()))
            else:
                name = table.name.replace(".list", "#log").replace("state ", "#machine.")
                scanned = self._engine.hints().scan(stored[f"{CELL}.{name}"])
                rows = {str(key): entry.value for key, entry in scanned}
            found[table.name] = rows
        return found

    def _jobs(self) -> dict:
        outbox = self._app.outboxes.get(self._cell)
        rows = () if outbox is None else self._engine.hints().scan(outbox)
        return {key: decode_job(entry.value) for key, entry in rows}
