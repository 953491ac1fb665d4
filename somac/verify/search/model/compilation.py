"""Compiles a program once for all its searches and for the replays of their counterexamples."""

from __future__ import annotations

from dataclasses import replace
from types import ModuleType
from typing import NamedTuple
lazy import ast

lazy from somart.core.txn.program import ProgramSpec

from ....codegen import generate
from ....codegen.descriptions.row_bounds import is_declared_bounded
from ....codegen.in_memory import modules_of
from ....compiled_program import Purpose
from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.catalogue.slot_operations import HISTORY
from ....frontend.program import Program
from ....manifest import Manifest
from ....plan.pipelines import pipelines_of
from ....properties.data_rules import as_handlers, has_properties
from ....properties.per_manifest import per_manifest
from ....resolve.access.policies import policies_of
from ....resolve.code.callgraph import call_graph
from ....resolve.code.effects import effects_of
from ....resolve.code.page_parts import only_draws
from ....resolve.code.scenario_helpers import with_most_scenario_helpers
from ....resolve.stored.stored_names import without_former_names
from .guard_log import GuardLog
from .properties import with_compared_values
from .row_histories import READ_SLOTS


class CompiledProgram(NamedTuple):
    """A loaded program, its `rules` by the names of their handlers, and the log of its guards."""

    spec: ProgramSpec
    rules: dict[str, n.DataRule]
    guard_log: GuardLog


@per_manifest
def compiled_program(program: Program, manifest: Manifest) -> CompiledProgram:
    """Compile a program for the searches about liveness, rules and policies."""
    is_checked = has_properties(program, manifest)
    rules: dict[str, n.DataRule] = {}
    runnable = program  # Reusing the object keeps the cached result of `resolve`.
    if is_checked:
        # Helpers run as part of their tests wherever they can, so that their calls are recorded.
        runnable, rules = as_handlers(with_compared_values(with_most_scenario_helpers(program)))
    runnable = without_former_names(runnable)
    if is_checked:  # A state has a few rows, which a scan reads faster than a planned query.
        graph = call_graph(runnable)
        # A `[bounded]` handler keeps its plans, because its reads are compared with its bound.
        bounded = graph.reachable(filter(is_declared_bounded, graph.bodies))
        pipelines_of(runnable).listing &= {id(body.root) for body in bounded}
    guard_log = GuardLog()
    modules = modules_of(
        generate(runnable, manifest, runtime="somart", purpose=Purpose.WITHOUT_DATABASE)
    )
    # No search tries to pass the conditions of a test, or those that only draw a page.
    bodies = call_graph(program).bodies
    plain = {x.cell.name for x in bodies if x.cell.kind == "test" or only_draws(program, x)}

    def instrumented(module: ModuleType, python: str) -> ast.Module | str:
        is_plain = any(f"\nclass {name}(" in python for name in plain)
        return python if is_plain else guard_log.instrumented(module, python)

    spec = modules.load(instrumented if is_checked or policies_of(program) else None)
    # History is not state, except that of the slots whose `history` the program reads.
    reads = effects_of(program).in_bodies(bodies, Effect.READ_SLOT)
    read = {use.slot[1].name for use in reads if use.slot and use.name == HISTORY}
    without_history = replace(spec.manifest, history={"keep": 0, READ_SLOTS: read})
    return CompiledProgram(replace(spec, manifest=without_history), rules, guard_log)
