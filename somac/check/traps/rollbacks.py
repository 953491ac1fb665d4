"""Writes, jobs and events that can never commit, because a failure always follows them.

    if pin != stored { tries.set(name, failed + 1) }
    require pin == stored else 403 "wrong pin"

The code after each write is followed with what is known there: the conditions that led to the
write, and the constants that variables and helpers give.
"""

import re
from collections.abc import Iterable, Iterator
from enum import Enum, auto

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.catalogue.builtins import RESPONSE_BUILDERS, Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.routes import COMMIT_ON_ERROR
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...resolve.code.effects import combined
from ...resolve.code.jobs import is_outside
from ..context import CheckContext
from .findings import trap

_UNDONE = Effect.TRANSACTIONAL & ~(Effect.NEXT_ID | Effect.BACKFILL)
_UNAUTHENTICATED = 401
_WRONG_SECRET = re.compile(r"(wrong|invalid|incorrect|bad) (pin|code|password|cred|otp)|^wrong$")
_HELPER_DEPTH = 3  # how many helpers a failure or a result is followed through
_KEEP = f"to keep it, `return response(…)` from the route and declare `[{COMMIT_ON_ERROR}]`"
_EXITS = (n.Return, n.Propagate, n.Break, n.Continue, n.Each)
_TRUE, _FALSE = n.Bool(True), n.Bool(False)


class _Value(Enum):
    """The value of an expression, unless it is a known constant."""

    UNKNOWN = auto()
    NEVER = auto()  # the expression fails or leaves


_Result = n.Node | _Value
_Facts = dict[n.Node, n.Node]
"""The constant that an expression is known to have. Nodes are equal if they are written alike."""


def check_rollbacks(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the changes that one body makes, itself or through a helper."""
    if is_outside(body) or not context.effects.summary(body) & _UNDONE:
        return
    findings = list(_lost_changes(context, body))
    yield from findings
    handler = body.handler
    if handler and COMMIT_ON_ERROR in handler.annotations and not findings:
        reached = context.effects.graph.reachable([body])
        built = {call.name for callee in reached for call in calls(context.nodes(callee.root))}
        if built.isdisjoint(RESPONSE_BUILDERS):
            message = f"`{COMMIT_ON_ERROR}` does not apply to a failure, which always rolls back"
            yield trap("A511", message, handler, "`return response(…)` in place of the failure")


def _lost_changes(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    effects = context.effects
    changes = [change.node for change in effects.own(body, _UNDONE)]
    edges = effects.graph.steps(body)
    changes += (e.node for e in edges if e.kind == "call" and effects.summary(e.callee) & _UNDONE)
    failing: dict[int, list[n.Node]] = {}
    advice = _KEEP if _serves_requests(context, body) else "return in place of failing, to keep it"
    for change in {id(change): change for change in changes}.values():
        parent = context.parents(body).get(id(change))
        if isinstance(parent, n.Let) and parent.name.startswith("_"):
            continue
        paths = _Paths(context, body, change, failing)
        paths.follow(change, _Value.UNKNOWN)
        if failure := paths.certain_failure():
            yield trap(
                "A511", f"the failure at {_line(failure)} always undoes this", change, advice
            )
        elif failure := paths.failed_login():
            message = f"for wrong credentials, the failure at {_line(failure)} rolls this back"
            yield trap("A511", message, change, f"{advice}; or else write after that test")


def _serves_requests(context: CheckContext, body: Body) -> bool:
    callers = context.effects.graph.reaching([body])
    return any(caller.handler and caller.handler.routes for caller in callers)


def _line(node: n.Node) -> str:
    return f"{node.span.source.path}:{node.span.line}"


class _Paths:
    """The ways in which a body ends after one of its changes.

    `failing` caches the failures of each helper that always fails, by the id of its body.
    """

    def __init__(
        self,
        context: CheckContext,
        body: Body,
        change: n.Node,
        failing: dict[int, list[n.Node]],
        depth: int = 0,
    ) -> None:
        self._failing = failing
        self._context = context
        self._body = body
        self._change = change
        self._depth = depth
        self.failures: list[n.Node] = []
        self.results: list[_Result] = []  # of the paths that may commit

    def follow(self, node: n.Node, value: _Result) -> None:
        """Run the rest of the body after `node` has given `value`."""
        facts = self._conditions(node)
        for parent in self._context.ancestors(self._body, node):
            value = self._resume(parent, node, value, facts)
            if value is _Value.NEVER:
                return
            node = parent
        self.results.append(value)

    def certain_failure(self) -> n.Node | None:
        """Return a failure that always follows, here or in a caller that gets a constant."""
        if not self.results:
            return self.failures[-1] if self.failures else None
        result = self.results[0]
        if not isinstance(result, n.Node) or any(other != result for other in self.results):
            return None
        edges = self._context.effects.graph.callers(self._body) if self._can_go_deeper else ()
        for edge in edges:
            if edge.kind != "call" or edge.caller.is_test or is_outside(edge.caller):
                continue
            known, unknown = (self._other(edge.caller, edge.node) for _ in range(2))
            known.follow(edge.node, result)
            unknown.follow(edge.node, _Value.UNKNOWN)
            if not unknown.results:
                continue  # the call itself is reported
            if failure := known.certain_failure():
                return failure
        return None

    def failed_login(self) -> n.Node | None:
        """Return a rejection of credentials after a write, which undoes a count of attempts."""
        change = self._context.effects.at(self._body, self._change)
        logins = filter(_rejects_credentials, self.failures)
        is_statement = isinstance(
            self._context.parents(self._body).get(id(self._change)), n.ExprStmt
        )
        return next(logins, None) if change and change.slot and is_statement else None

    @property
    def _can_go_deeper(self) -> bool:
        return self._depth < _HELPER_DEPTH

    def _other(self, body: Body, change: n.Node) -> _Paths:
        return _Paths(self._context, body, change, self._failing, self._depth + 1)

    # --- Facts ------------------------------------------------------------------------------------

    def _conditions(self, node: n.Node) -> _Facts:
        """Return what the branches around `node` have tested."""
        facts: _Facts = {}
        for parent in self._context.ancestors(self._body, node):
            if isinstance(parent, n.If) and node is not parent.condition:
                tested: _Facts = {}
                self._assume(parent.condition, node is parent.then, tested)
                _forget(tested, walk(node))
                facts = tested | facts
            node = parent
        return facts

    def _assume(self, condition: n.Node, truth: bool, facts: _Facts) -> None:
        match condition:
            case n.Not(operand) | n.Unary("!", operand):
                self._assume(operand, not truth, facts)
            case n.Binary("!=", left, right):
                self._assume(n.Binary("==", left, right), not truth, facts)
            case n.Binary("&&" | "||" as op, left, right) if truth == (op == "&&"):
                self._assume(left, truth, facts)
                self._assume(right, truth, facts)
            case _:
                operations = self._context.effects.within(self._body, walk(condition))
                if combined(operations) in Effect.WORKER:  # a slot may have changed since
                    facts[condition] = n.Bool(truth)
                    match condition:
                        case n.Binary("==", value, n.Unit() as absent) if truth:
                            facts[value] = absent

    # --- Evaluation -------------------------------------------------------------------------------

    def _resume(self, parent: n.Node, child: n.Node, value: _Result, facts: _Facts) -> _Result:
        """Return the value of `parent`, given that of the child which has just run."""
        match parent:
            case n.Block(statements):
                position = list(map(id, statements)).index(id(child))
                return self._sequence(statements[position + 1 :], facts, value)
            case n.If(tested) | n.Match(tested) if child is not tested:
                return value
            case n.Arm() | n.Refusal():
                return value
            case n.Require(constraint) if child is not constraint:
                return _Value.NEVER  # the message of a failure
            case n.Lambda() | n.For() | n.While() | n.Each():
                return self._skip(parent, facts)
            case n.Binary("&&" | "||" | "??", _, right) if child is right:
                return value
        return self._run(parent, facts, (child, value))

    def _sequence(self, statements: Iterable[n.Node], facts: _Facts, value: _Result) -> _Result:
        for statement in statements:
            value = self._run(statement, facts)
            if value is _Value.NEVER:
                break
        return value

    def _run(
        self, node: n.Node, facts: _Facts, done: tuple[n.Node, _Result] | None = None
    ) -> _Result:
        """Return the value of `node`. `done` is a child that has already run, with its value."""

        def run(child: n.Node) -> _Result:
            return done[1] if done and child is done[0] else self._run(child, facts)

        match node:
            case n.Block(statements):
                return self._sequence(statements, facts, n.Unit())
            case n.ExprStmt(value):
                return run(value)
            case n.Let(name, value) | n.Assign(name, "=", value):
                return _assigned(name, run(value), facts)
            case n.Return(value):
                if (result := run(value)) is not _Value.NEVER:
                    self.results.append(result)
                return _Value.NEVER
            case n.Require(constraint):
                return self._require(node, run(constraint))
            case n.If(condition, then, otherwise):
                return self._branch(run(condition), then, otherwise or n.Block(()), facts)
            case n.Match(subject):
                return self._match(node, run(subject), facts)
            case n.Not(operand) | n.Unary("!", operand):
                return _negated(run(operand))
            case n.Binary("==" | "!=" as op, left, right):
                equal = facts.get(n.Binary("==", left, right)) or _equal(run(left), run(right))
                return equal if op == "==" else _negated(equal)
            case n.Binary("&&" | "||" as op, left, right):
                first, decisive = run(left), n.Bool(op == "||")
                second = self._run(right, facts) if first == _negated(decisive) else None
                return second or (first if first == decisive else self._skip(right, facts))
        return self._operation(node, facts)

    def _operation(self, node: n.Node, facts: _Facts) -> _Result:
        if _is_constant(self._context, node):
            return node
        if facts and node in facts:
            return facts[node]
        if self._deletes_the_row(node):
            return _Value.NEVER  # as after a count of attempts that a success resets
        callee = self._context.resolution.callee(self._body, node)
        if callee and node is not self._change and (failures := self._failures_of(callee, node)):
            self.failures += failures
            return _Value.NEVER
        return self._skip(node, facts)

    def _failures_of(self, helper: Body, call: n.Node) -> list[n.Node]:
        """Return the failures of a helper, if it never returns."""
        if id(helper.root) not in self._failing and self._can_go_deeper:
            inside = self._other(helper, call)
            fails = inside._run(helper.root, {}) is _Value.NEVER and not inside.results
            self._failing[id(helper.root)] = inside.failures if fails else []
        return self._failing.get(id(helper.root), [])

    def _deletes_the_row(self, node: n.Node) -> bool:
        match self._change, node:
            case n.Method(slot, "set", (key, _)), n.Method(other, "delete", (deleted,)):
                return (slot, key) == (other, deleted)
        return False

    def _branch(self, truth: _Result, then: n.Node, otherwise: n.Node, facts: _Facts) -> _Result:
        if isinstance(truth, n.Bool):
            return self._run(then if truth.value else otherwise, facts)
        return truth if truth is _Value.NEVER else self._either([then, otherwise], facts)

    def _require(self, node: n.Require, truth: _Result) -> _Result:
        if truth != _TRUE:
            self.failures.append(node)
        return _Value.NEVER if truth in (_FALSE, _Value.NEVER) else n.Unit()

    def _match(self, node: n.Match, subject: _Result, facts: _Facts) -> _Result:
        match node.arms:
            case (n.Arm((n.Binding(name),), None, body),):  # as in `value ?? fail(…)`
                _assigned(name, subject, facts)
                return self._run(body, facts)
        bodies: list[n.Node] = [arm.body for arm in node.arms]
        if not (node.sugar or self._context.types.must_match(node)):
            bodies.append(n.Block(()))
        _forget(facts, (part for arm in node.arms for p in arm.patterns for part in walk(p)))
        return self._either(bodies, facts)

    def _either(self, branches: list[n.Node], facts: _Facts) -> _Result:
        """Run one of several branches, and keep the facts that hold after each."""
        values = [self._run(branch, dict(facts)) for branch in branches]
        _forget(facts, (*walk(branch) for branch in branches))
        results = set(values) - {_Value.NEVER}
        return _Value.UNKNOWN if len(results) > 1 else next(iter(results), _Value.NEVER)

    def _skip(self, node: n.Node, facts: _Facts) -> _Result:
        """Pass over code that is not followed, and assume that each of its exits may commit."""
        nodes = list(walk(node))
        if any(type(part) in _EXITS for part in nodes):
            self.results.append(_Value.UNKNOWN)
        _forget(facts, nodes)
        return _Value.UNKNOWN


def _rejects_credentials(failure: n.Node) -> bool:
    match failure:
        case n.Require(refusal=n.Refusal(status, reason)):
            text = literal_string(reason) or ""
            return status == _UNAUTHENTICATED or bool(_WRONG_SECRET.search(text.lower()))
    return False


def _is_constant(context: CheckContext, node: n.Node) -> bool:
    if isinstance(node, n.Name):
        return node.name in context.program.variants
    return isinstance(node, n.Bool | n.Unit | n.Int) or literal_string(node) is not None


def _negated(value: _Result) -> _Result:
    return n.Bool(not value.value) if isinstance(value, n.Bool) else value


def _equal(left: _Result, right: _Result) -> _Result:
    if isinstance(left, n.Node) and isinstance(right, n.Node):
        return n.Bool(left == right)
    return _Value.UNKNOWN


def _assigned(name: str, value: _Result, facts: _Facts) -> _Result:
    _forget(facts, [n.Binding(name)])
    if isinstance(value, n.Node):
        facts[n.Name(name)] = value
    return value if value is _Value.NEVER else n.Unit()


def _forget(facts: _Facts, nodes: Iterable[n.Node]) -> None:
    """Remove the facts about the variables that these nodes declare or assign."""
    names = {*bound_names(node) for node in nodes} if facts else ()
    for known in list(facts):
        if any(type(part) is n.Name and part.name in names for part in walk(known)):
            del facts[known]
