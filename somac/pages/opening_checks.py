"""The checks by which a route rejects a caller, whatever the caller has entered.

    on edit(req: Request, id: Int, draft: Draft) [PUT "/people/{id}"] {
        let person = people[id] ?? fail(404, "Nobody.")     // a leading check
        require draft.salary > 0 else 422 "Too low."        // a test of the input
        require hr.has(req.user) else 403 "Only HR."        // a later check
        people.set(id, { ...person, ...draft })             // the first change ends them
    }

They are copied to a read-only handler, which runs before a form shows anything that is stored.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program
from ..resolve.access.policies import BYPASS
from ..resolve.code.bodies import handler_body
from ..resolve.code.effects import combined, effects_of
from ..workflows import syntax as s
from .statements import branch_of, cannot_fail, with_discards
from .syntax import names_in

IS_REFUSED = "This is not possible."
_COPIED = (BYPASS, "scan")
"""The annotations of a route that its checks need too."""
_HARMLESS = Effect.REPEATABLE | Effect.INDIRECT_CALL
_WITHOUT_TRACE = _HARMLESS | Effect.NEXT_ID | Effect.RANDOM | Effect.PRINT | Effect.WORKER
"""The effects of a statement that can be left out without changing what the later ones read."""


class OpeningChecks:
    """The checks of a route that need none of the parameters in `inputs`.

    The `fields` are available, but a statement that tests nothing else is a test of the input.
    """

    def __init__(
        self,
        program: Program,
        cell: n.Cell,
        route: n.Handler,
        inputs: Collection[str],
        fields: Collection[str] = (),
    ) -> None:
        self._route, self._inputs, self._fields = route, frozenset(inputs), frozenset(fields)
        self._effects, self._body = effects_of(program), handler_body(cell, route)
        lets = (node.name for node in walk(route.body) if isinstance(node, n.Let))
        self._variables = {*lets, *(param.name for param in route.params)}

    def leading(self) -> s.Lines:
        """Return the checks before any test of the input, which may guard later messages."""
        inputs = set(self._inputs)
        lines: s.Lines = []
        for line in self._route.body.statements:
            if not self._is_plain(line, _HARMLESS) or _has(line, n.Propagate):
                break
            if not names_in([line]) & inputs:
                lines.append(line)
            elif isinstance(line, n.Let) and cannot_fail(line.value):
                inputs.add(line.name)
            else:
                break
        return self._up_to_last_check(lines)

    def all(self) -> s.Lines:
        """Return the leading and the later checks, whose messages the caller must not see."""
        lines, _ = self._checks(self._route.body.statements, set(self._inputs), is_branch=False)
        return self._up_to_last_check(lines)

    def has_later(self) -> bool:
        return len(self.all()) > len(self.leading())

    def handler(self, name: str, lines: s.Lines) -> n.Handler:
        """Return a handler that runs some of the checks with the rights of the route."""
        used = [param for param in self._route.params if param.name in names_in(lines)]
        params = tuple(replace(x, type=s.plain(x.type), default=None) for x in used)
        rights = tuple(word for word in _COPIED if word in self._route.annotations)
        return n.Handler(name, params, rights, s.block([*with_discards(lines), s.returning()]))

    def _checks(
        self, written: Sequence[n.Stmt], inputs: set[str], is_branch: bool = True
    ) -> tuple[s.Lines, bool]:
        """Return the checks among some statements, and whether those after them can be made too."""
        lines: s.Lines = []
        for line in written:
            if isinstance(line, n.If) and self._is_check(line.condition, inputs):
                branches = line.then.statements, branch_of(line.otherwise)
                (then, goes_on), (otherwise, other_goes_on) = (
                    self._checks(branch, set(inputs)) for branch in branches
                )
                if goes_on != other_goes_on:
                    (otherwise if goes_on else then).append(s.returning())
                lines.append(s.when(line.condition, then, otherwise))
                if not (goes_on or other_goes_on):
                    return lines, False
            elif is_branch and self._turns_away(line, inputs):
                return [*lines, s.reject(403, s.text(IS_REFUSED))], True
            elif self._is_check(line, inputs):
                lines.append(line)
            elif not self._is_plain(line, _WITHOUT_TRACE):
                return lines, False
            elif isinstance(line, n.Let):
                inputs.add(line.name)
            else:
                inputs |= _tested_for_presence(line, inputs)
        return lines, True

    def _turns_away(self, line: n.Stmt, inputs: set[str]) -> bool:
        """Return whether a branch ends the route without having used the input."""
        match line:
            case n.Return(value):
                return self._is_check(value, inputs)
            case n.ExprStmt(n.Call("response" | "html", (n.Int(status), *_))):
                return status >= 400
        return False

    def _is_check(self, node: n.Node, inputs: set[str]) -> bool:
        names = names_in([node])
        used = names & self._variables
        tests_fields = bool(used) and used <= self._fields and not isinstance(node, n.Let)
        if names & inputs or tests_fields or _has(node, n.Propagate):
            return False
        return self._is_plain(node, _HARMLESS)

    def _is_plain(self, node: n.Node, allowed: Effect) -> bool:
        has_other_effects = combined(self._effects.within(self._body, walk(node))) & ~allowed
        return not (has_other_effects or _has(node, n.Return, n.Assign, n.While))

    def _up_to_last_check(self, lines: s.Lines) -> s.Lines:
        while lines and not self._may_reject(lines[-1]):
            lines.pop()
        return lines

    def _may_reject(self, line: n.Stmt) -> bool:
        graph = self._effects.graph
        calls = (edge.callee for node in walk(line) for edge in graph.edges_at(self._body, node))
        code = (line, *(callee.root for callee in graph.reachable(calls)))
        return any(_has(root, n.Require) for root in code)


def _tested_for_presence(line: n.Stmt, inputs: set[str]) -> set[str]:
    """Return the variables and slots whose values later code may use only after this line."""
    names: set[str] = set()
    for node in walk(line):
        match node:
            case n.Binary("==" | "!=", value, n.Unit()) | n.Method(value, "has"):
                names |= names_in([value]) if names_in([node]).isdisjoint(inputs) else set()
    return names


def _has(root: n.Node, *kinds: type[n.Node]) -> bool:
    return any(isinstance(node, kinds) for node in walk(root))
