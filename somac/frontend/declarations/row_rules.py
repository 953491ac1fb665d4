"""Turns `rule "…" for row in slot where guard { condition }` into an expression.

`row in a` becomes `a.values |> all(row => !guard || condition)`. With a key or a change, it is
`a.keys |> all(key => { let old = a.get(key)  let row = a.get(key)  … })`. A second range becomes
`!(b.values |> any(other => guard && !condition))`, for which the planner finds an index.
See design/schemas.md.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import reduce
from typing import NamedTuple

from .. import nodes as n
from ..ast_walk import conjuncts, rewrite, walk
from ..base.spelling import nearest
from ..diagnostics import Diagnostic, Severity
from ..expansion.builtin_types import has_int_keys
from ..program import Program, bare_name, slots_of
from ..source import NOWHERE, Span
from ..syntax.printer import type_text

_KEY = "_row_key"


class Change(NamedTuple):
    """The parts of a rule about changes. `test` must hold for each key whose row has changed.

    `old` is the only read that sees the state before the transaction.
    """

    slot: str
    test: n.Lambda
    old: n.Method


class _Invalid(Exception):
    """The arguments are a node, its problem and the fix."""


def change_of(value: n.Node) -> Change:
    """Return the parts of the expression of a rule that is `of_changes`."""
    test = next(one for one in walk(value) if isinstance(one, n.Lambda))
    old = next(one for one in walk(test) if isinstance(one, n.Method))
    assert isinstance(old.target, n.Name)
    return Change(bare_name(old.target.name), test, old)


def with_row_rules(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with each `for` of a rule expanded, and the errors of invalid ones."""
    errors: list[Diagnostic] = []

    def section(owner: n.Cell, one: n.Section) -> Iterator[n.Section]:
        if isinstance(one, n.Interior):
            yield replace(one, cells=tuple(map(cell, one.cells)))
        elif not isinstance(one, n.DataRule):
            yield one
        elif isinstance(found := expanded(program, owner, one), Diagnostic):
            errors.append(found)
        else:
            yield found

    def cell(one: n.Cell) -> n.Cell:
        return replace(one, sections=tuple(*section(one, old) for old in one.sections))

    rules = (x for one in program.all_cells for x in one.sections if isinstance(x, n.DataRule))
    if not any(isinstance(rule.value, n.ForRows) for rule in rules):
        return program, []
    return program.with_cells(tuple(map(cell, program.cells))), errors


def expanded(program: Program, cell: n.Cell, rule: n.DataRule) -> n.DataRule | Diagnostic:
    """Return a rule of `cell` without its `for`, or the error."""
    if not isinstance(rows := rule.value, n.ForRows):
        return rule
    try:
        _check(program, rows)
        slots = [_slot(program, cell, one) for one in rows.ranges]
    except _Invalid as invalid:
        node, problem, fix = invalid.args
        message = f'invalid rule "{rule.name}": {problem}'
        return Diagnostic("E118", Severity.ERROR, message, node.span, fix=fix)
    first, test = rows.ranges[0], _expression(rows.body)
    key = _looked_up(program, rows, *slots) if slots[1:] else None
    if slots[1:] and key is None:
        broken: n.Expr = n.Unary("!", test)
        guard = rows.guard and _links_first(rows, rows.guard, slots)
        broken = n.Binary("&&", guard, broken) if guard else broken
        test = n.Unary("!", _quantified(program, "any", rows.ranges[1], slots[1], broken))
    else:
        test = n.Binary("||", n.Unary("!", rows.guard), test) if rows.guard else test
        if key:
            test = _expression(n.Block((key, *_with_row("all", rows.ranges[1], slots[1], test))))
    whole = replace(_quantified(program, "all", first, slots[0], test), span=rows.span)
    start = Span(rows.span.source, rows.body.span.start, rows.body.span.start)
    whole = rewrite(whole, lambda one: replace(one, span=start) if one.span is NOWHERE else one)
    annotations = (*rule.annotations, n.CHANGES) if first.old else rule.annotations
    return replace(rule, value=whole, annotations=annotations)


def _check(program: Program, rows: n.ForRows) -> None:
    for one in rows.ranges[2:]:
        raise _Invalid(one, "it ranges over more than two slots", "look the row up: `slot[key]`")
    for one in (one for one in rows.ranges[1:] if one.old):
        raise _Invalid(one, "only the first range can be a change", "swap the two ranges")
    names = [x for one in rows.ranges for x in (one.key, one.old, one.row) if x is not None]
    for at, name in enumerate(names):
        if name in names[:at] or name.name in program.slots:
            raise _Invalid(name, f"the name '{name.name}' is already in use", "choose another")
    for node in (node for node in walk(rows) if node == n.Name("_id")):
        raise _Invalid(node, "a rule with `for` has no `_id`", "write `for (id, row) in …`")
    for node in walk(rows, lambda one: not isinstance(one, n.Lambda)):
        if isinstance(node, n.Return):
            raise _Invalid(node, "it cannot `return`", "end the block with the condition")


def _slot(program: Program, cell: n.Cell, rows: n.RowRange) -> n.Slot:
    name = rows.slot.name
    if not program.slots_for(cell, name):
        near = nearest(name, program.slot_spellings)
        fix = f"write `{near}`" if near else "name a Map or List slot"
        raise _Invalid(rows.slot, f"there is no slot '{name}'", fix)
    slot = slots_of(cell).get(name) or program.slots_for(cell, name)[0][1]
    if slot.type.name == "List" and (rows.key or rows.old):
        problem = f"the rows of the List '{name}' have no keys and never change"
        raise _Invalid(rows, problem, f"write `for {rows.row.name} in {name}`")
    return slot


def _expression(block: n.Block) -> n.Expr:
    match block.statements:
        case (n.ExprStmt(value),):
            return value
    return n.If(n.Bool(True), block, n.Block((n.ExprStmt(n.Bool(True)),)), is_operand=True)


def _quantified(
    program: Program, builtin: str, rows: n.RowRange, slot: n.Slot, test: n.Expr
) -> n.Expr:
    """Return a call of `all` or `any` that applies a test to a range."""
    span = Span(rows.span.source, rows.span.start, max(one.span.end for one in walk(test)))
    if rows.key or rows.old:
        typed: list[n.Stmt] = []
        is_int = [one.name for one in slot.type.args[:-1]] == ["Int"]
        if rows.key and is_int and not has_int_keys(program, slot.type):  # `.keys` has Strings
            typed.append(
                n.Let(rows.key.name, n.Call("to_int", (n.Name(_KEY),)), span=rows.key.span)
            )
            test = _unless_unit(rows.key, builtin == "any", test)
            rows = replace(rows, key=None)
        *reads, result = _with_row(builtin, rows, slot, test)
        block = n.Block((*reads, *typed, result), span=span)
        part, function = "keys", n.Lambda(_key(rows), block, span=span)
    else:
        part = "list" if slot.type.name == "List" else "values"
        function = n.Lambda(rows.row.name, test, span=span)
    source = n.Field(rows.slot, part, span=rows.slot.span)
    return n.Call(builtin, (source, function), piped=True, span=span)


def _key(rows: n.RowRange) -> str:
    return rows.key.name if rows.key else _KEY


def _with_row(builtin: str, rows: n.RowRange, slot: n.Slot, test: n.Expr) -> Iterator[n.Stmt]:
    """Yield the statements that read the row of a key and test it."""
    for name in filter(None, (rows.old, rows.row)):
        read = n.Method(replace(rows.slot), "get", (n.Name(_key(rows)),), span=rows.slot.span)
        yield n.Let(name.name, read, span=name.span)
    if not (rows.old or _may_hold_unit(slot)):
        test = _unless_unit(rows.row, builtin == "all", test)
    yield n.ExprStmt(test)


def _unless_unit(name: n.Name, result: bool, test: n.Expr) -> n.Expr:
    """Return an expression that is `result` if a variable is `()`, and `test` otherwise."""
    join, op = ("||", "==") if result else ("&&", "!=")
    return n.Binary(join, n.Binary(op, n.Name(name.name), n.Unit()), test)


def _may_hold_unit(slot: n.Slot) -> bool:
    return all(row.optional or row.name == "Any" for row in slot.type.args[-1:])


def _links_first(rows: n.ForRows, guard: n.Expr, slots: list[n.Slot]) -> n.Expr:
    """Turn `i != j && a.room == b.room` into `a.room == b.room && i != j`.

    With a named key, the planner uses an index only for the tests at the start of the guard.
    """
    first, second = rows.ranges
    if not second.key or first.old or any(map(_may_hold_unit, slots)):
        return guard

    def is_link(test: n.Expr) -> bool:
        match test:
            case n.Binary("==", n.Field(left) | left, n.Field(right) | right):
                pairs = ((left, right), (right, left))
                return any(x == second.row and y in (first.row, first.key) for x, y in pairs)
        return False

    tests = [*conjuncts(guard)]
    ordered = sorted(tests, key=lambda test: not is_link(test))
    if ordered == tests:
        return guard
    return reduce(lambda left, right: n.Binary("&&", left, right, span=guard.span), ordered)


def _looked_up(program: Program, rows: n.ForRows, outer: n.Slot, inner: n.Slot) -> n.Let | None:
    """Return `let key = row.field` if the guard begins with that equality, which saves a scan."""
    (first, second), guard = rows.ranges, rows.guard
    while isinstance(guard, n.Binary) and guard.op == "&&":
        guard = guard.left
    if not (isinstance(guard, n.Binary) and guard.op == "==" and second.key and outer.type.args):
        return None
    record = program.records.get(outer.type.args[-1].name)
    known: list[tuple[n.Expr | None, n.TypeRef]] = [(first.key, outer.type.args[0])]
    known += [(n.Field(first.row, one.name), one.type) for one in record.fields] if record else []
    if first.old or _may_hold_unit(inner):
        return None
    keys = [value for value, of in known if type_text(of) == type_text(inner.type.args[0])]
    for key, value in ((guard.left, guard.right), (guard.right, guard.left)):
        if key == second.key and value in keys:
            return n.Let(second.key.name, rewrite(value, replace), span=second.key.span)
    return None
