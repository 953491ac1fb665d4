"""Counterexample replay, called by the tests that `verify --emit-tests` generates."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from ..frontend.load import load
from ..manifest import load_manifest
from ..verify.data_rules import with_rules
from .explorer import ProgramExplorer
from .replicas import NODES as NAMES
from .search_schedule import FAULTS, NODES
from .trace_step import current_title

_ON_NODES = re.compile(rf" on ({'|'.join(NAMES)})(, [^()]*)?$")


def broken_after(source: Path, prop: str, steps: Sequence[str]) -> str:
    """Replay `steps` and return why the property `prop` is violated, or "" if it holds.

    The program's real handlers run on private memory. A step that the program rejects changes
    nothing. If the steps name nodes, they run on two nodes. The property is violated if it is for
    some responses and random numbers.

    Raises ValueError if the program cannot be loaded, or the property or a step is unknown.
    """
    program, (manifest, _) = load(source).program, load_manifest(source)
    if program is None:
        raise ValueError(f"cannot read {source}")
    program, _ = with_rules(program, manifest)
    explorer = ProgramExplorer(program, manifest)
    wanted = next((one for one in explorer.props.all if one.name == prop), None)
    if wanted is None:
        raise ValueError(f"{source} has no such property: {prop}")
    environment = NODES if any(map(_ON_NODES.search, steps)) else FAULTS
    try:
        with explorer.model(environment, [wanted]) as model:
            return model.replay(model.props[0], map(current_title, steps))
    finally:
        explorer.close()
