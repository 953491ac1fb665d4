"""Checks `[was old]` and the defaults of record fields (design/schemas.md)."""

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.constant_defaults import has_named_default
from ...frontend.program import Program, handlers_of, sections, slots_of
from ...resolve.stored.stored_names import Named, stored_name, stored_names
from ..context import CheckContext, diagnose, error
from ..types.literal_types import type_mismatches
lazy from ...resolve.stored.constant_values import default_problem

Group = Iterable[tuple[Named, str]]
"""Declarations, each with a stored name that no other of them may have."""


def check_former_names(context: CheckContext) -> Iterator[Diagnostic]:
    """Report former names that are in use or misplaced, and defaults without a value."""
    yield from former_name_errors(context.program)
    for cell in context.program.all_cells:
        for param in (*handler.params for handler in sections(cell, n.Handler)):
            yield from _unevaluated_constant(param, context.program)


def former_name_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the errors of `check_former_names`, which also keep a program from running."""
    names, cells = stored_names(program), program.all_cells
    # Values are translated by their declared type, so an old and a new type can share a name.
    taken = {names.path(cell) for cell in cells if cell.kind != "type"}
    yield from _clashes((cell, names.path(cell)) for cell in cells if names.path(cell) in taken)
    yield from _clashes((s, names.of(c, s)) for c in cells for s in slots_of(c).values())
    yield from _clashes((h, names.of(c, h)) for c in cells for h in handlers_of(c).values())
    yield from _clashes((m, names.of(c, m)) for c in cells for m in sections(c, n.Machine))
    yield from _qualified(cells)
    for cell in cells:
        for machine in sections(cell, n.Machine):
            yield from _states(machine)
        variants = [*block.variants for block in sections(cell, n.Variants)]
        fields = [*record.fields for record in sections(cell, n.RecordFields)]
        members: list[Named] = [*variants, *fields]
        yield from _clashes((one, stored_name(one)) for one in members)
        yield from _qualified(members)
        for field in fields:
            yield from _default(field, program)
        for param in (*handler.params for handler in sections(cell, n.Handler)):
            if param.default and param.default.span.text.startswith(("[", "{")):
                yield from (one for one in _default(param, program) if one.code == "E382")


def _unevaluated_constant(param: n.Param, program: Program) -> Iterator[Diagnostic]:
    """Report a default without a value."""
    if param.default is None or isinstance(param.default, n.Unit | n.Bool | n.Int):
        return
    if has_named_default(param) and (problem := default_problem(param, program)):
        name = param.default.span.text
        message = f"'{param.name}' cannot default to '{name}': {problem}"
        fix = f"write a literal, or make the parameter optional and use `{param.name} ?? {name}`"
        yield diagnose("W384", message, param.default, fix)


def _clashes(group: Group) -> Iterator[Diagnostic]:
    seen: dict[str, Named] = {}
    for node, stored in group:
        other = seen.setdefault(stored, node)
        if other is not node and (was := node.was or other.was) is not None:
            message = f"'{other.name}' and '{node.name}' would both be stored as '{was.name}'"
            fix = f"remove the old declaration, or give the other one a new `[was {was.name}_2]`"
            yield error("E380", "other", message, was, fix)


def _qualified(nodes: Iterable[Named]) -> Iterator[Diagnostic]:
    for node in nodes:
        if node.was is not None and "." in node.was.name:
            message = "only a slot, a state machine or a handler can come from another cell"
            yield error("E381", "other", message, node.was, f"write `[was {stored_name(node)}]`")


def _states(machine: n.Machine) -> Iterator[Diagnostic]:
    ends = (state for one in machine.transitions for state in (one.source, one.target))
    states = {machine.initial, *ends}
    plain = states - {one.name for one in machine.renamed}
    yield from _qualified(machine.renamed)
    yield from _clashes((one, stored_name(one)) for one in machine.renamed)
    for one in machine.renamed:
        if one.name not in states:
            message = f"state machine '{machine.name}' has no state '{one.name}'"
            yield error("E381", "other", message, one, "use the new name in the transitions")
        elif stored_name(one) in plain:
            message = f"'{one.was.name}' and '{one.name}' would both be stored as '{one.was.name}'"
            yield error("E380", "other", message, one.was, "use the new name in the transitions")


def _default(field: n.Param, program: Program) -> Iterator[Diagnostic]:
    if field.default is None:
        return
    problem = default_problem(field, program)
    if problem or field.default == n.Unit():
        message = f"invalid default for '{field.name}': {problem or 'it is `()`'}"
        if problem:
            fix = "write a constant of its type"
        elif field.type.optional or field.type.name == "Any":
            fix = "remove `= ()`: this field is already `()` if it is omitted"
        else:
            fix = "make the type optional instead"
        yield error("E382", "other", message, field.default, fix)
    for misfit in type_mismatches(field.type, field.default, program):
        message = f"invalid default for '{field.name}': {misfit.problem}"
        yield error("E187", "other", message, field, misfit.fix)
