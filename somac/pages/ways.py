"""The way to a part of a page: all that the page computes and tests before it shows that part.

The routes below a page, for its buttons and exports, repeat the way and have the page's guards.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..resolve.access.policies import BYPASS
from ..resolve.access.tenant_scopes import WITHIN_TENANT
from ..resolve.annotations.access_control import PUBLIC, REVEALS, ROLE, SIGNED, USER
from ..resolve.annotations.rate_limits import LIMITS_OF, has_rate_limits
from ..workflows import syntax as s
from .page_scope import PageScope
from .statements import branch_of, with_discards
from .syntax import InvalidPage, annotated, annotations_of, builtin, names_in

_GUARDS = (USER, ROLE, SIGNED)
_IS_GONE = "This is no longer possible."


class Way:
    """The way to a `goal`, which is a button or a table. Raises InvalidPage."""

    def __init__(self, scope: PageScope, goal: n.Button | n.Table) -> None:
        self._scope, self._goal = scope, goal
        if BYPASS in scope.page.annotations:
            message = f"a page with buttons or an export cannot have `{BYPASS}`"
            raise InvalidPage(message, goal, "move that annotation to a helper of the page")

    def route(
        self,
        name: str,
        method: str,
        suffix: str,
        params: list[n.Param],
        lines: s.Lines,
        target: n.Handler | None = None,
    ) -> n.Handler:
        """Return a route with the guards of both the page and a `target`."""
        page, cell = self._scope.page, self._scope.pages.cell
        notes = [*annotations_of(owner, *_GUARDS) for owner in (page, target) if owner]
        notes = notes or annotations_of(page, PUBLIC)
        if has_rate_limits(None, page):
            notes.append(n.Annotation(LIMITS_OF, (f"{cell.name}.{page.name}",)))
        if method == "GET":  # it may read and show what the page does
            notes += annotations_of(page, "scan", REVEALS)
        return annotated(self._scope.route(name, method, suffix, params, lines), notes)

    def to(self, first: s.Lines, last: s.Lines, row: Sequence[n.Stmt] = ()) -> s.Lines:
        """Return `first`, the way, and at its end `last`. `row` binds the row of a table."""
        lines = [*first, *self._through(self._scope.page.body.statements, last, [*row])]
        if not isinstance(lines[-1], n.Return):
            lines.append(s.reject(409, s.text(_IS_GONE)))
        return with_discards(lines)

    def whole_page(self) -> s.Lines:
        """Return all guards of the page in a scope of their own, if any of them follows the goal.

        A page that rejects its caller below a table does not show that table either.
        """
        body = self._scope.page.body
        guards = self._guards(body.statements)
        end = self._goal.span.end
        written = (x for line in guards for x in walk(line) if x.span.source is body.span.source)
        if not any(node.span.start >= end for node in written):
            return []
        if WITHIN_TENANT in names_in(guards):
            guards.append(s.let("_", builtin(WITHIN_TENANT, n.Unit())))
        # The way repeats these statements, and a node that is in two scopes resolves in only one.
        return [rewrite(s.when(n.Bool(True), guards), replace)]

    def is_within_tenant(self) -> bool:
        """Return whether the goal is evidently confined to the tenant of the page's variable."""
        is_within = False
        for part in self._scope.page.body.statements:
            match part:
                case n.Let(_, n.Call(name, (key,))) if name == WITHIN_TENANT:
                    is_within = isinstance(key, n.Name)
                case _ if WITHIN_TENANT in names_in([part]):
                    is_within = False
            if self.leads_into(part):
                break
        return is_within

    def leads_into(self, node: n.Node) -> bool:
        return any(inner is self._goal for inner in walk(node))

    def _through(self, parts: Sequence[Any], last: s.Lines, row: s.Lines) -> s.Lines:
        lines: s.Lines = []
        for part in parts:
            if self.leads_into(part):
                return lines + self._into(part, last, row)
            lines += self._guards([part])
        return lines

    def _into(self, part: n.Node, last: s.Lines, row: s.Lines) -> s.Lines:
        match part:
            case n.If(condition, then) if self.leads_into(then):
                return [s.when(condition, self._through(then.statements, last, row))]
            case n.If(condition, _, otherwise):
                rest = self._through(branch_of(otherwise), last, row)
                return [s.when(s.negated(condition), rest)]
            case n.Table(_, columns) if part is not self._goal:
                buttons = [item for item in columns.statements if self.leads_into(item)]
                return row + self._through(buttons, last, [])
        return last

    def _guards(self, parts: Sequence[Any]) -> s.Lines:
        """Return what the page computes for some parts. Any of it may reject the request."""
        pages = self._scope.pages
        lines: s.Lines = []
        for part in parts:
            match part:
                case (
                    n.ExprStmt(value)
                    | n.Heading(value)
                    | n.Show(value)
                    | n.History(value)
                    | n.Figure(_, value)
                    | n.Chart(n.PageRows(source=value))
                ):
                    lines += [s.do(value)] if pages.may_reject(value) else []
                case n.If(condition, then, otherwise):
                    branches = self._guards(then.statements), self._guards(branch_of(otherwise))
                    if any(branches):
                        lines.append(s.when(condition, *branches))
                    elif pages.may_reject(condition):
                        lines.append(s.do(condition))
                case n.Let() | n.Assign() | n.Require() | n.Return():
                    lines.append(part)
        return lines
