"""Error statuses that a handler returns after a write, which the rollback of its call undoes.

A write counts if it is on every path to the response, or if every path from it ends in an error
status. A status counts only if the call is sure to have it there. Whatever else writes before an
error status is rolled back without a diagnostic.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from somart.core.values.response_marker import FIRST_ERROR_STATUS

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.routes import COMMIT_ON_ERROR
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation
from ...resolve.code.jobs import is_unique, job_calls
from ...resolve.web.error_statuses import rolls_back_on_error, status_argument
from ...resolve.web.served_handlers import is_served
from ..context import CheckContext
from .findings import trap
from .propagation import origins
from .result_uses import called_handler
from .statements import discarded, tails

_WRITES = Effect.WRITE_DATA | Effect.EMIT | Effect.PUBLISH | Effect.SESSION
_CONDITIONAL = ("&&", "||", "??")


class _Path(NamedTuple):
    """A point that execution can reach, and a `write` that has certainly run by then.

    `possible` has the ids of the nodes that may have written.
    """

    write: Operation | None = None
    possible: frozenset[int] = frozenset()


class _Result(NamedTuple):
    """An expression that a body may return, with the writes of the `_Path` to it."""

    node: n.Node
    write: Operation | None
    possible: frozenset[int]


def check_undone_writes(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield each error status that follows a write, unless its handler has `commit_on_error`."""
    writes = _DefiniteWrites(context)
    for body in context.bodies:
        if not (rolls_back_on_error(context.program, body) and _has_clients(context, body)):
            continue
        keep = f"to keep the write, declare `[{COMMIT_ON_ERROR}]` on '{body.name}'"
        futile = writes.futile_writes(body)
        for result in writes.results(body):
            if found := writes.error_after_write(body, result, {}):
                status, write = found
                place = f"{write.node.span.source.path}:{write.node.site.line}"
                message = f"this responds with {status} after the write at {place}"
                fix = f"write `fail({status}, …)`, which undoes the write, or test first; {keep}"
                yield trap("A481", message, result.node, fix)
            elif lost := next((node for node in futile if id(node) in result.possible), None):
                place = f"{lost.span.source.path}:{lost.site.line}"
                message = f"this error status always undoes the write at {place}"
                yield trap("A481", message, result.node, f"remove the write; {keep}")
            elif callee := _committing_callee(context, body, result.node):
                message = f"`{COMMIT_ON_ERROR}` of '{callee.name}' does not apply to this call"
                fix = f"in '{callee.name}', write `fail(…)` and remove the annotation; {keep}"
                yield trap("A481", message, result.node, fix)


def _has_clients(context: CheckContext, body: Body) -> bool:
    """Return whether a handler is served, or else is called by nothing but the command line."""
    assert body.handler is not None
    if is_served(context.program, body.handler):
        return True
    jobs = (end for job in job_calls(context.program) for end in (job.callee, job.done, job.failed))
    is_helper = any(not edge.caller.is_test for edge in context.effects.graph.callers(body))
    return not (is_helper or body.is_test or any(end is body for end in jobs))


def _committing_callee(context: CheckContext, body: Body, result: n.Node) -> Body | None:
    """Return a handler with `commit_on_error` whose response `result` may be."""
    sources = {id(node) for node, _ in origins(context, body, result)}
    for callee in context.effects.graph.reachable([body]):
        if callee.handler and COMMIT_ON_ERROR in callee.handler.annotations:
            own = (node for node, _ in origins(context, callee, callee.root))
            is_returned = any(id(node) in sources and status_argument(node) for node in own)
            if is_returned and context.effects.summary(callee) & _WRITES:
                return callee
    return None


def _has_fixed_status(result: _Result) -> bool:
    return not isinstance(status_argument(result.node), n.If | n.Match)


class _DefiniteWrites:
    """The results of a program's bodies, each with a write that precedes it on all paths."""

    def __init__(self, context: CheckContext) -> None:
        self._context = context
        self._flows: dict[int, _Flow] = {}

    def flow(self, body: Body) -> _Flow:
        if id(body.root) not in self._flows:  # a recursive call finds no results yet
            flow = self._flows[id(body.root)] = _Flow(self._context, self, body)
            flow.trace()
        return self._flows[id(body.root)]

    def results(self, body: Body) -> list[_Result]:
        return self.flow(body).results

    def futile_writes(self, body: Body) -> list[n.Node]:
        """Return the writes after which the body can return nothing but an error status."""
        flow, kept, undone = self.flow(body), set[int](), set[int]()
        for result in flow.results:
            node = flow.definition(result.node)
            is_fixed = node is not None and _has_fixed_status(result._replace(node=node))
            is_error = node is not None and is_fixed and self._error_status(body, node, {})
            (undone if is_error else kept).update(result.possible)
        return [node for node in self._context.resolution.nodes(body) if id(node) in undone - kept]

    def error_after_write(
        self, body: Body, result: _Result, params: Mapping[str, int]
    ) -> tuple[int, Operation] | None:
        """Return an error status of a result, and the write before it. `params` are known Ints."""
        node = self.flow(body).definition(result.node)
        if node is None:
            return None
        if result.write and (status := self._error_status(body, node, params)):
            return status, result.write
        for callee, inner, bound in self._callee_results(body, node, params):
            if found := self.error_after_write(callee, inner, bound):
                return found
        return None

    def _error_status(self, body: Body, node: n.Node, params: Mapping[str, int]) -> int | None:
        """Return the error status of a response, or of a helper that returns nothing else.

        A helper with other results may have ruled its error out, as `show(id)` after an insert.
        """
        if (argument := status_argument(node)) is not None:
            values = (self._integer(body, tail, params) for tail in tails(argument))
            return next((value for value in values if value and value >= FIRST_ERROR_STATUS), None)
        statuses = [
            self._error_status(callee, inner.node, bound) if _has_fixed_status(inner) else None
            for callee, inner, bound in self._callee_results(body, node, params)
        ]
        return statuses[0] if statuses and all(statuses) else None

    def _integer(self, body: Body, node: n.Node, params: Mapping[str, int]) -> int | None:
        value = self.flow(body).definition(node)
        if isinstance(value, n.Name):
            return params.get(value.name)
        return value.value if isinstance(value, n.Int) else None

    def _callee_results(
        self, body: Body, call: n.Node, params: Mapping[str, int]
    ) -> Iterator[tuple[Body, _Result, dict[str, int]]]:
        """Yield the results of the helper that `call` calls, with its known Int parameters."""
        callee = called_handler(self._context, body, call)
        if callee is None or not isinstance(call, n.Call):
            return
        if any(reached is body for reached in self._context.effects.graph.reachable([callee])):
            return  # recursion
        args = call.args if self._context.resolution.callee(body, call) else call.args[2:]
        values = (self._integer(body, argument, params) for argument in args)
        bound = {name: value for name, value in zip(callee.params, values, strict=False) if value}
        yield from ((callee, result, bound) for result in self.results(callee))


class _Flow:
    """Follows the paths through one body. None stands for a point that no path reaches."""

    def __init__(self, context: CheckContext, writes: _DefiniteWrites, body: Body) -> None:
        self._context, self._writes, self._body = context, writes, body
        self._nodes = context.resolution.nodes(body)
        self._dropped = set(map(id, discarded(body, self._nodes)))
        effects = context.effects
        calls = (e.node for e in effects.graph.steps(body) if effects.summary(e.callee) & _WRITES)
        self._writing = {*map(id, calls), *(id(one.node) for one in effects.own(body, _WRITES))}
        self._found: list[_Result] = []
        self.results: list[_Result] = []

    def trace(self) -> None:
        self._visit(self._body.root, _Path(), is_result=True)
        self.results = self._found

    def definition(self, node: n.Node) -> n.Node | None:
        """Return the value of a variable that is set once and never taken apart, or else `node`.

        Return None for any other variable, except for a parameter that is never assigned.
        """
        scopes = self._context.resolution.scopes(self._body)
        if not isinstance(node, n.Name) or (var := scopes.var(node)) is None:
            return node
        setters = [
            other
            for other in self._nodes
            if isinstance(other, n.Let | n.Assign) and scopes.var(other) is var
        ]
        if not setters:
            return node if var.origin == "param" else None
        targets = (other.target for other in self._nodes if isinstance(other, n.Field))
        is_examined = any(isinstance(name, n.Name) and scopes.var(name) is var for name in targets)
        return None if setters[1:] or is_examined or var.origin != "let" else setters[0].value

    def _visit(self, node: n.Node, path: _Path | None, is_result: bool = False) -> _Path | None:
        """Return the path after `node`. With `is_result`, its value is that of the body."""
        if path is None:
            return None
        match node:
            case n.Block((*leading, last)):
                for statement in leading:
                    path = self._visit(statement, path)
                return self._visit(last, path, is_result)
            case n.ExprStmt(value):
                return self._visit(value, path, is_result)
            case n.Return(value):
                self._visit(value, path, is_result=True)
                return None
            case n.Break() | n.Continue():
                return None
            case n.If(condition, then, otherwise):
                branches = [then, otherwise or n.Unit()]
                return self._branches(branches, self._visit(condition, path), is_result)
            case n.Match(subject, arms):
                bodies = [arm.body for arm in arms]
                return self._branches(bodies, self._visit(subject, path), is_result)
            case n.Each():
                return self._batches(node, path, is_result)
        path = self._evaluate(node, path)
        if is_result and path is not None:
            self._found.append(_Result(node, *path))
        return path

    def _branches(
        self, branches: Sequence[n.Node], path: _Path | None, is_result: bool
    ) -> _Path | None:
        ends = [self._visit(branch, path, is_result) for branch in branches]
        reached = [end for end in ends if end is not None]
        if not reached:
            return None
        write = reached[0].write if all(end.write for end in reached) else None
        return _Path(write, frozenset().union(*(end.possible for end in reached)))

    def _batches(self, each: n.Each, path: _Path, is_result: bool) -> _Path | None:
        """No rollback undoes a batch, so any write in one counts."""
        operations = self._context.effects.within(self._body, walk(each.step))
        writes = (operation for operation in operations if operation.effects & _WRITES)
        after = _Path(path.write or next(writes, None))
        return self._visit(each.rest.body if each.rest else n.Unit(), after, is_result)

    def _evaluate(self, node: n.Node, path: _Path) -> _Path | None:
        """Return the path after a node that is no branch, and whose parts are no results."""
        match node:
            case n.Refusal():
                return path
            case n.Lambda() | n.Try():
                return self._with_possible(path, walk(node))
            case n.For(_, first, optional) | n.While(first, optional):
                after = self._visit(first, self._with_possible(path, walk(optional)))
                self._visit(optional, after)
                return after
            case n.Binary(op, first, optional) if op in _CONDITIONAL:
                return self._visit(first, self._with_possible(path, walk(optional)))
        after = path
        for child in children(node):
            after = self._visit(child, after)
        if after is None:
            return None
        if isinstance(node, n.Propagate):
            self._found.append(_Result(node, *after))
        after = after._replace(write=after.write or self._write_at(node))
        return self._with_possible(after, [node])

    def _with_possible(self, path: _Path, nodes: Iterable[n.Node]) -> _Path:
        """Return a path on which these nodes may have run."""
        return path._replace(possible=path.possible | (self._writing & set(map(id, nodes))))

    def _write_at(self, node: n.Node) -> Operation | None:
        """Return a write that a node certainly makes. One whose outcome is used may do nothing."""
        if callee := called_handler(self._context, self._body, node):
            writes = [result.write for result in self._writes.results(callee)]
            return writes[0] if writes and all(writes) else None
        operation = self._context.effects.at(self._body, node)
        if operation is None or not operation.effects & _WRITES:
            return None
        has_outcome = operation.name in ("delete", "forget", "cancel") or is_unique(node)
        is_used = isinstance(node, n.Expr) and id(node) not in self._dropped
        return None if has_outcome and is_used else operation
