"""Chooses between a cluster simulation and a standalone one for a program."""

from collections.abc import Sequence
from functools import partial

from ..core.txn.program import ProgramSpec
from .cluster_clients import ClusterWorkload
from .cluster_node import SimulatedMember
from .machine import Factory
from .random_clients import ClientWorkload, EntryPoint
from .simulated_app import StandaloneProcess
from .state_machine_checks import AllRules


def build_simulation_target(
    spec: ProgramSpec, entries: Sequence[EntryPoint], rules: AllRules | None = None
) -> tuple[Factory, ClientWorkload]:
    """Return a process factory for a program, and the workload that calls and checks it."""
    if any(cell.soma_scale is not None for cell in spec.all_cells):
        return partial(SimulatedMember, spec=spec), ClusterWorkload(spec, entries, rules)
    return partial(StandaloneProcess, spec=spec), ClientWorkload(spec, entries, rules)
