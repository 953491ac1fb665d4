"""Values that are computed in vain: assignments, changed copies, fields and results of calls."""

from collections.abc import Container, Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect, has_trait
from ...frontend.diagnostics import Diagnostic
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string, written_fields
from ...resolve.code.effects import combined
from ...resolve.code.scopes import Scopes, Var
from ..context import CheckContext
from .findings import trap
from .propagation import origins
from .statements import discarded

_ONLY_COMPUTES = Effect.REPEATABLE | Effect.READ_JOBS | Effect.RANDOM | Effect.WORKER
_UPDATING_METHODS = {"PUT", "PATCH"}
_ARE_COPIES = "values are copies: store it with `set`, or return it"


def check_unused_values(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Check the assignments, the record literals and the discarded results of one body."""
    nodes, scopes = context.resolution.nodes(body), context.resolution.scopes(body)
    kinds = set(map(type, nodes))
    if n.Assign in kinds:
        yield from _unread_assignments(scopes, body, nodes)
    for node in nodes:
        if type(node) is n.Let and _is_unread(scopes, node):
            if _is_futile(context, body, node.value):
                fix = f"use `{node.name}`, or remove the declaration"
                if context.types.of(node.value).kind == "Bool":
                    fix = f'write `require {node.name} else 403 "…"`, or else use `{node.name}`'
                yield trap("A512", f"the value of `{node.name}` is never used", node, fix)
        elif type(node) is n.Merge:
            yield from _overwritten_fields(context, *node.args)
        elif type(node) is n.Update:
            yield from _unstored_copy(context, body, node)
    for value in discarded(body, nodes):
        if _is_futile(context, body, value):
            message = "this only computes a result, which is not used"
            fix = "assign or return it; `let _ = …` discards it"
            if context.types.of(value).kind == "Bool":
                message = "the result of this check is not used, so it stops nobody"
                fix = f'write `require {value.span.text} else 403 "…"`; `let _ = …` discards it'
            yield trap("A513", message, value, fix)


# --- Results --------------------------------------------------------------------------------------


def _is_unread(scopes: Scopes, let: n.Let) -> bool:
    var = scopes.var(let)
    is_plain = let.span.text.startswith(f"let {let.name}") and not let.name.startswith("_")
    return var is not None and not var.reads and var.writes == 1 and is_plain


def _is_futile(context: CheckContext, body: Body, value: n.Node) -> bool:
    """Return whether the only reason to evaluate an expression is its result."""
    kind = context.types.of(value).kind
    if kind in ("Unit", "Never") or (
        isinstance(value, n.Binary) and value.op in ("&&", "||", "??")
    ):
        return False
    nodes = list(walk(value))
    operations = context.effects.within(body, nodes)
    # A read refreshes an entry under `evict(lru)`.
    slots = (operation.slot[1] for operation in operations if operation.slot)
    is_refreshing = any(slot_annotations(context.program, slot).evicts for slot in slots)
    if combined(operations) not in _ONLY_COMPUTES or is_refreshing:
        return False
    if isinstance(value, n.Try) or not _may_reject(context, body, nodes):
        return True
    # A helper may be called for its `require`, but not if it also gives a verdict or a new value.
    results = [node for node, _ in origins(context, body, value)]
    if kind == "Bool":
        return any(result != n.Bool(True) for result in results)
    return all(isinstance(result, n.Update) for result in results)


def _may_reject(context: CheckContext, body: Body, nodes: list[n.Node]) -> bool:
    """Return whether these nodes, or the handlers that they call, are written to fail."""
    graph = context.effects.graph
    callees = graph.reachable(edge.callee for node in nodes for edge in graph.edges_at(body, node))
    handlers = [callee.handler for callee in callees if callee.handler]
    inside = [*nodes, *(*walk(handler) for handler in handlers)]
    for node in inside:
        is_checked = isinstance(node, n.TypeRef) and node.constraints
        is_typed = isinstance(node, n.Record) or (isinstance(node, n.Let) and node.type)
        if is_checked or is_typed or isinstance(node, n.Require | n.Ensure | n.Propagate):
            return True
    return any(has_trait(call.name, "validates") for call in calls(inside))


# --- Records --------------------------------------------------------------------------------------


def _overwritten_fields(context: CheckContext, first: n.Expr, last: n.Expr) -> Iterator[Diagnostic]:
    """Report `{ status: "closed", ...ticket }`, in which the spread wins."""
    spread = _spread(last)
    if not (replacing := _certain_fields(context, spread)):
        return
    source = f"`{spread.span.text}`"
    parts = [first]
    for part in parts:  # grows during iteration
        if isinstance(part, n.Merge):
            parts += part.args
            continue
        for name, value in written_fields(part).items():
            if name in replacing and value != n.Field(spread, name):
                message = f"{source} always has '{name}', which overwrites this value"
                fix = f"write the field after `...{spread.span.text}`, with `??` if it is a default"
                yield trap("A514", message, value, fix)
        earlier = _spread(part)
        fields = context.types.declarations.fields(context.types.of(earlier))
        if fields and fields.keys() <= replacing and not written_fields(earlier):
            message = f"{source} overwrites every field of this value"
            yield trap("A514", message, earlier, f"write it after `...{spread.span.text}`")


def _spread(part: n.Expr) -> n.Expr:
    return part.base if isinstance(part, n.Update) else part


def _certain_fields(context: CheckContext, value: n.Node) -> set[str]:
    kind = context.types.of(value)
    fields = {} if kind.absence else context.types.declarations.fields(kind) or {}
    return {name for name, field in fields.items() if not field.omissible}


def _unstored_copy(context: CheckContext, body: Body, copy: n.Call) -> Iterator[Diagnostic]:
    """Report a route that changes its copy of a row, and writes nothing afterwards."""
    methods = {route.method for route in body.handler.routes} if body.handler else set()
    parent = context.parents(body).get(id(copy))
    values = list(written_fields(copy).values())
    if not methods - {"GET"} or all(map(_is_mask, values)):
        return
    is_assigned = isinstance(parent, n.Assign) and copy.args[0] == n.Name(parent.name)
    effects, row = context.effects, copy.args[0]
    if not (
        is_assigned or (methods & _UPDATING_METHODS and not effects.summary(body) & Effect.CHANGES)
    ):
        return
    fields = _certain_fields(context, row)
    if not all(name in fields for name in written_fields(copy)):
        return  # a view of the row
    loops = [loop for loop in context.ancestors(body, copy) if isinstance(loop, n.For | n.While)]
    start = (loops[-1] if loops else copy).span.start
    later = (node for node in context.resolution.nodes(body) if node.span.end > start)
    if _is_row(context, body, row) and not combined(effects.within(body, later)) & Effect.CHANGES:
        message = f"this changes a copy of `{row.span.text}`, which is not stored afterwards"
        yield trap("A512", message, copy, "store it with `set`; for a preview, use a new variable")


def _is_mask(value: n.Node) -> bool:
    text = literal_string(value)
    return isinstance(value, n.Unit) or (text is not None and not any(map(str.isalnum, text)))


def _is_row(context: CheckContext, body: Body, value: n.Node) -> bool:
    """Return whether a value was read from a slot, or has been written to one."""
    sources = [node for node, _ in origins(context, body, value)]
    operations = context.effects.in_bodies(context.effects.graph.reachable([body]))
    for operation in (operation for operation in operations if operation.slot):
        if value in operation.args[-1:] or any(operation.node in walk(s) for s in sources):
            return True
    return False


# --- Assignments ----------------------------------------------------------------------------------


def _unread_assignments(
    scopes: Scopes, body: Body, nodes: Sequence[n.Node]
) -> Iterator[Diagnostic]:
    liveness = _Liveness(scopes)
    for root in (body.root, *(node.body for node in nodes if isinstance(node, n.Lambda))):
        liveness.before(root, frozenset())
    for var, assignment in liveness.unread.items():
        if var.origin not in ("copy", "assigned") and not var.name.startswith("_"):
            is_copy = var.origin != "let" or isinstance(assignment.value, n.Call)
            fix = _ARE_COPIES if is_copy else "use it, or remove the assignment"
            yield trap("A512", f"the new value of `{var.name}` is never used", assignment, fix)


def _only_combines(node: n.Node) -> bool:
    """Return whether a node only builds a value from its operands, and decides nothing."""
    if isinstance(node, n.Call):
        return node.sugar or has_trait(node.name, "updates")
    return isinstance(node, n.Eager | n.Binary | n.Hole)


class _Liveness:
    """Finds the assignments whose value no later code can read, by going backwards."""

    def __init__(self, scopes: Scopes) -> None:
        self._scopes = scopes
        self._at_jump: frozenset[Var] = frozenset()  # live at a `break` or a `continue`
        self.unread: dict[Var, n.Assign] = {}

    def before(self, node: n.Node, live: frozenset[Var]) -> frozenset[Var]:
        """Return the variables whose value may be read from `node` on, given those after it."""
        match node:
            case n.Block(statements):
                for statement in reversed(statements):
                    live = self.before(statement, live)
                return live
            case n.ExprStmt(value):
                return self.before(value, live)
            case n.If(condition, then, otherwise):
                skipped = self.before(otherwise, live) if otherwise else live
                return self.before(then, live) | skipped | self._reads(condition)
            case n.Match(subject, arms):
                guards = [self._reads(arm.guard) for arm in arms if arm.guard]
                bodies = [self.before(arm.body, live) for arm in arms]
                return live.union(self._reads(subject), *guards, *bodies)
            case n.For() | n.While():
                return self._loop(node, live)
            case n.Assign(value=value) if (var := self._scopes.var(node)) is not None:
                if var not in live:
                    self.unread.setdefault(var, node)
                    return live | (self._reads(value) - {var})
                return (live - {var} if node.op == "=" else live) | self._reads(value)
            case n.Return(value):
                return self._reads(value)
        return live | self._reads(node)

    def _loop(self, loop: n.For | n.While, live: frozenset[Var]) -> frozenset[Var]:
        """Let the next iteration read all that the loop does, except to update a variable."""
        updates = {
            id(read)
            for node in walk(loop)
            if isinstance(node, n.Assign) and all(map(_only_combines, walk(node.value)))
            for read in walk(node.value)
            if read == n.Name(node.name)
        }
        repeated = {var for var in self._reads(loop, updates) if id(loop) not in var.loops}
        outer = self._at_jump
        self._at_jump = live | repeated
        live = self._at_jump | self.before(loop.body, self._at_jump)
        self._at_jump = outer
        return live

    def _reads(self, root: n.Node, ignored: Container[int] = ()) -> frozenset[Var]:
        """Return the variables that a tree reads, or that are live where it jumps to."""
        reads: set[Var] = set()
        for node in walk(root):
            if isinstance(node, (n.Break, n.Continue)):
                reads |= self._at_jump
            elif isinstance(node, n.Lambda) and id(node) in self._scopes.functions:
                reads.update(self._scopes.functions[id(node)].copies)
            elif isinstance(node, n.Name | n.Call) and id(node) not in ignored:
                reads.update(filter(None, [self._scopes.var(node)]))
        return frozenset(reads)
