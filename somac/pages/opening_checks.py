"""The checks by which a route rejects a caller, whatever the caller has entered.

    on edit(req: Request, id: Int, draft: Draft) [PUT "/people/{id}"] {
        let person = people[id] ?? fail(404, "Nobody.")     // a leading check
        require draft.salary > 0 else 422 "Too low."        // a test of the input
        require hr.has(req.user) else 403 "Only HR."        // a later check
        people.set(id, { ...person, ...draft })
    }

They are copied to a read-only handler, which runs before a form shows anything that is stored.
Other statements are left out, and so is each check that depends on one of them. A check of access
that needs only the result of a helper that writes is an error, since it cannot be left out safely.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import cast

from ..frontend import nodes as n
from ..frontend.ast_walk import children, conjuncts, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program
from ..resolve.access.policies import BYPASS
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, combined, effects_of
from ..resolve.code.name_resolution import HandlerCall, resolve
from ..workflows import syntax as s
from .statements import branch_of, cannot_fail, with_discards
from .syntax import InvalidPage, names_in

IS_REFUSED = "This is not possible."
_COPIED = (BYPASS, "scan")
"""The annotations of a route that its checks need too."""
_HARMLESS = Effect.REPEATABLE | Effect.INDIRECT_CALL
_WITHOUT_TRACE = _HARMLESS | Effect.NEXT_ID | Effect.RANDOM | Effect.PRINT | Effect.WORKER
"""The effects of a statement that can be left out without changing what the later ones read."""
_HELPER_DEPTH = 4
_DENIALS = (401, 403, 404)
AddHandler = Callable[[n.Cell, n.Handler], str]
"""Adds a handler to a cell, and returns the name that it has got."""


@dataclass
class _Unknown:
    """What the code that is left out has decided: whole `names`, or only their `fields`.

    The names in `of_writers` do not depend on the input, but on a helper that also writes.
    """

    names: set[str]
    fields: set[tuple[str, str]] = field(default_factory=set)
    effects: Effect = Effect.NONE
    of_writers: set[str] = field(default_factory=set)

    def copy(self) -> _Unknown:
        return _Unknown(set(self.names), set(self.fields), self.effects, set(self.of_writers))

    def include(self, other: _Unknown) -> None:
        self.names |= other.names
        self.fields |= other.fields
        self.effects |= other.effects
        self.of_writers |= other.of_writers

    @property
    def has_changes(self) -> bool:
        return bool(self.effects & ~_WITHOUT_TRACE)

    def is_used_by(self, code: n.Node) -> bool:
        nodes, partly = list(walk(code)), {name for name, _ in self.fields}
        read = {id(x.target): x.name for x in nodes if isinstance(x, n.Field)}
        uses = (x for x in nodes if isinstance(x, n.Name) and x.name in partly)
        if any(id(x) not in read or (x.name, read[id(x)]) in self.fields for x in uses):
            return True
        return not self.names.isdisjoint(names_in([code]))

    def add_name(self, name: str, is_of_writer: bool) -> None:
        self.names.add(name)
        if is_of_writer:
            self.of_writers.add(name)
        else:
            self.of_writers.discard(name)

    def add_tested(self, line: n.Node) -> None:
        """Add the values that later code may use only after this line has found them present."""
        for node in walk(line):
            match node:
                case _ if isinstance(node, n.Binary | n.Method) and names_in([node]) & self.names:
                    pass
                case n.Binary("==" | "!=", n.Field(n.Name(name), member), n.Unit()):
                    self.fields.add((name, member))
                case n.Binary("==" | "!=", value, n.Unit()) | n.Method(value, "has"):
                    self.names |= names_in([value])


class OpeningChecks:
    """The checks of a route that need none of the parameters in `inputs`.

    The `fields` are available, but a statement that tests nothing else is a test of the input.
    `add` gets the checks of the helpers that the route calls, and these have its `callers`.
    """

    def __init__(
        self,
        program: Program,
        body: Body,
        add: AddHandler,
        inputs: Collection[str],
        fields: Collection[str] = (),
        callers: Sequence[Body] = (),
    ) -> None:
        assert body.handler is not None
        self._program, self._body, self._route = program, body, body.handler
        self._add, self._callers = add, callers
        self._inputs, self._fields = frozenset(inputs), frozenset(fields)
        self._effects = effects_of(program)
        lets = (node.name for node in walk(body.root) if isinstance(node, n.Let))
        self._variables = {*lets, *(param.name for param in self._route.params)}
        self._helper_calls: set[str] = set()
        self._gives_response = True
        """Whether its result is that of the route."""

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

    def all(self, earlier: Effect = Effect.NONE, of_writers: Collection[str] = ()) -> s.Lines:
        """Return the leading and the later checks, whose messages the caller must not see.

        A helper runs after the `earlier` effects of its callers, who may pass values `of_writers`.
        Raises InvalidPage.
        """
        unknown = _Unknown(set(self._inputs), effects=earlier, of_writers=set(of_writers))
        lines, _ = self._checks(self._route.body.statements, unknown, is_branch=False)
        return self._up_to_last_check(lines)

    def handler(self, name: str, lines: s.Lines) -> n.Handler:
        """Return a handler that runs some of the checks with the rights of the route."""
        used = [param for param in self._route.params if param.name in names_in(lines)]
        params = tuple(replace(x, type=s.plain(x.type), default=None) for x in used)
        rights = tuple(word for word in _COPIED if word in self._route.annotations)
        return n.Handler(name, params, rights, s.block([*with_discards(lines), s.returning()]))

    def _checks(
        self, written: Sequence[n.Stmt], unknown: _Unknown, is_branch: bool = True
    ) -> tuple[s.Lines, bool]:
        """Return the checks among some statements, and whether those after them apply too."""
        lines: s.Lines = []
        for line in written:
            self._refuse_checks_of_writers(line, unknown)
            if copied := self._with_checked_branches(line, unknown):
                lines.append(copied)
            elif self._turns_away(line, unknown, is_branch):
                return [*lines, s.reject(403, s.text(IS_REFUSED))], True
            elif self._is_check(line, unknown):
                lines.append(line)
            elif isinstance(line, n.Require):
                lines += self._known_conditions(line, unknown)
            else:
                for call in _certain_calls(line):
                    lines += self._checks_of_helper(line, call, unknown)
                self._leave_out(line, unknown)
                if self._may_finish(line, unknown):
                    return lines, False
        return lines, True

    def _refuse_checks_of_writers(self, line: n.Stmt, unknown: _Unknown) -> None:
        for test in _access_tests(line):
            if self._is_of_writer(test, unknown):
                route = (*self._callers, self._body)[0]
                message = (
                    f"this check decides who may see the form of '{route.name}', but it needs"
                    " the result of a helper that also writes"
                )
                raise InvalidPage(message, test, "test a value that is read without that helper")

    def _is_of_writer(self, value: n.Node, unknown: _Unknown) -> bool:
        """Return whether a value is unknown only because a helper that it needs also writes."""
        used = names_in([value])
        if used & (unknown.names - unknown.of_writers) or used & self._fields:
            return False
        graph = self._effects.graph
        edges = (*graph.edges_at(self._body, node) for node in walk(value))
        writes = any(self._effects.summary(edge.callee) & Effect.WRITE_SLOT for edge in edges)
        return writes or bool(used & unknown.of_writers)

    def _known_conditions(self, line: n.Require, unknown: _Unknown) -> s.Lines:
        """Return the known parts of a `require` whose message or other parts need the input."""
        if isinstance(line, n.Fail):
            return [s.reject(403, s.text(IS_REFUSED))]
        lines: s.Lines = []
        for test in conjuncts(line.constraint):
            if self._is_check(test, unknown):
                lines.append(n.Require(test, "", n.Refusal(403, s.text(IS_REFUSED))))
            else:
                self._leave_out(test, unknown)
        return lines

    def _with_checked_branches(self, line: n.Stmt, unknown: _Unknown) -> n.Stmt | None:
        """Return an `if` or a `match` whose choice is known, with the checks of each branch."""
        before = unknown.copy()

        def checks(written: Sequence[n.Stmt]) -> s.Lines:
            lines, goes_on = self._checks(written, own := before.copy())
            unknown.include(own)
            return lines if goes_on else [*lines, s.returning()]

        match line:
            case n.If(test, then, otherwise) if self._is_check(test, unknown):
                return s.when(test, checks(then.statements), checks(branch_of(otherwise)))
            case n.ExprStmt(n.Match(subject, arms) as choice) if not self._is_check(line, unknown):
                tests = filter(None, (subject, *(arm.guard for arm in arms)))
                if all(self._is_check(test, unknown) for test in tests):
                    lines = (with_discards(checks(_statements(x.body))) for x in arms)
                    bodies = ([*own, s.do(n.Unit())] for own in lines)
                    pairs = zip(arms, bodies, strict=True)
                    copies = tuple(replace(arm, body=s.block(body)) for arm, body in pairs)
                    return s.do(replace(choice, arms=copies))
        return None

    def _checks_of_helper(self, line: n.Stmt, call: n.Call, unknown: _Unknown) -> s.Lines:
        """Return a call of the checks of a helper that cannot be called whole."""
        target = resolve(self._program).function(self._body, call)
        callers = [*self._callers, self._body]
        if not isinstance(target, HandlerCall) or len(callers) > _HELPER_DEPTH:
            return []
        is_last = isinstance(line, n.Return) or line is self._route.body.statements[-1]
        gives_response = self._gives_response and is_last and call is getattr(line, "value", None)
        helper = target.body
        if helper.handler is None or not (gives_response or self._may_reject(call)):
            return []
        if not gives_response and self._is_check(call, unknown):
            self._helper_calls.add(call.name)
            return [s.do(call)]
        pairs = list(zip(helper.handler.params, call.args, strict=False))
        of_writers = {param.name for param, value in pairs if self._is_of_writer(value, unknown)}
        known = {param.name: value for param, value in pairs if self._is_check(value, unknown)}
        inputs = {param.name for param in helper.handler.params} - known.keys()
        checks = OpeningChecks(self._program, helper, self._add, inputs, callers=callers)
        checks._gives_response = gives_response
        if not (lines := checks.all(unknown.effects, of_writers)):
            return []
        handler = checks.handler(f"_{helper.handler.name.lstrip('_')}_checks", lines)
        name = f"{helper.cell.name}.{self._add(helper.cell, handler)}"
        self._helper_calls.add(name)
        return [s.do(s.call(name, *(known[param.name] for param in handler.params)))]

    def _leave_out(self, line: n.Node, unknown: _Unknown) -> None:
        for node in walk(line):
            if isinstance(node, n.Assign) and (merged := self._merged_fields(node)):
                unknown.fields |= {(node.name, part.name) for part in merged}
            elif isinstance(node, n.Assign) or (node is line and isinstance(node, n.Let)):
                unknown.add_name(node.name, self._is_of_writer(line, unknown))
        unknown.add_tested(line)
        unknown.effects |= combined(self._operations(line))

    def _merged_fields(self, line: n.Assign) -> Sequence[n.Param]:
        """Return the fields of `draft` in `row = { ...row, ...draft }`, if it is a parameter."""
        match line.value:
            case n.Merge(args=(n.Call(args=(n.Name(row),)), n.Call(args=(n.Name(draft),)))):
                types = {param.name: param.type.name for param in self._route.params}
                if row == line.name and types.get(draft) in self._program.records:
                    return self._program.records[types[draft]].fields
        return ()

    def _may_finish(self, line: n.Stmt, unknown: _Unknown) -> bool:
        """Return whether the handler may have done its work here, without the later checks."""
        if isinstance(line, n.Return) or unknown.effects & Effect.COMMIT:
            return True
        results = (node.value for node in walk(line) if isinstance(node, n.Return))
        may_succeed = not all(map(_is_error_response, results))
        return may_succeed and (unknown.has_changes or bool(self._callers))

    def _turns_away(self, line: n.Stmt, unknown: _Unknown, is_branch: bool) -> bool:
        """Return whether a statement ends the route with an error, or without doing its work."""
        match line:
            case _ if not self._gives_response:
                return False
            case n.Return(value) | n.ExprStmt(value) if _is_error_response(value):
                return is_branch or unknown.has_changes
            case n.Return(value) | n.ExprStmt(n.Call("redirect") as value):
                return is_branch and not unknown.has_changes and self._is_check(value, unknown)
        return False

    def _is_check(self, node: n.Node, unknown: _Unknown) -> bool:
        used = names_in([node]) & self._variables
        tests_fields = bool(used) and used <= self._fields and not isinstance(node, n.Let)
        if unknown.is_used_by(node) or tests_fields or _has(node, n.Propagate):
            return False
        if unknown.has_changes and self._reads_changes(node):
            return False
        return self._is_plain(node.value if isinstance(node, n.Assign) else node, _HARMLESS)

    def _reads_changes(self, node: n.Node) -> bool:
        """Return whether some code reads anything that the route may have changed."""
        route = (*self._callers, self._body)[0]
        changes = [change for change, _ in self._effects.reached(route, Effect.WRITE_SLOT)]
        changes += (*self._effects.cascades(change) for change in tuple(changes))
        changed = {id(change.slot[1]) for change in changes if change.slot}
        reads = self._operations(node, Effect.READ_SLOT | Effect.READ_STATE)
        return any(read.slot is None or id(read.slot[1]) in changed for read in reads)

    def _operations(self, node: n.Node, wanted: Effect = Effect.ANY) -> list[Operation]:
        return [x for x in self._effects.within(self._body, walk(node)) if x.effects & wanted]

    def _is_plain(self, node: n.Node, allowed: Effect) -> bool:
        has_other_effects = combined(self._operations(node)) & ~allowed
        return not (has_other_effects or _has(node, n.Return, n.Assign, n.While))

    def _up_to_last_check(self, lines: s.Lines) -> s.Lines:
        while lines and not self._may_reject(lines[-1]):
            lines.pop()
        return lines

    def _may_reject(self, line: n.Node) -> bool:
        graph = self._effects.graph
        calls = (edge.callee for node in walk(line) for edge in graph.edges_at(self._body, node))
        code = (line, *(callee.root for callee in graph.reachable(calls)))
        has_helper = not self._helper_calls.isdisjoint(names_in([line]))
        return has_helper or any(_has(root, n.Require) for root in code)


def _access_tests(line: n.Stmt) -> Sequence[n.Node]:
    """Return the values by which a statement decides to deny access."""
    match line:
        case n.Require(constraint) if _denies_access(line):
            return list(conjuncts(constraint))
        case n.If(test) | n.ExprStmt(n.Match(test)) if _denies_access(line):
            return [test]
    choices = (node for node in walk(line) if isinstance(node, n.Binary) and node.op == "??")
    return [choice.left for choice in choices if _denies_access(choice.right)]


def _denies_access(code: n.Node) -> bool:
    """Return whether some code has a rejection that is not evidently one of a quota or an input."""
    for node in walk(code):
        match node:
            case n.Require(refusal=None):
                return True
            case n.Refusal(status) | n.Call("response" | "html", (n.Int(status), *_)):
                if status in _DENIALS:
                    return True
    return False


def _certain_calls(node: n.Node) -> Iterator[n.Call]:
    """Yield the calls that a statement makes whatever its values are, in their order."""
    if isinstance(node, n.Let | n.Assign | n.Return | n.ExprStmt | n.Call | n.Eager):
        yield from (*_certain_calls(child) for child in children(node))
    if type(node) is n.Call:
        yield node


def _statements(body: n.Node) -> Sequence[n.Stmt]:
    """Return the statements of the arm of a `match`."""
    if isinstance(body, n.Block):
        return body.statements
    if isinstance(body, n.Require | n.If):
        return [body]
    return [n.ExprStmt(cast("n.Expr", body), span=body.span)]


def _is_error_response(value: n.Node) -> bool:
    match value:
        case n.Call("response" | "html", (n.Int(status), *_)):
            return status >= 400
    return False


def _has(root: n.Node, *kinds: type[n.Node]) -> bool:
    return any(isinstance(node, kinds) for node in walk(root))
