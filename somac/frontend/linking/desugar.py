"""The passes that turn the parsed files into the program that later phases see.

The formatter works on single files before this step, and so keeps what was written.
"""

from collections.abc import Callable, Sequence
from os.path import relpath
from pathlib import PurePath

from .. import nodes as n
from ..ast_walk import rewrite
from ..declarations.absent_callers import with_absence_guards
from ..declarations.admitted_roles import with_admitted_roles
from ..declarations.cell_guards import with_cell_guards
from ..declarations.foreign_keys import with_foreign_key_rules
from ..declarations.identity_handlers import with_identity_handlers
from ..declarations.migrations import with_conversion_handlers
from ..declarations.policies import with_policy_handlers
from ..declarations.row_rules import with_row_rules
from ..declarations.settings import with_setting_calls, with_settings_cell
from ..declarations.tenant_roles import with_membership_test, with_role_handler
from ..declarations.tenant_slots import with_global_marks, with_tenant_fields, with_tenant_isolation
from ..diagnostics import Diagnostic
from ..expansion.constant_defaults import with_defaults
from ..expansion.derived_records import with_derived_records
from ..expansion.type_forms import with_plain_types
from ..program import Program
from ..source import Span
from ..syntax.pipes import pipe_as_call
from .name_expansion import with_names_expanded
from .slot_names import with_slot_names

Outcome = tuple[Program, list[Diagnostic]]
Pass = Callable[[Program], Program | Outcome]
"""Returns the rewritten program. A pass that can fail also returns its errors."""


def desugar(
    program: Program, modules: Sequence[n.Module], lower_pages: Pass = lambda program: program
) -> Outcome:
    """Return the program without sugar, and the errors.

    `modules` supply the top-level tests, settings and constants. `lower_pages` is a parameter
    because it needs later phases.
    """
    errors: list[Diagnostic] = []
    for group in _passes(modules, lower_pages):
        for run in group:
            result = run(program)
            program, added = (result, []) if isinstance(result, Program) else result
            errors += added
        if errors:
            break
    return program, errors


def _passes(modules: Sequence[n.Module], lower_pages: Pass) -> Sequence[Sequence[Pass]]:
    """Return the passes in order. Each group relies on the earlier ones having found no errors."""
    return (
        (
            lambda program: _with_test_cells(program, modules),
            lambda program: with_settings_cell(program, modules),
            with_plain_types,
            with_cell_guards,
            with_slot_names,
            with_role_handler,
        ),
        (
            with_identity_handlers,
            _with_conversion_handlers,
            with_row_rules,
            with_policy_handlers,
            lambda program: with_names_expanded(program, modules),
            _with_pipes_as_calls,
        ),
        (lower_pages,),
        (with_derived_records,),
        (with_global_marks, with_foreign_key_rules, with_tenant_fields),
        (with_membership_test, with_tenant_isolation, with_admitted_roles),
        (with_absence_guards, with_setting_calls, with_defaults),
    )


def _with_test_cells(program: Program, modules: Sequence[n.Module]) -> Program:
    for module in modules:
        if module.tests:
            program = program.with_cells((*program.cells, _test_cell(program, module.tests)))
    return program


def _test_cell(program: Program, tests: tuple[n.Test, ...]) -> n.Cell:
    """Return a test cell for the top-level tests of one file, which reports show by its path."""
    first = tests[0].span
    name = PurePath(relpath(first.source.path, PurePath(program.source.path).parent)).as_posix()
    if name.isidentifier():  # a file without an extension could have the name of a cell
        name = f"./{name}"
    word = Span(first.source, first.start, first.start + len("test"))
    whole = Span(first.source, first.start, tests[-1].span.end)
    return n.Cell("test", name, tests, name_span=word, span=whole)


def _with_conversion_handlers(program: Program) -> Program:
    return program.with_cells(tuple(map(with_conversion_handlers, program.cells)))


def _with_pipes_as_calls(program: Program) -> Program:
    return program.with_cells(tuple(rewrite(cell, pipe_as_call) for cell in program.cells))
