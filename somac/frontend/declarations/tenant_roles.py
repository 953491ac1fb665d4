"""Turns the body of a `tenant` declaration into two private handlers (design/access-control.md).

    tenant org in orgs { if caller.claims.org == org { caller.claims.role } }

One returns the role, as written. The other is the test that policies call:

    if caller.claims.org == org {
        match caller.claims.role { () || false -> false, _ -> true }
    } else { false }

Testing each branch, and not the result as a whole, leaves the comparison where the planner sees it.
"""

from collections.abc import Iterator
from dataclasses import replace

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..base.spelling import nearest
from ..diagnostics import Diagnostic, Severity
from ..expansion.builtin_types import tuple_key
from ..program import Program, handlers_of, sections, slots_of
from ..source import Span
from .absent_callers import called_handler
from .foreign_keys import VALUE, InvalidReference, type_at
from .policies import CALLER, caller_param, condition_param, unused_handler_name

_BOOL_OPERATORS = ("==", "!=", "<", "<=", ">", ">=", "&&", "||")
_BOOL_FUNCTIONS = ("has", "contains", "any", "all", "starts_with", "ends_with")
# Unlike `role != false`, a pattern does not fail for a value of another type.
_ROLE_ARMS = (
    n.Arm((n.LiteralPattern(n.Unit()), n.LiteralPattern(n.Bool(False))), None, n.Bool(False)),
    n.Arm((n.Wildcard(),), None, n.Bool(True)),
)


def tenant_declarations(program: Program) -> list[tuple[n.Cell, n.Tenant]]:
    """Return the declarations with their cells. A loaded program has at most one."""
    return [(cell, tenant) for cell in program.all_cells for tenant in sections(cell, n.Tenant)]


def tenant_error(node: n.Node, problem: str, fix: str) -> Diagnostic:
    return Diagnostic("E126", Severity.ERROR, f"invalid tenant: {problem}", node.span, fix=fix)


def with_role_handler(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with the body of its tenant as a handler, or else with an error."""
    declarations = tenant_declarations(program)
    if not declarations:
        return program, []
    if error := next(_errors(program, declarations), None):
        return program, [error]
    ((cell, tenant),) = declarations
    assert tenant.rows is not None
    key_type = slots_of(cell)[tenant.slot].type.args[0]
    key = condition_param(tenant, tenant.rows.ranges[0].row, key_type)
    name = unused_handler_name(cell, "_tenant_role")
    params = caller_param(program, tenant), key
    handler = n.Handler(name, params, (), tenant.rows.body, span=tenant.span)
    return _with_sections(program, cell, replace(tenant, rows=None, role=name), handler), []


def with_membership_test(program: Program) -> Program:
    """Return the program with the handler that tests for a role. Names must be resolved."""
    for cell, tenant in tenant_declarations(program):
        role = rewrite(handlers_of(cell)[tenant.role], replace)  # nodes are told apart by identity
        name = unused_handler_name(cell, "_tenant_has_member")
        body = _MembershipTest(program, cell, role.body, tenant.generated_span).block()
        result = n.TypeRef("Bool", span=tenant.generated_span)
        test = replace(role, name=name, body=body, returns=result)
        program = _with_sections(program, cell, replace(tenant, test=name), test)
    return program


def _with_sections(program: Program, cell: n.Cell, tenant: n.Tenant, added: n.Handler) -> Program:
    kept = (tenant if isinstance(part, n.Tenant) else part for part in cell.sections)
    extended = replace(cell, sections=(*kept, added))
    return program.with_cells(tuple(extended if old is cell else old for old in program.cells))


def _errors(program: Program, declarations: list[tuple[n.Cell, n.Tenant]]) -> Iterator[Diagnostic]:
    (cell, tenant), *others = declarations
    assert tenant.rows is not None
    head = tenant.rows.ranges[0]
    for _, other in others:
        problem = f"the program already has the tenant '{tenant.slot}'"
        yield tenant_error(other, problem, "keep one, and write policies for the other")
    if cell.kind != "cell" or not any(cell is outer for outer in program.cells):
        problem = f"other cells cannot use the slots of '{cell.name}'"
        yield tenant_error(head, problem, "move it and its slot to an ordinary top-level cell")
    slot = slots_of(cell).get(tenant.slot)
    if slot is None:
        near = nearest(tenant.slot, slots_of(cell))
        fix = f"write `{near}`" if near else "declare the tenant in the cell of its slot"
        yield tenant_error(head.slot, f"cell '{cell.name}' has no slot '{tenant.slot}'", fix)
    elif slot.type.name != "Map" or len(slot.type.args) != 2 or tuple_key(slot):
        problem = f"'{slot.name}' is not a Map with single keys"
        yield tenant_error(head.slot, problem, "declare it as `Map<Int, …>` or `Map<String, …>`")
    if head.row.name in (CALLER, *program.slots):
        problem = f"the name '{head.row.name}' is already in use"
        yield tenant_error(head.row, problem, "choose another")


class _MembershipTest:
    """Rewrites code that returns a role into code that returns whether there is one."""

    def __init__(self, program: Program, cell: n.Cell, body: n.Block, span: Span) -> None:
        self._program = program
        self._cell = cell
        self._span = span
        self._body = body
        self._variables = {*bound_names(node) for node in walk(body)}

    def block(self) -> n.Block:
        own = walk(self._body, lambda node: not isinstance(node, n.Lambda))
        returns = {node.span for node in own if isinstance(node, n.Return)}

        def tested(node: n.Node) -> n.Node:
            if isinstance(node, n.Return) and node.span in returns:
                return replace(node, value=self._of_value(node.value))
            return node

        return self._of_block(rewrite(self._body, tested))

    def _of_block(self, block: n.Block) -> n.Block:
        last: n.Stmt
        match block.statements:
            case (*_, n.Return()):
                return block
            case (*before, n.If() as choice):
                last = self._of_choice(choice)
            case (*before, n.ExprStmt(value) as statement):
                last = replace(statement, value=self._of_value(value))
            case _:
                before = list(block.statements)
                last = n.ExprStmt(self._false(), span=self._span)
        return replace(block, statements=(*before, last))

    def _of_choice(self, choice: n.If) -> n.If:
        other = choice.otherwise or n.Block((), span=self._span)
        other = self._of_choice(other) if isinstance(other, n.If) else self._of_block(other)
        return replace(choice, then=self._of_block(choice.then), otherwise=other)

    def _of_value(self, value: n.Expr) -> n.Expr:
        if isinstance(value, n.If):
            return self._of_choice(value)
        if isinstance(value, n.Unit):
            return self._false()
        if self._is_bool(value):
            return value
        if lookup := self._membership(value):
            return replace(lookup, name="has")
        arms = (rewrite(arm, lambda node: replace(node, span=self._span)) for arm in _ROLE_ARMS)
        return n.Match(value, tuple(arms), sugar=True, span=self._span)

    def _membership(self, value: n.Expr) -> n.Method | None:
        """Return the lookup in `slot[key]` or `slot[key]?.field`, if every row has a role there."""
        path = VALUE
        match value:
            case n.Match(row, (_, n.Arm(body=n.Field(n.Name(), field))), sugar=True):
                value, path = row, field
        match value:
            case n.Method(n.Name(name), "get", (_,)) if name not in self._variables:
                own = slots_of(self._cell).get(name)
                slots = [own] if own else [x for _, x in self._program.slots_for(self._cell, name)]
                return value if slots and self._always_has_role(slots[0], path) else None
        return None

    def _always_has_role(self, slot: n.Slot, path: str) -> bool:
        if len(slot.type.args) != 2:
            return False
        try:
            role = type_at(self._program, slot, path)
        except InvalidReference:
            return False  # the type checker reports the field
        return not role.optional and (role.name == "String" or role.name in self._program.sums)

    def _false(self) -> n.Bool:
        return n.Bool(False, span=self._span)

    def _is_bool(self, value: n.Expr) -> bool:
        """Return whether a value is evidently a Bool. Types are not known yet."""
        match value:
            case n.Bool() | n.Unary("!"):
                return True
            case n.Binary(op):
                return op in _BOOL_OPERATORS
            case n.Call(name) if callee := called_handler(self._program, self._cell, name):
                return callee[1].returns == n.TypeRef("Bool")
            case n.Call(name) | n.Method(_, name):
                return name in _BOOL_FUNCTIONS
        return False
