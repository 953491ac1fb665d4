"""Counterexample replay, called by the tests that `verify --emit-tests` generates."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from ..frontend.load import load
from ..manifest import load_manifest
from ..verify.data_rules import with_rules
from .explorer import ProgramExplorer
from .external_stubs import sandboxed
from .fault_injection import FaultInjector
from .input_values import IDS, ValueGenerator
from .replicas import NODES
from .trace_runner import replay_violation

_ON_NODES = re.compile(rf" on ({'|'.join(NODES)})(, [^()]*)?$")


def broken_after(source: Path, demand: str, steps: Sequence[str]) -> str:
    """Replay `steps` and return why the property `demand` is violated, or "" if it holds.

    The program's real handlers run on private memory. A step that the program rejects changes
    nothing. If the steps name nodes, they run on two nodes.

    Raises ValueError if the program cannot be loaded, or the property or a step is unknown.
    """
    program, (manifest, _) = load(source).program, load_manifest(source)
    if program is None:
        raise ValueError(f"cannot read {source}")
    program, _ = with_rules(program, manifest)
    place = ProgramExplorer(program, manifest)
    wanted = next((one for one in place.demands.all if one.name == demand), None)
    if wanted is None:
        raise ValueError(f"{source} does not demand: {demand}")
    if any(map(_ON_NODES.search, steps)):
        place.world.close()
        with place.nodes(2, {demand}) as nodes:
            nodes.actions.allow(steps)
            return nodes.violation_after(steps)
    world = place.world
    actions = FaultInjector(world, program, ValueGenerator(place.hints, count=len(IDS)))
    actions.allow(steps)
    try:
        with sandboxed(world.luck):
            return replay_violation(wanted, steps, world, actions)
    finally:
        world.close()
