"""Counterexample replay, called by the tests that `verify --emit-tests` generates."""

import re
from collections.abc import Sequence
from pathlib import Path

from ...check import check
from ...frontend.diagnostics import Severity
from ...frontend.program import Program
from ...load import load
from ...manifest import Manifest, load_manifest
from ...properties.data_rules import as_verified
from ...resolve.code.project_tests import with_test_files
from ...resolve.code.scenario_helpers import with_fixtures_as_test_cells
from .explorer import ProgramExplorer
from .inputs.scenario_traces import ScenarioTraces
from .liveness_search import LivenessTarget, liveness_search
from .model.trace_step import with_uuids
from .searches.replicas import NODE_NAMES
from .searches.search_schedule import FAULTS, TWO_NODES

_ON_NODES = re.compile(rf" on ({'|'.join(NODE_NAMES)})(, [^()]*)?$")


def broken_after(source: Path, prop: str, steps: Sequence[str]) -> str:
    """Replay `steps` and return why the property `prop` is violated, or "" if it holds.

    The program's real handlers run on private memory. A step that the program rejects changes
    nothing. If the steps name nodes, they run on two nodes. The property is violated if it is for
    some responses and random numbers.

    Raises ValueError if the program cannot be loaded, or the property or a step is unknown.
    """
    program, manifest = _loaded(source)
    program = _with_tests(program, manifest)
    program = as_verified(program)
    explorer = ProgramExplorer(program, manifest)
    wanted = next((candidate for candidate in explorer.props.all if candidate.name == prop), None)
    if wanted is None:
        raise ValueError(f"{source} has no such property: {prop}")
    environment = TWO_NODES if any(map(_ON_NODES.search, steps)) else FAULTS
    try:
        with explorer.model(environment, [wanted]) as model:
            # Recording the tests makes their users and their data known to the model.
            if environment == TWO_NODES:
                list(ScenarioTraces(model).reachable())
            else:
                list(ScenarioTraces(model).with_data(()))
            return model.replay(model.props[0], map(with_uuids, steps))
    finally:
        explorer.close()


def stuck_after(
    source: Path,
    steps: Sequence[str],
    *,
    machine: str,
    state: str = "",
    goals: Sequence[str] = (),
    start: str = "",
    is_final: bool = False,
) -> bool:
    """Return whether `steps` can leave an entity in `state` forever or, without one, in a cycle.

    `machine` is `Cell.machine`, and the entity reaches none of `goals` after `start`. Raises
    ValueError if the program cannot be loaded, or lacks the machine.
    """
    with liveness_search(*_loaded(source), *machine.rsplit(".", 1)) as search:
        return search.replay(
            LivenessTarget(goals, start, [state], loops=not state), steps, is_final
        )


def _with_tests(program: Program, manifest: Manifest) -> Program:
    """Return the program with its files in `tests/`, unless the search skips those."""
    main, files = with_test_files(program.source.path)
    loaded = load(main, files).program if files else None
    tested = with_fixtures_as_test_cells(loaded, program) if loaded else None
    if tested is None or any(
        problem.severity is Severity.ERROR for problem in check(tested, manifest)
    ):
        return program
    return tested


def _loaded(source: Path) -> tuple[Program, Manifest]:
    if (program := load(source).program) is None:
        raise ValueError(f"cannot read {source}")
    return program, load_manifest(source)[0]
