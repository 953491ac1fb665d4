"""Replays a counterexample on a running program, for the tests of `verify --emit-tests`."""

from collections.abc import Callable, Iterator, Sequence
from inspect import isawaitable
from itertools import islice, product
from pathlib import Path
from typing import Any, NamedTuple

lazy import trio

from somart.core.protocols.capabilities import delivers
lazy from somart.core.errors import FAILURES
lazy from somart.core.executor.app import App
lazy from somart.core.node.doubles import Doubles
lazy from somart.core.txn.cell import Cell
lazy from somart.core.txn.machines.entity_state_machine import Machine
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.core.values.each_steps import within_async
lazy from somart.samples.entry import with_sample_settings

from ..frontend.diagnostics import Severity
from ..verify.model_checker import verify
from ..verify.scheduler.liveness_verdicts import with_liveness
from .pipeline.compile_pipeline import compile_for_models, read_runnable
lazy from ..verify.model_checker.results.report import VerifyReport

Values = Sequence[Sequence[object]]  # candidate values for each parameter
Takers = Sequence[tuple[str, Values]]
Steps = Sequence[tuple[str, str, Takers]]
TRIES_MAX = 500  # maximum calls to one handler for one step
MACHINE = "transition"


class TraceStep(NamedTuple):
    """A state that the entity reached, and what moved it: a handler's name or `transition`."""

    state: str
    by: str


def walk(program: Path | ProgramSpec, machine: str, entity: str, steps: Steps) -> list[str]:
    """Move an entity through `steps` (from, to, handlers) and return the states it visited.

    Each step uses the first handler that reaches the target with some combination of the candidate
    arguments. If none does, the state machine's `transition` is called directly. `program` is
    compiled, or a source file to compile in memory. Raises SomaError if the runtime rejects
    a step, and ValueError if the program cannot be loaded or has no such state machine.
    """
    return [visit.state for visit in journey(program, machine, entity, steps)]


def journey(
    program: Path | ProgramSpec, machine: str, entity: str, steps: Steps
) -> list[TraceStep]:
    """Replay steps like `walk`, and also return what performed each one."""
    with app_under_test(compiled(program)) as app:
        cell, bound = find_machine(app, machine)
        path: list[TraceStep] = []

        async def follow() -> None:
            path[:] = [TraceStep(bound.status(entity), "")]
            for _, target, takers in steps:
                by = await take(app, cell, bound, entity, target, takers)
                path.append(TraceStep(bound.status(entity), by))

        trio.run(app.run, cell, True, follow)
    return path


def app_under_test(spec: ProgramSpec) -> App:
    """Open a program in memory. A handler that would send fails."""
    app = App(spec)
    app.doubles = Doubles(app)
    return app


def is_violated(source: Path, machine: str, claim: str) -> bool:
    """Return whether the verifier refutes a property of a machine.

    A replay cannot tell: a guard may reject its guessed arguments, and the path to a deadlock is
    still there after the fix. Raises ValueError if the program cannot be verified.
    """
    return any(
        (result.machine, verdict.property) == (machine, claim) and not verdict.passed
        for result in _verified(source).temporal
        for verdict in result.verdicts
    )


def occurs_on_replicas(source: Path, machine: str, violation: Sequence[str]) -> bool:
    """Return whether the verifier finds a violation on the replicas of a machine.

    Raises ValueError if the program cannot be verified.
    """
    return any(
        result.machine == machine and tuple(violation) in result.violations
        for result in _verified(source).survivals
    )


def _verified(source: Path) -> VerifyReport:
    if (unit := read_runnable(str(source))) is None:
        raise ValueError(f"cannot read {source}")
    report = verify([unit.program], unit.manifest, delivers)
    if any(diagnostic.severity is Severity.ERROR for diagnostic in report.diagnostics):
        raise ValueError(f"cannot verify {source}")
    return report if report.passed else with_liveness(report, unit.program, unit.manifest, None)


def compiled(source: Path | ProgramSpec) -> ProgramSpec:
    """Return a runnable program, compiling it if needed. Raises ValueError if that fails."""
    if not isinstance(source, Path):
        return with_sample_settings(source)
    unit = read_runnable(str(source))
    if unit is None:
        raise ValueError(f"cannot read {source}")
    return with_sample_settings(compile_for_models(unit))


def find_machine(app: App, machine: str) -> tuple[Cell, Machine]:
    """Return the named state machine and its cell. Raises ValueError if there is none."""
    for cell in app.top_level:
        for bound in cell.soma_bound:
            if bound.decl.name == machine:
                return cell, bound
    raise ValueError(f"the program has no state machine '{machine}'")


async def take(
    app: App, cell: Cell, bound: Machine, entity: str, target: str, takers: Takers
) -> str:
    """Move the entity to `target` in the current transaction and return what moved it.

    Raises SomaError if neither a handler nor a direct transition succeeds.
    """
    for name, method, values in _handlers(app, cell, takers):
        for args in islice(product(*values), TRIES_MAX):
            mark = cell.savepoint()
            try:
                result = method(*args)
                await within_async(await result if isawaitable(result) else result)
                if bound.status(entity) == target:
                    return name
            except FAILURES:  # try other arguments, and finally a direct transition
                pass
            cell.rollback(mark)
    await bound.transition_async(entity, target)
    return MACHINE


def _handlers(
    app: App, cell: Cell, takers: Takers
) -> Iterator[tuple[str, Callable[..., Any], Values]]:
    """Yield the handlers in `takers` (`name` or `Cell.name`) whose parameter count matches."""
    owners = {owner.soma_name: owner for owner in app.top_level}
    for taker, values in takers:
        owner, _, name = taker.rpartition(".")
        found = owners.get(owner, cell).soma_find(name)
        if found is not None and found[0].takes(len(values)):
            yield taker, found[1], values
