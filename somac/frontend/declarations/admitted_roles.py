"""Turns a slot's `roles(…)` and its policies' `admits(…)` into plain policies.

    bills: Map<Int, Bill> [tenant(org, roles(Admin))]
    policy "own bills" [read, admits(Client)] for b in bills { b.client == caller.user }

becomes, beside the members' policy, and with `role` for the caller's role in `b.org`:

    policy [read] for b in bills { role == Admin || (role == Client && b.client == caller.user) }
    policy [write] for b in bills { role == Admin }

So all policies of an operation still must hold, and no later phase has a case for roles
(design/access-control.md).
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial, reduce

from .. import nodes as n
from ..diagnostics import Diagnostic
from ..program import Program, handlers_of, sections, slots_of
from ..source import Span
from .foreign_keys import fields_of
from .policies import (
    CALLER,
    EXCEPT_CASCADE,
    READ,
    WRITES,
    condition_param,
    named_operations,
    policy_handler,
)
from .tenant_roles import tenant_declarations, tenant_error
from .tenant_slots import (
    CUSTOM_POLICIES,
    at_span,
    condition_on_rows,
    tenant_options,
    tenant_path,
    value_at,
    with_each_cell,
)

Role = n.Name | n.Str


def with_admitted_roles(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with the policies of its slots' roles, or else with errors."""
    tenants = tenant_declarations(program)
    errors = [*_errors(cell, bool(tenants)) for cell in program.all_cells]
    slots = (*slots_of(cell).values() for cell in program.all_cells)
    if errors or not any(map(_roles_of, slots)):
        return program, errors
    ((owner, tenant),) = tenants
    role_handler = f"{owner.name}.{tenant.role}"
    return with_each_cell(program, partial(_with_role_policies, program, role_handler)), []


def _roles_of(slot: n.Slot) -> tuple[Role, ...]:
    return slot.tenant.roles if slot.tenant else ()


def _errors(cell: n.Cell, has_tenant: bool) -> Iterator[Diagnostic]:
    for slot in slots_of(cell).values():
        if slot.tenant and _roles_of(slot) and CUSTOM_POLICIES in tenant_options(slot):
            problem = f"with `{CUSTOM_POLICIES}`, only the policies of '{slot.name}' decide"
            yield tenant_error(slot.tenant, problem, "remove `roles(…)`, or that option")
    for policy in (policy for policy in sections(cell, n.Policy) if policy.admits):
        slot, operations = slots_of(cell)[policy.slot], named_operations(policy)
        if not has_tenant:
            fix = "declare it, as in `tenant org in orgs { members[(org, caller.user)]?.role }`"
            yield tenant_error(policy.admits[0], "the program has no tenant, and so no roles", fix)
        elif not _roles_of(slot):
            problem = f"'{slot.name}' is not limited to some roles, so there is none to admit"
            fix = "name the roles that use all its rows, as in `tenant(org, roles(Admin, Member))`"
            yield tenant_error(policy.admits[0], problem, fix)
        elif not operations:
            problem = f'policy "{policy.name}" does not say what it admits these roles to'
            yield tenant_error(
                policy.admits[0], problem, "add `read`, `write` or one kind of write"
            )
        elif policy.of_changes and {"insert", "delete"} <= {*operations}:
            problem = "`admits` needs an old or a new row that always exists, to find its tenant"
            yield tenant_error(policy.admits[0], problem, "give `delete` a policy of its own")
        for role in (role for role in policy.admits if role in _roles_of(slot)):
            problem = f"{role.span.text} already uses all rows of '{slot.name}'"
            yield tenant_error(role, problem, "remove it here, or from the slot's `roles(…)`")


def _with_role_policies(program: Program, role_handler: str, cell: n.Cell) -> n.Cell:
    for slot in filter(_roles_of, slots_of(cell).values()):
        cell = _SlotRoles(program, role_handler, cell, slot).lowered()
    return cell


class _SlotRoles:
    """The roles of one slot, and the policies that admit further ones."""

    def __init__(self, program: Program, role_handler: str, cell: n.Cell, slot: n.Slot) -> None:
        self._program = program
        self._role_handler = role_handler
        self._cell = cell
        self._slot = slot
        self._path = tenant_path(slot) or ""
        policies = sections(cell, n.Policy)
        self._admitting = [x for x in policies if x.slot == slot.name and x.admits]

    def lowered(self) -> n.Cell:
        """Return the cell with the test for a role in each operation of the slot."""
        handlers = {policy.handler: self._with_role_test(policy) for policy in self._admitting}
        parts = (
            handlers.get(part.name, part) if isinstance(part, n.Handler) else part
            for part in self._cell.sections
        )
        cell = replace(self._cell, sections=tuple(parts))
        untested: dict[tuple[Role, ...], list[str]] = {}
        for operation in (READ, *WRITES):
            roles = self._admitted([operation])
            own = (named_operations(x) for x in self._admitting if operation in named_operations(x))
            if not any(self._admitted(operations) == roles for operations in own):
                untested.setdefault(roles, []).append(operation)
        for roles, operations in untested.items():
            policy = self._roles_policy(roles, operations)
            handler = policy_handler(self._program, cell, policy, 0)
            policy = replace(policy, rows=None, handler=handler.name)
            cell = replace(cell, sections=(*cell.sections, policy, handler))
        return cell

    def _admitted(self, operations: Sequence[str]) -> tuple[Role, ...]:
        """Return the roles that may pass at least one of some operations."""
        policies = (x for x in self._admitting if {*named_operations(x)} & {*operations})
        return tuple(dict.fromkeys((*_roles_of(self._slot), *(*x.admits for x in policies))))

    def _has_role(self, roles: Iterable[Role], key: n.Name, row: n.Name) -> n.Expr:
        role = n.Call(self._role_handler, (n.Name(CALLER), value_at(self._path, key, row)))
        tests: list[n.Expr] = [n.Binary("==", role, wanted) for wanted in roles]
        return reduce(partial(n.Binary, "||"), tests)

    def _roles_policy(self, roles: Sequence[Role], operations: Sequence[str]) -> n.Policy:
        slot, names = self._slot, ", ".join(role.span.text.strip('"') for role in roles)
        verbs = {(READ, *WRITES): "use", WRITES: "write"}.get((*operations,), ", ".join(operations))
        options = (x for x in tenant_options(slot) if x == EXCEPT_CASCADE)
        rows = condition_on_rows(slot, partial(self._has_role, roles))
        marks = (n.ROLES, *operations, *options)
        policy = n.Policy(f"only {names} {verbs} {slot.name}", marks, slot.name, False, rows)
        assert slot.tenant is not None
        return at_span(slot.tenant.span, replace(policy, passing_roles=tuple(roles)))

    def _with_role_test(self, policy: n.Policy) -> n.Handler:
        """Return the handler of a policy, whose condition now applies only to its roles."""
        handler, operations = handlers_of(self._cell)[policy.handler], named_operations(policy)
        caller, key, *rows = handler.params
        if fields_of(self._path) is None:
            key = condition_param(policy, n.Name(key.name, span=key.span), self._slot.type.args[0])
        row = rows[0] if "delete" in operations else rows[-1]  # a row keeps its tenant
        # At the brace, an editor finds no word that it could take for a use of the row's name.
        start = Span(policy.span.source, handler.body.span.start, handler.body.span.start)

        def has_role(roles: Iterable[Role]) -> n.Expr:
            return at_span(start, self._has_role(roles, n.Name(key.name), n.Name(row.name)))

        others = has_role(x for x in self._admitted(operations) if x not in policy.admits)
        own = _both(has_role(policy.admits), handler.body, start)
        test = n.ExprStmt(n.Binary("||", others, own, span=start), span=start)
        body = replace(handler.body, statements=(test,))
        return replace(handler, params=(caller, key, *rows), body=body)


def _both(test: n.Expr, block: n.Block, span: Span) -> n.Expr:
    match block.statements:
        case (n.ExprStmt(value),):
            return n.Binary("&&", test, value, span=span)
    otherwise = at_span(span, n.Block((n.ExprStmt(n.Bool(False)),)))
    return n.If(test, block, otherwise, span=span)
