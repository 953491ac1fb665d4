"""The checks by which a route turns a caller away, whatever the caller has entered.

    on edit(req: Request, id: Int, draft: Draft) [PUT "/people/{id}"] {
        let person = people[id] ?? fail(404, "Nobody.")     // a leading check
        require draft.salary > 0 else 422 "Too low."        // a test of the input
        if !hr.has(req.user) { return redirect("/") }       // a later check
        people.set(id, { ...person, ...draft })             // its work
    }

They are copied to a read-only handler, which runs before a form shows anything that is stored.
"""

from collections.abc import Collection
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, walk
from ..frontend.program import Program, sections
from ..resolve.code.bodies import Body
from ..workflows import syntax as s
from .later_checks import AddHandler, LaterChecks, checks_handler, may_reject
from .route_paths import Origin, Path, RouteValues, Work
from .route_refusals import helper_of
from .statements import cannot_fail
from .syntax import builtin, names_in


class OpeningChecks:
    """The checks of a route that need none of the parameters in `inputs`.

    The `fields` are available, but a statement that tests nothing else is a test of the input.
    `add` gets the checks of the helpers that the route calls.
    """

    def __init__(
        self,
        program: Program,
        body: Body,
        add: AddHandler,
        inputs: Collection[str],
        fields: Collection[str] = (),
    ) -> None:
        assert body.handler is not None
        self._program, self._body, self._route, self._add = program, body, body.handler, add
        self._inputs, self._fields = frozenset(inputs), frozenset(fields)

    def leading(self) -> s.Lines:
        """Return the checks before any test of the input, which may guard later messages."""
        values, inputs = RouteValues(self._program, self._body, self._fields), set(self._inputs)
        lines: s.Lines = []
        for line in self._route.body.statements:
            if not values.is_harmless(line):
                break
            if not names_in([line]) & inputs:
                lines.append(line)
            elif isinstance(line, n.Let) and cannot_fail(line.value):
                inputs.add(line.name)
            else:
                break
        while lines and not may_reject(self._program, self._body, lines[-1]):
            lines.pop()
        return lines

    def transition_test(self) -> n.Expr | None:
        """Return a test that fails only if the route's first effect, a transition, would fail.

        transition(id, "paid")  →  contains(valid_transitions(id, "payment"), "paid")
        """
        values = RouteValues(self._program, self._body, self._fields)
        lines = self._route.body.statements
        first = next((line for line in lines if not values.is_harmless(line)), None)
        call = first.value if isinstance(first, n.ExprStmt | n.Let | n.Return) else None
        match call:
            case n.Call("transition", (n.Name(name) as key, n.Str(state))):
                is_given = name in self._body.params and name not in self._inputs
                is_hidden = any(name in bound_names(node) for node in walk(self._route.body))
                machines = [
                    machine
                    for machine in sections(self._body.cell, n.Machine)
                    if any(move.target == state for move in machine.transitions)
                ]
                is_builtin = helper_of(self._program, self._body, call) is None
                if is_builtin and is_given and not is_hidden and len(machines) == 1:
                    targets = builtin("valid_transitions", key, s.text(machines[0].name))
                    return builtin("contains", targets, s.text(state))
        return None

    def all(self) -> s.Lines:
        """Return the leading and the later checks, whose messages the caller must not see.

        Raises InvalidPage.
        """
        start = Path(
            dict.fromkeys(self._inputs, Origin.INPUT),
            of_caller=frozenset(self._program.requests(self._route)),
            of_form=self._fields,
        )
        checks = LaterChecks(self._program, [self._body], self._add, self._fields)
        lines = checks.of(start)
        if checks.outcomes <= {Work.NONE}:  # it only computes a result from its input
            lines = checks.of(replace(start, work=Work.DONE))
        return lines

    def handler(self, name: str, lines: s.Lines) -> n.Handler:
        """Return a handler that runs some of the checks with the rights of the route."""
        return checks_handler(self._route, name, [*lines, s.returning()])
