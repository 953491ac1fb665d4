"""Turns the backfills of a migration file into helpers (design/schemas.md).

    use used: Map<Int, Bool>
    backfill (id, order) in orders { used.set(id, true) }

becomes a helper with the parameters `order` and `id`, in which `used.set` is a call of
`BACKFILL_SLOT`. The file's slots are not those of the program, so only the planner sees them.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..catalogue.builtins import BACKFILL_SLOT
from ..diagnostics import Diagnostic, Severity
from ..syntax.shorthands import type_value

_OPERAND_COUNTS = {"get": 1, "has": 1, "set": 2, "delete": 1, "keys": 0, "values": 0, "len": 0}
WRITES = ("set", "delete")


def with_backfill_helpers(migration: n.Migration) -> tuple[n.Migration, list[Diagnostic]]:
    """Return a parsed migration whose backfills have moved into helpers, and the errors."""
    uses = {local_name(migration, use): use for use in migration.uses}
    errors = list(_declaration_errors(migration, uses))
    if errors or not uses:
        return migration, errors
    backfills = []
    helpers = list(migration.helpers)
    for step in migration.backfills:
        assert step.body is not None
        if not step.body.statements:  # a draft whose `todo` was deleted must not cause downtime
            continue
        name = f"backfill_{step.source}"
        while any(helper.name == name for helper in helpers):
            name += "_"
        key, row = _types_of(uses[step.source])
        params = n.Param(step.row, row, span=step.span), n.Param(step.key, key, span=step.span)
        helpers.append(n.Handler(name, params, (), step.body, span=step.span))
        backfills.append(replace(step, body=None, handler=name))
    qualified = {(use.cell or migration.cell, use.name): name for name, use in uses.items()}

    def lower(node: n.Node) -> n.Node:
        match node:
            case n.Field(n.Name(cell), slot) if (cell, slot) in qualified:
                return n.Name(qualified[cell, slot], span=node.span)
        return _lowered(node, uses)

    lowered = [rewrite(helper, lower) for helper in helpers]
    errors = [*_misuses(helper, uses) for helper in lowered]
    return replace(migration, backfills=(*backfills,), helpers=(*lowered,)), errors


def local_name(migration: n.Migration, use: n.SlotUse) -> str:
    """Return what a migration calls a slot. That has its cell only if another has its name."""
    has_namesake = any(x.name == use.name and x.cell != use.cell for x in migration.uses)
    return f"{use.cell}.{use.name}" if use.cell and has_namesake else use.name


def slot_operation(node: n.Node) -> tuple[str, str] | None:
    """Return the slot and the operation, if `node` is a lowered use of a backfill's slot."""
    match node:
        case n.Call(BACKFILL_SLOT.name, (n.Str(slot), n.Str(operation), *_)):
            return slot, operation
    return None


def slot_types(node: n.Node) -> tuple[n.Expr, ...]:
    """Return the arguments that stand for types, if `node` is such a use."""
    return node.args[2:4] if isinstance(node, n.Call) and slot_operation(node) else ()


def _types_of(use: n.SlotUse) -> tuple[n.TypeRef, n.TypeRef]:
    """Return the types of a slot's keys and rows as copies, since phases tell nodes by identity."""
    key, row = (rewrite(ref, replace) for ref in use.type.args)
    return key, row


def _lowered(node: n.Node, uses: Mapping[str, n.SlotUse]) -> n.Node:
    if not (isinstance(node, n.Method | n.Field) and isinstance(node.target, n.Name)):
        return node
    slot = node.target.name
    operation = "get" if node.name == "[]" else node.name
    operands = node.args if isinstance(node, n.Method) else ()
    if slot not in uses or _OPERAND_COUNTS.get(operation) != len(operands):
        return node
    names = (n.Str(name, (name,), span=node.span) for name in (slot, operation))
    types = map(type_value, _types_of(uses[slot]))
    return n.Call(BACKFILL_SLOT.name, (*names, *types, *operands), span=node.span)


def _error(message: str, node: n.Node, fix: str) -> Diagnostic:
    return Diagnostic("E415", Severity.ERROR, message, node.span, fix=fix)


def _declaration_errors(
    migration: n.Migration, uses: Mapping[str, n.SlotUse]
) -> Iterator[Diagnostic]:
    for use in migration.uses:
        if uses[local_name(migration, use)] is not use:
            yield _error(f"slot '{use.name}' is declared twice", use, "remove one `use`")
        elif use.type.name != "Map" or len(use.type.args) != 2:
            fix = f"write `{use.name}: Map<Key, Row>`"
            yield _error("a backfill can use only Maps with declared types", use, fix)
        elif not use.cell and use.after is not None:
            fix = f"write `use {use.name}: …`, without `[after]`"
            yield _error(f"'{use.name}' belongs to the migration's own cell", use, fix)
        elif use.cell and use.after is None:
            fix = f"add `[after N]`, where N is the last migration of {use.cell}, or 0"
            yield _error(f"the backfill must say which version of '{use.name}' it uses", use, fix)
    for step in migration.backfills:
        owner = uses[step.source].cell if step.source in uses else step.source.rpartition(".")[0]
        if owner:
            message = "a backfill goes through a slot of its own cell"
            yield _error(message, step, f"make it a migration of {owner}")
        elif step.source not in uses:
            fix = f"add `use {step.source}: Map<Key, Row>`"
            yield _error(f"the migration does not declare '{step.source}'", step, fix)


def _misuses(helper: n.Handler, uses: Mapping[str, n.SlotUse]) -> Iterator[Diagnostic]:
    """Report what is left of the slots' names in a lowered helper."""
    for node in walk(helper):
        variables = (node.name,) if isinstance(node, n.Param) else bound_names(node)
        for name in (name for name in variables if name in uses):
            yield _error(f"'{name}' is a slot of this migration", node, "rename the variable")
            return  # the uses of that variable are no further errors
        if isinstance(node, n.Name) and node.name in uses:
            fix = f"use `{node.name}[key]`, or one of {', '.join(_OPERAND_COUNTS)}"
            yield _error(f"a backfill cannot use '{node.name}' in this way", node, fix)
