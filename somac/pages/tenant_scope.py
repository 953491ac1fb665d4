"""Keeps a page that has the variable of the `tenant` declaration within that tenant.

    page leases(org: Int) [GET "/{org}"] { show leases[1] { name }  table [all_tenants] … }

gets these statements, which its forms and posts repeat like any other `let`:

    let _ = within_tenant(org)
    show leases[1] { name }
    let _ = within_tenant(())
    table [all_tenants] …
    let _ = within_tenant(org)
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.declarations.tenant_roles import tenant_declarations
from ..frontend.program import Program, handlers_of, sections, slots_of
from ..resolve.access.tenant_scopes import ALL_TENANTS, WITHIN_TENANT
from ..resolve.annotations.routes import redraw_handler
from ..workflows import syntax as s
from .syntax import annotated, keyword_span, names_in, placed


def with_tenant_scopes(program: Program) -> Program:
    """Return the program with each page that has a tenant kept within it."""
    for owner, declaration in tenant_declarations(program):
        variable = handlers_of(owner)[declaration.role].params[-1]
        changed: dict[int, n.Handler] = {}
        for cell in program.live:
            for page in sections(cell, n.Page):
                changed |= _scoped_handlers(cell, page, variable)
        if changed:
            row = s.item_of(slots_of(owner)[declaration.slot].type)
            changed |= _lists_of_tenants(program, row)
        program = program.with_cells(tuple(_replaced(cell, changed) for cell in program.cells))
    return program


def _replaced(cell: n.Cell, changed: dict[int, n.Handler]) -> n.Cell:
    if changed.keys().isdisjoint(map(id, cell.sections)):
        return cell
    return replace(cell, sections=tuple(changed.get(id(part), part) for part in cell.sections))


def _lists_of_tenants(program: Program, row: n.TypeRef) -> Iterator[tuple[int, n.Handler]]:
    """Exempt the handlers that list tenants, as for a link to each of the user's organisations."""
    if row.name not in program.records:
        return
    for handler in (*sections(cell, n.Handler) for cell in program.live):
        is_list = handler.returns is not None and s.plain(handler.returns) == s.list_of(row)
        if is_list and ALL_TENANTS not in handler.annotations:
            yield id(handler), annotated(handler, [n.Annotation(ALL_TENANTS, ())])


def _scoped_handlers(
    cell: n.Cell, page: n.Page, variable: n.Param
) -> Iterator[tuple[int, n.Handler]]:
    """Yield a page and its own `rejected_to` handler, by their ids, if they have the variable."""
    if ALL_TENANTS in page.annotations:
        return
    for handler in filter(None, (page, redraw_handler(cell, page))):
        scope = _Scope(handler, variable)
        is_given = any(scope.is_tenant(param.name, param.type) for param in handler.params)
        first = [scope.entering()] if is_given else []
        statements = (*first, *scope.statements(handler.body.statements, is_given))
        if scope.is_entered:
            yield id(handler), replace(handler, body=replace(handler.body, statements=statements))


class _Scope:
    """Adds the calls of `WITHIN_TENANT` to the statements of one handler."""

    def __init__(self, handler: n.Handler, variable: n.Param) -> None:
        self._variable, self._span = variable, keyword_span(handler)
        self._exempt = {*map(id, _parts_of_all_tenants(handler.body))}
        self.is_entered = False

    def is_tenant(self, name: str, declared: n.TypeRef | None) -> bool:
        """Return whether a variable is the tenant's key, and not, say, its name in an address."""
        has_type = declared is None or declared.name in (s.ANY.name, self._variable.type.name)
        return name == self._variable.name and has_type

    def entering(self) -> n.Let:
        self.is_entered = True
        return self._call(self._variable.name)

    def _call(self, key: s.Operand) -> n.Let:
        return placed(s.let("_", replace(s.call(WITHIN_TENANT, key), is_builtin=True)), self._span)

    def statements(self, parts: Sequence[Any], is_within: bool) -> tuple[n.Stmt, ...]:
        lines: s.Lines = []
        for part in parts:
            if isinstance(part, n.Let) and self.is_tenant(part.name, part.type):
                lines += (part, self.entering())
                is_within = True
            elif self.is_entered and id(part) in self._exempt:
                lines += (self._call(n.Unit()), part, *([self.entering()] if is_within else []))
            else:
                lines.append(self._inside(part, is_within))
        return tuple(lines)

    def _inside(self, part: Any, is_within: bool) -> Any:
        match part:
            case n.If(_, then, otherwise):
                then, otherwise = (self._inside(x, is_within) for x in (then, otherwise))
                return replace(part, then=then, otherwise=otherwise)
            case n.Block(statements):
                return replace(part, statements=self.statements(statements, is_within))
        return part


def _parts_of_all_tenants(body: n.Block) -> Iterator[n.Node]:
    """Yield the tables with `ALL_TENANTS`, and the statements that compute their rows."""
    nodes = list(walk(body))
    sources: list[n.Node] = []
    for node in reversed(nodes):
        match node:
            case n.Table(rows) | n.Chart(rows) if any(x.word == ALL_TENANTS for x in rows.options):
                sources.append(rows.source)
                yield node
            case n.Let(name, value) | n.Assign(name, _, value) if name in names_in(sources):
                sources.append(value)
                yield node
