"""`soma simulate`: runs a cluster in one process, with virtual time and injected faults."""

import io
import shlex
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

lazy from somart.core.protocols.wire.cluster_config import ClusterConfig
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.samples.entry import with_sample_settings
lazy from somart.sim.entry import (
    FORGET_MS,
    KINDS,
    AllRules,
    EntryPoint,
    Minimiser,
    SimulationResult,
    SimulationSettings,
    StateMachineRules,
    build_simulation_target,
    entry_points_of,
    faults_of,
    format_only_option,
    render,
    simulate,
    with_only,
    write_operations,
)

from ...frontend.program import Program, handlers_of
from ...manifest import VERIFY_KEYS, Manifest
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_error, print_stderr, print_stdout, progress
from ..pipeline.compile_pipeline import compile_for_models, read_runnable
lazy from ...resolve.stored.runtime_types import runtime_type

MINUTES_MOST = 100_000
"""The limit on virtual time, a little over two months."""


@dataclass(frozen=True)
class Wanted:
    """The command-line options of `soma simulate`."""

    path: str
    nodes: int
    seed: int
    seeds: int
    minutes: float
    faults: str
    calls: int
    only: str
    trace: bool
    history: Path | None = None


class InvalidSimulateOptions(Exception):
    """The options are invalid. The message gives the reason."""


def simulate_program(wanted: Wanted) -> int:
    """Run `soma simulate FILE …`.

    Return 1 if a guarantee was violated or nothing can be simulated, and 2 for invalid options.
    """
    return with_deep_stack(partial(_simulate, wanted))


def _simulate(wanted: Wanted) -> int:
    try:
        settings = _settings(wanted)
        history = None if wanted.history is None else _writable(wanted.history)
    except InvalidSimulateOptions as error:
        print_error(str(error))
        return 2
    unit = read_runnable(wanted.path)
    if unit is None:
        return 1
    spec = with_sample_settings(compile_for_models(unit))
    try:
        settings = replace(settings, config=_config(spec, settings))
    except ValueError as error:
        print_error(f"[cluster] in soma.toml: {error}")
        return 2
    entries = entry_points(unit.program, spec)
    if not entries:
        print_error("the program has no handler that clients could call")
        return 1
    run = _Runner(spec, entries, state_machine_rules(unit.manifest, spec))
    failed = 0
    with progress(partial(run.describe, wanted)):
        for seed in range(wanted.seed, wanted.seed + wanted.seeds):
            outcome = _timed(run, replace(settings, seed=seed))
            if history is not None:
                _write_history(outcome, history)
            if not outcome.passed:
                failed += 1
                _explain(wanted, run, outcome)
            elif wanted.trace:
                _show_trace(outcome, complete=True)
    if wanted.seeds > 1:
        print_stdout(f"{wanted.seeds} seeds: {wanted.seeds - failed} passed, {failed} failed")
    return int(failed > 0)


def _config(spec: ProgramSpec, settings: SimulationSettings) -> ClusterConfig:
    """Return the cluster configuration from `[cluster]`, as `serve` would use it.

    With the `expel` fault, `forget_ms` is shortened so that a node leaves the ring during the run.
    Raises ValueError if the intervals are inconsistent.
    """
    intervals = dict(spec.manifest.intervals)
    if "expel" in settings.faults:
        intervals["forget_ms"] = FORGET_MS
    return ClusterConfig().adjusted(intervals)


def _settings(wanted: Wanted) -> SimulationSettings:

    names = tuple(filter(None, wanted.faults.split(",")))
    names = tuple(KINDS) if names == ("all",) else () if names == ("none",) else names
    unknown = [name for name in names if name not in KINDS]
    if unknown:
        raise InvalidSimulateOptions(
            f"unknown fault '{unknown[0]}'; expected one of: {', '.join(KINDS)}"
        )
    _check(wanted)
    settings = SimulationSettings(wanted.nodes, wanted.seed, wanted.minutes, names, wanted.calls)
    try:
        settings = with_only(settings, wanted.only)
    except ValueError as error:
        raise InvalidSimulateOptions(f"--only: {error}") from error
    _check_picks(settings, range(wanted.seed, wanted.seed + wanted.seeds))
    return settings


def _check(wanted: Wanted) -> None:
    if not 1 <= wanted.nodes <= 200:
        raise InvalidSimulateOptions("--nodes must be between 1 and 200")
    if not 0 < wanted.minutes <= MINUTES_MOST:
        raise InvalidSimulateOptions(f"--minutes must be greater than 0 and at most {MINUTES_MOST}")
    if wanted.seeds < 1:
        raise InvalidSimulateOptions("--seeds must be at least 1")
    if wanted.calls < 0:
        raise InvalidSimulateOptions("--calls must not be negative")
    if wanted.history is not None and wanted.seeds > 1:
        raise InvalidSimulateOptions(
            "--history records a single run and cannot be used with --seeds"
        )


def _check_picks(settings: SimulationSettings, seeds: range) -> None:
    """Reject `--only` selections that do not exist, since the run would then test nothing."""
    beyond = [number for number in settings.only_calls or () if number >= settings.calls]
    if beyond:
        valid = f"c0-{settings.calls - 1}" if settings.calls else "none"
        raise InvalidSimulateOptions(
            f"--only: there is no call c{min(beyond)}; valid calls: {valid} (--calls)"
        )
    if not settings.only_faults:
        return
    for seed in seeds:
        drawn = {fault.number for fault in faults_of(replace(settings, seed=seed))}
        missing = (settings.only_faults or frozenset()) - drawn
        if missing:
            number = min(missing)
            raise InvalidSimulateOptions(
                f"--only: seed {seed} has no fault f{number}; it has {len(drawn)}"
            )


def _writable(path: Path) -> Path:
    """Create or truncate the file now, so that a long run does not fail at the end."""
    try:
        path.write_bytes(b"")
    except OSError as error:
        raise InvalidSimulateOptions(
            f"--history: cannot write '{path}': {error.strerror}"
        ) from error
    return path


def _write_history(outcome: SimulationResult, path: Path) -> None:
    """Write the calls of a run in the format of docs/internals/history-format.md."""
    with path.open("w", encoding="utf-8") as file:
        file.writelines(f"{line}\n" for line in write_operations(outcome.operations))
    print_stderr(f"history: {len(outcome.operations)} calls written to {path}")


# --- the program ---------------------------------------------------------------------------------


def entry_points(program: Program, spec: ProgramSpec) -> tuple[EntryPoint, ...]:
    """Return the handlers that clients may call, with their declared parameter types."""
    types = {
        (cell.name, name): [runtime_type(param.type) for param in handler.params]
        for cell in program.live
        for name, handler in handlers_of(cell).items()
    }
    return entry_points_of(spec, lambda cell, handler: types[cell, handler])


def state_machine_rules(manifest: Manifest, spec: ProgramSpec) -> AllRules:
    """Return the `never` and `after.X.never` properties of `[verify]` and `[verify.MACHINE]`."""
    machines = {*cell.soma_machines for cell in spec.all_cells}
    own = {name: section for name, section in manifest.verify.items() if name in machines}
    sections = {"": manifest.verify, **{name: own[name] for name in own if name not in VERIFY_KEYS}}
    return {name: _rules(section) for name, section in sections.items()}


def _rules(section: Any) -> StateMachineRules:
    after = section.get("after", {})
    return StateMachineRules(
        frozenset(section.get("never", ())),
        {state: frozenset(properties.get("never", ())) for state, properties in after.items()},
    )


# --- runs ----------------------------------------------------------------------------------------


class _Runner:
    """Runs simulations of one program, and knows how far the current one is."""

    def __init__(self, spec: ProgramSpec, entries: Sequence[EntryPoint], rules: AllRules) -> None:
        self._target = spec, entries, rules
        self._current: tuple[int, Mapping[str, int]] | None = None
        """The seed, and the finished calls by outcome."""

    def __call__(self, settings: SimulationSettings) -> SimulationResult:
        factory, workload = build_simulation_target(*self._target)
        self._current = settings.seed, workload.calls
        with redirect_stdout(io.StringIO()):  # discard the output of handlers
            outcome = simulate(settings, factory, workload)
        outcome.operations = workload.operations
        return outcome

    def describe(self, wanted: Wanted) -> str:
        """Return the text of the progress line."""
        seed, calls = self._current or (wanted.seed, {})
        which = f" ({seed - wanted.seed + 1} of {wanted.seeds})" if wanted.seeds > 1 else ""
        return f"simulating seed {seed}{which}: {sum(calls.values()):,} of {wanted.calls:,} calls"


def _timed(
    run: Callable[[SimulationSettings], SimulationResult], settings: SimulationSettings
) -> SimulationResult:
    began = time.perf_counter()
    outcome = run(settings)
    seconds = time.perf_counter() - began
    calls = ", ".join(f"{count} {how}" for how, count in outcome.calls.items() if count)
    verdict = "ok" if outcome.passed else "FAILED"
    print_stdout(
        f"seed {settings.seed}: {verdict}: {settings.nodes} nodes, {settings.minutes:g} min, "
        f"{len(outcome.faults)} faults, calls: {calls or 'none'}; {outcome.messages} messages, "
        f"recovered {outcome.healed_ms / 1000:.0f} s after the last fault ({seconds:.1f} s)"
        if outcome.passed
        else f"seed {settings.seed}: {verdict}: {outcome.failures[0]}"
    )
    return outcome


def _explain(
    wanted: Wanted, run: Callable[[SimulationSettings], SimulationResult], failed: SimulationResult
) -> None:
    minimiser = Minimiser(run, failed)
    with progress(lambda: f"minimising: run {minimiser.runs}"):
        least = minimiser.minimise()
    calls = least.settings.only_calls
    call_count = least.settings.calls if calls is None else len(calls)
    print_stderr(
        f"minimised in {minimiser.runs} runs to {len(least.faults)} faults and {call_count} calls:"
    )
    for fault in least.faults:
        print_stdout(f"  {fault.at / 1000:.3f} s: {fault}")
    for failure in least.failures:
        print_stdout(f"  ✗ {failure}")
    _show_trace(least, complete=wanted.trace)
    print_stdout(f"replay: {replay_command(wanted, least)}")


def replay_command(wanted: Wanted, outcome: SimulationResult) -> str:
    """Return the command that reproduces this run exactly."""
    settings = outcome.settings
    words = [
        f"soma simulate {shlex.quote(str(wanted.path))}",
        f"--nodes {settings.nodes} --seed {settings.seed}",
        f"--minutes {settings.minutes:g} --faults {wanted.faults} --calls {settings.calls}",
    ]
    only = format_only_option(settings)
    return " ".join([*words, f"--only {only}"] if only else words)


def _show_trace(outcome: SimulationResult, complete: bool) -> None:
    for line in render(
        outcome.trace, outcome.names, most=None if complete else 120, complete=complete
    ):
        print_stdout(line)
