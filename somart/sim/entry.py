"""What `soma simulate` uses of the simulator."""

from .failure_minimizer import Minimiser, format_only_option, with_only
from .fault_schedule import FORGET_MS, KINDS
from .history_file import write_operations
from .random_clients import EntryPoint, entry_points_of
from .simulation import SimulationResult, SimulationSettings, faults_of, simulate
from .state_machine_checks import AllRules, StateMachineRules
from .trace_diagram import render
from .workload_selection import build_simulation_target

__all__ = [
    "FORGET_MS",
    "KINDS",
    "AllRules",
    "EntryPoint",
    "Minimiser",
    "SimulationResult",
    "SimulationSettings",
    "StateMachineRules",
    "build_simulation_target",
    "entry_points_of",
    "faults_of",
    "format_only_option",
    "render",
    "simulate",
    "with_only",
    "write_operations",
]
