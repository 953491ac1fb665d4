"""Turns the condition of each row policy into a private handler (design/serving.md).

The handler takes the caller, the key and the row, or for `old -> new` both rows.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from .. import nodes as n
from ..ast_walk import rewrite
from ..base.spelling import nearest
from ..catalogue.annotations import Target, annotation_fix, annotations_of
from ..diagnostics import Diagnostic, Severity
from ..program import REQUEST, Program, handlers_of, sections, slots_of
from ..source import Span

CALLER = "caller"
CALLER_FIELDS = ("user", "roles", "claims")
READ = "read"
WRITES = ("insert", "update", "delete")
EXCEPT_CASCADE = "except_cascade"
"""The annotation that accepts that a cascade deletes rows which the policy would protect."""
ANY_CALLER = "any_caller"
"""The annotation that accepts a lookup, or a right to write, that is the same for all callers."""
_HANDLER_PREFIX = "_policy_"


def is_policy_handler(name: str) -> bool:
    """Return whether a handler holds the condition of a policy."""
    return name.startswith(_HANDLER_PREFIX)


def named_operations(policy: n.Policy) -> tuple[str, ...]:
    """Return the operations that the annotations of a policy name."""
    marks = {*policy.annotations, *(WRITES if "write" in policy.annotations else ())}
    return tuple(one for one in (READ, *WRITES) if one in marks)


def operations_of(policy: n.Policy) -> tuple[str, ...]:
    """Return the operations that a policy restricts. Without any mark, all that it can."""
    return named_operations(policy) or (WRITES if policy.of_changes else (READ, *WRITES))


def with_policy_handlers(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with a handler for each policy, and the errors of invalid ones."""
    errors: list[Diagnostic] = []

    def cell(owner: n.Cell) -> n.Cell:
        found: list[n.Section] = []
        handlers: list[n.Handler] = []
        for one in owner.sections:
            if isinstance(one, n.Interior):
                one = replace(one, cells=tuple(map(cell, one.cells)))
            elif isinstance(one, n.Policy) and one.rows is not None:
                if problem := next(_problems(program, owner, one, one.rows), None):
                    node, text, fix = problem
                    message = f'invalid policy "{one.name}": {text}'
                    errors.append(Diagnostic("E119", Severity.ERROR, message, node.span, fix=fix))
                    continue
                handlers.append(policy_handler(program, owner, one, len(handlers) + 1))
                one = replace(one, rows=None, handler=handlers[-1].name)
            found.append(one)
        return replace(owner, sections=(*found, *handlers))

    if not any(sections(one, n.Policy) for one in program.all_cells):
        return program, []
    return program.with_cells(tuple(map(cell, program.cells))), errors


def _problems(
    program: Program, cell: n.Cell, policy: n.Policy, rows: n.ForRows
) -> Iterator[tuple[n.Node, str, str]]:
    first, slots = rows.ranges[0], slots_of(cell)
    for mark in policy.annotations:
        if mark == "admits":
            yield policy, "`admits` names no role", "write `admits(Role)`"
        elif mark not in annotations_of(Target.POLICY):
            yield policy, f"unknown annotation '{mark}'", annotation_fix(mark, Target.POLICY)
    for other in rows.ranges[1:]:
        yield other, "it ranges over more than one slot", "look the row up: `slot[key]`"
    if rows.guard is not None:
        yield rows.guard, "`where` would leave the other rows open", "move it into the condition"
    if policy.slot not in slots:
        near = nearest(policy.slot, slots)
        fix = f"write `{near}`" if near else "declare the policy in the cell of its slot"
        yield first.slot, f"cell '{cell.name}' has no slot '{policy.slot}'", fix
    elif slots[policy.slot].type.name == "List" and (first.key or first.old):
        problem = f"the rows of the List '{policy.slot}' have no keys and never change"
        yield first, problem, f"write `for {first.row.name} in {policy.slot}`"
    if first.old and READ in policy.annotations:
        yield first, "a read has no old and new row", "write a separate policy with `[read]`"
    names = [one for one in (first.key, first.old, first.row) if one is not None]
    for at, name in enumerate(names):
        if name in names[:at] or name.name in (CALLER, *program.slots):
            yield name, f"the name '{name.name}' is already in use", "choose another"


def policy_handler(program: Program, cell: n.Cell, policy: n.Policy, number: int) -> n.Handler:
    """Return the handler of a policy. `number` tells it from others of the same slot."""
    assert policy.rows is not None
    first, operations = policy.rows.ranges[0], operations_of(policy)
    start = _start(policy)
    untyped = n.TypeRef("Any")
    key, row = (untyped, untyped, *slots_of(cell)[policy.slot].type.args)[-2:]
    param = partial(condition_param, policy)
    params = [
        caller_param(program, policy),
        param(first.key, key) if first.key else param(n.Name("_row_key", span=start), untyped),
        *([param(first.old, row, "insert" in operations)] if first.old else []),
        param(first.row, row, policy.of_changes and "delete" in operations),
    ]
    name = unused_handler_name(cell, f"{_HANDLER_PREFIX}{number}_{policy.slot}")
    result = n.TypeRef("Bool", span=start)
    return n.Handler(name, tuple(params), (), policy.rows.body, result, span=policy.span)


def condition_param(
    owner: n.Policy | n.Tenant, name: n.Name, declared: n.TypeRef, optional: bool = False
) -> n.Param:
    """Return a parameter of the handler that a declaration becomes."""
    declared = replace(declared, optional=declared.optional or optional, constraints=())
    declared = rewrite(declared, lambda node: replace(node, span=_start(owner)))
    return n.Param(name.name, declared, span=name.span)


def caller_param(program: Program, owner: n.Policy | n.Tenant) -> n.Param:
    is_shadowed = REQUEST in program.records or REQUEST in program.sums
    declared = n.TypeRef("Any" if is_shadowed else REQUEST)
    return condition_param(owner, n.Name(CALLER, span=_start(owner)), declared)


def unused_handler_name(cell: n.Cell, name: str) -> str:
    while name in handlers_of(cell):
        name += "_"
    return name


def _start(node: n.Node) -> Span:
    return Span(node.span.source, node.span.start, node.span.start)
