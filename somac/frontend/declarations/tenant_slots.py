"""Turns `tenant(org)` into a policy and enforced rules (design/access-control.md).

    pins: Map<Int, Pin> [tenant(org), references(note -> notes)]

becomes

    policy for pin in pins { has_member(caller, pin.org) }
    rule [enforced] for old -> new in pins { old == () || new == () || new.org == old.org }
    rule [enforced] for pin in pins { notes[pin.note]?.org == pin.org }

The property moves to `Slot.tenant`, so it is no part of the stored schema.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial, reduce
from typing import Any

from .. import nodes as n
from ..ast_walk import child_fields, walk
from ..diagnostics import Diagnostic
from ..program import Program, sections, slots_of
from ..source import Span
from ..syntax.printer import type_text
from .foreign_keys import KEY, VALUE, ForeignKey, InvalidReference, fields_of, foreign_keys, type_at
from .policies import CALLER, EXCEPT_CASCADE, policy_handler
from .row_rules import expanded
from .tenant_roles import tenant_declarations, tenant_error

CUSTOM_POLICIES = "custom_policies"
"""The option of a slot whose own policies replace the members' policy."""
NO_TENANT = "no_tenant"
"""The property of a slot that only looks as if it belonged to a tenant."""
GLOBAL = "global"
"""The last argument of a `unique` that is meant to span all tenants."""
_OPTIONS = (CUSTOM_POLICIES, EXCEPT_CASCADE)

_KEY, _ROW, _OLD = n.Name("_own_key"), n.Name("_own_row"), n.Name("_old_row")
_TARGET_KEY, _TARGET = n.Name("_target_key"), n.Name("_target_row")


def tenant_path(slot: n.Slot) -> str | None:
    """Return where the rows of a slot have their tenant, in the form of `ForeignKey.path`."""
    return next(iter(_words(slot)), None)


def tenant_options(slot: n.Slot) -> list[str]:
    return _words(slot)[1:]


def has_custom_policies(slot: n.Slot) -> bool:
    return CUSTOM_POLICIES in tenant_options(slot)


def has_members_policy(slot: n.Slot) -> bool:
    return tenant_path(slot) is not None and not has_custom_policies(slot)


def implied_handlers(cell: n.Cell) -> set[str]:
    """Return the names of the handlers that a tenant adds, and that have no text of their own."""
    policies = {x.handler for x in sections(cell, n.Policy) if x.of_tenant or x.of_roles}
    return policies.union(tenant.test for tenant in sections(cell, n.Tenant))


def _words(slot: n.Slot) -> list[str]:
    args = slot.tenant.args if slot.tenant else ()
    return [arg.value if isinstance(arg, n.Str) else arg.span.text for arg in args]


def with_global_marks(program: Program) -> Program:
    """Return the program with `global` taken out of each `unique`, and so of the stored schema."""

    def marked(slot: n.Slot) -> n.Slot:
        if has_global_field(program, slot):
            return slot
        return replace(slot, properties=tuple(map(_with_global_mark, slot.properties)))

    slots = (*slots_of(cell).values() for cell in program.all_cells)
    if not any(_ends_with_global(prop) for slot in slots for prop in slot.properties):
        return program
    return with_each_cell(program, partial(_with_each_slot, marked))


def has_global_field(program: Program, slot: n.Slot) -> bool:
    """Return whether `global` may be a field of a slot's rows, which then hides the word."""
    record = program.records.get(slot.type.args[-1].name) if slot.type.args else None
    if record:
        return any(field.name == GLOBAL for field in record.fields)
    return all(prop.name != n.TENANT for prop in slot.all_properties)


def _ends_with_global(prop: n.Property) -> bool:
    last = prop.args[-1] if prop.name == "unique" and prop.args[1:] else None
    return isinstance(last, n.Str) and last.value == GLOBAL


def _with_global_mark(prop: n.Property) -> n.Property:
    return replace(prop, args=prop.args[:-1], is_global=True) if _ends_with_global(prop) else prop


def with_tenant_fields(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with `Slot.tenant` set, and the errors of those properties."""
    errors: list[Diagnostic] = []
    for owner, tenant in tenant_declarations(program):
        tenants = slots_of(owner)[tenant.slot]
        program = with_each_cell(program, partial(_with_marked_slots, tenant, tenants))
        for cell in program.all_cells:
            for slot in slots_of(cell).values():
                if slot.tenant and (problem := next(_problems(program, cell, slot, tenants), None)):
                    errors.append(tenant_error(slot.tenant, *problem))
    return program, errors


def with_tenant_isolation(program: Program) -> Program:
    """Return the program with the policies and rules of its tenant. All paths must be valid."""
    for owner, tenant in tenant_declarations(program):
        test = f"{owner.name}.{tenant.test}"
        program = with_each_cell(program, partial(_isolated, program, test))
    return program


def with_each_cell(program: Program, change: Callable[[n.Cell], n.Cell]) -> Program:
    def changed(cell: n.Cell) -> n.Cell:
        return replace(cell, sections=tuple(map(in_section, change(cell).sections)))

    def in_section(section: n.Section) -> n.Section:
        if isinstance(section, n.Interior):
            return replace(section, cells=tuple(map(changed, section.cells)))
        return section

    return program.with_cells(tuple(map(changed, program.cells)))


# --- properties -----------------------------------------------------------------------------------


def _with_marked_slots(tenant: n.Tenant, tenants: n.Slot, cell: n.Cell) -> n.Cell:
    def marked(slot: n.Slot) -> n.Slot:
        mark = next((prop for prop in slot.properties if prop.name in (n.TENANT, NO_TENANT)), None)
        if mark is None and slot is tenants:
            mark = at_span(tenant.keyword_span, n.Property(n.TENANT, (n.Str(KEY, (KEY,)),)))
        others = tuple(prop for prop in slot.properties if prop is not mark)
        return replace(slot, properties=others, tenant=mark)

    return _with_each_slot(marked, cell)


def _with_each_slot(change: Callable[[n.Slot], n.Slot], cell: n.Cell) -> n.Cell:
    parts = (
        replace(part, slots=tuple(map(change, part.slots))) if isinstance(part, n.Memory) else part
        for part in cell.sections
    )
    return replace(cell, sections=tuple(parts))


def _problems(
    program: Program, cell: n.Cell, slot: n.Slot, tenants: n.Slot
) -> Iterator[tuple[str, str]]:
    """Yield the problems of `slot.tenant`, each with its fix."""
    path, *options = _words(slot) or [""]
    names = {prop.name for prop in slot.properties}
    if names & {n.TENANT, NO_TENANT}:
        yield f"'{slot.name}' names its tenant twice", "remove one of the properties"
    if slot.span == tenants.span and path != KEY:
        yield f"the keys of '{slot.name}' are the tenants", f"write `tenant({KEY})`, or nothing"
    if slot.tenant and slot.tenant.name == NO_TENANT:
        if path:
            yield f"`{NO_TENANT}` takes no arguments", "remove them"
        return
    if not path or path in _OPTIONS:
        yield f"'{slot.name}' names no field", f"write `tenant(field)` or `tenant({KEY}[0])`"
    for option in (option for option in options if option not in _OPTIONS):
        yield f"unknown option '{option}'", f"write one of {', '.join(_OPTIONS)}, roles(…)"
    if "public" in names:
        fix = f"remove `public`, and open it with `{CUSTOM_POLICIES}` and a `[public]` policy"
        yield f"'{slot.name}' is also `public`", fix
    has_policy = any(policy.slot == slot.name for policy in sections(cell, n.Policy))
    if CUSTOM_POLICIES in options and not has_policy:
        yield f"'{slot.name}' has no policy", f"add its policies, or remove `{CUSTOM_POLICIES}`"
    yield from _type_problems(program, slot, path, tenants)


def _type_problems(
    program: Program, slot: n.Slot, path: str, tenants: n.Slot
) -> Iterator[tuple[str, str]]:
    if (slot.type.name, len(slot.type.args)) not in (("Map", 2), ("List", 1)):
        yield f"the rows of '{slot.name}' have no type", "declare it as `Map<K, V>` or `List<V>`"
    elif slot.type.name == "List" and fields_of(path) is None:
        yield f"the List '{slot.name}' has no keys", "name a field"
    else:
        try:
            given = type_text(type_at(program, slot, path))
        except InvalidReference as invalid:
            yield invalid.args
            return
        if given != (expected := type_text(tenants.type.args[0])):
            problem = f"`{path}` is {given}, but the keys of '{tenants.name}' are {expected}"
            yield problem, f"name a field of the type {expected}, which every row has"


# --- policies and rules ---------------------------------------------------------------------------


def _isolated(program: Program, test: str, cell: n.Cell) -> n.Cell:
    """Return a cell with the members' policies before its own, and with the rules after its own."""
    policies: list[n.Policy] = []
    added: list[n.Section] = []
    for slot in slots_of(cell).values():
        if not (slot.tenant and (path := tenant_path(slot))):
            continue
        if has_members_policy(slot):
            policy = at_span(slot.tenant.span, _members_policy(slot, path, test))
            handler = policy_handler(program, cell, policy, 0)
            policies.append(replace(policy, rows=None, handler=handler.name))
            added.append(handler)
        if slot.type.name == "Map" and fields_of(path) is not None:
            added.append(_expanded(program, cell, _fixed_tenant(slot, path), slot.tenant.span))
    for key in foreign_keys(cell):
        if rule := _same_tenant(program, key):
            added.append(_expanded(program, cell, rule, key.declaration.span))
    return replace(cell, sections=(*policies, *cell.sections, *added))


def _members_policy(slot: n.Slot, path: str, test: str) -> n.Policy:
    def is_member(key: n.Name, row: n.Name) -> n.Expr:
        return n.Call(test, (n.Name(CALLER), value_at(path, key, row)))

    marks, rows = (n.TENANT, *tenant_options(slot)), condition_on_rows(slot, is_member)
    return n.Policy(f"only members use {slot.name}", marks, slot.name, False, rows)


def condition_on_rows(slot: n.Slot, build: Callable[[n.Name, n.Name], n.Expr]) -> n.ForRows:
    """Return the rows of a policy, whose condition is built from the names of a key and its row."""
    condition = build(_KEY, _ROW)
    return _for_rows(condition, _range(slot.name, _KEY, _ROW, condition))


def _fixed_tenant(slot: n.Slot, path: str) -> n.DataRule:
    is_same = n.Binary("==", value_at(path, _KEY, _ROW), value_at(path, _KEY, _OLD))
    changes = n.RowRange(None, _OLD, _ROW, n.Name(slot.name))
    return _rule(f"{slot.name}.{path}", _for_rows(_unless_absent([_OLD, _ROW], is_same), changes))


def _same_tenant(program: Program, key: ForeignKey) -> n.DataRule | None:
    """Return the rule that a foreign key stays in its tenant, or None if it needs none."""
    parent = key.parent(program)
    own_path = tenant_path(key.slot)
    parent_path = tenant_path(parent) if parent else None
    if own_path is None or parent_path is None:
        return None
    own, reference = value_at(own_path, _KEY, _ROW), value_at(key.path, _KEY, _ROW)
    name = f"{key.name} within one tenant"
    optional = [value_at(path, _KEY, _ROW) for path in _optional_paths(program, key)]
    test: n.Expr
    if key.target_field:
        test = n.Binary("==", value_at(parent_path, _TARGET_KEY, _TARGET), own)
        guard = n.Binary("==", n.Field(_TARGET, key.target_field), reference)
        for value in reversed(optional):
            guard = n.Binary("&&", n.Binary("!=", value, n.Unit()), guard)
        children = _range(key.slot.name, _KEY, _ROW, test, guard)
        rows = _for_rows(test, children, _range(key.target, _TARGET_KEY, _TARGET, test))
        return _rule(name, replace(rows, guard=guard))
    target = n.Method(n.Name(key.target), "get", (reference,))
    other = value_at(parent_path, reference, target)
    if other == own:
        return None
    if fields_of(parent_path) is not None:
        optional.append(target)  # the foreign key itself reports a missing row
    test = _unless_absent(optional, n.Binary("==", other, own))
    return _rule(name, _for_rows(test, _range(key.slot.name, _KEY, _ROW, test)))


def _optional_paths(program: Program, key: ForeignKey) -> list[str]:
    """Return the paths up to a reference at which a row may have `()`, the shortest first."""
    fields = key.fields or []
    paths = [".".join(fields[:depth]) for depth in range(1, len(fields))]
    if key.fields:
        paths.insert(0, VALUE)
    return [path for path in (*paths, key.path) if type_at(program, key.slot, path).optional]


def value_at(path: str, key: n.Expr, row: n.Expr) -> n.Expr:
    if (fields := fields_of(path)) is not None:
        return reduce(n.Field, fields, row)
    position = path.partition("[")[2][:-1]
    return n.Method(key, n.INDEX, (n.Int(int(position)),)) if position else key


def _unless_absent(values: list[n.Expr], test: n.Expr) -> n.Expr:
    for value in reversed(values):
        test = n.Binary("||", n.Binary("==", value, n.Unit()), test)
    return test


def _range(slot: str, key: n.Name, row: n.Name, *code: n.Expr) -> n.RowRange:
    """Return a range over a slot, which has the key only if the code uses it."""
    uses_key = any(key in walk(part) for part in code)
    return n.RowRange(key if uses_key else None, None, row, n.Name(slot))


def _for_rows(condition: n.Expr, *ranges: n.RowRange) -> n.ForRows:
    return n.ForRows(ranges, None, n.Block((n.ExprStmt(condition),)))


def _rule(name: str, rows: n.ForRows) -> n.DataRule:
    return n.DataRule(name, rows, ("enforced", n.TENANT))


def _expanded(program: Program, cell: n.Cell, rule: n.DataRule, span: Span) -> n.DataRule:
    plain = expanded(program, cell, at_span(span, rule))
    assert isinstance(plain, n.DataRule)
    return plain


def at_span[N: n.Node](span: Span, node: N) -> N:
    """Return a copy of a tree at a position. A node that occurs twice in it is copied twice."""

    def copy(value: object) -> object:
        if isinstance(value, tuple):
            return tuple(map(copy, value))
        return at_span(span, value) if isinstance(value, n.Node) else value

    fields: dict[str, Any] = {name: copy(getattr(node, name)) for name in child_fields(type(node))}
    return replace(node, span=span, **fields)
