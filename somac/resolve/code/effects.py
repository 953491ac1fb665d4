"""The effects of each body, derived from the builtin catalogue and the call graph.

This is the only module that decides what a node reads, writes or sends. Other passes select
operations by `Effect` and never by name, so a new builtin is declared only in the catalogue.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import HIGHER_ORDER, Builtin, Effect
from ...frontend.catalogue.slot_operations import WRITES
from ...frontend.declarations.foreign_keys import cascades_from
from ...frontend.program import Program, per_program, tracked
from .bodies import Body, handler_body
from .call_syntax import literal_string
from .callgraph import CallEdge, call_graph
from .jobs import is_outside
from .name_resolution import BuiltinCall, FoundSlot, LocalCall, may_hold_lambda

_SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
_STATEMENTS: dict[type[n.Node], tuple[Effect, str]] = {
    n.Emit: (Effect.EMIT, "emit"),
    n.Later: (Effect.ENQUEUE, "later"),
    n.Cancel: (Effect.CANCEL, "cancel"),
    n.Each: (Effect.COMMIT, "each"),
}


class Operation(NamedTuple):
    """A node of `body` that has effects of its own, apart from its operands and callees.

    `name` is that of the builtin, statement or Python function, or the canonical name of an
    operation on `slot`.
    """

    body: Body
    node: n.Node
    effects: Effect
    name: str
    args: tuple[n.Expr, ...] = ()
    slot: FoundSlot | None = None


@per_program
def effects_of(program: Program) -> ProgramEffects:
    """Return the program's effects."""
    return ProgramEffects(program)


def has_external_calls(program: Program) -> bool:
    """Return whether the program has anything that a test double can replace."""
    effects, external = effects_of(program), Effect.NETWORK | Effect.SEND | Effect.PYTHON
    return any(is_outside(one) or effects.own(one, external) for one in effects.resolution.bodies())


def reads_files_or_variables(program: Program) -> bool:
    """Return whether the program reads files or environment variables, as a search of it does."""
    effects = effects_of(program)
    reads = effects.in_bodies(effects.graph.bodies, Effect.READ_FILE | Effect.ENVIRONMENT)
    return any(read.effects & Effect.READ_FILE or read.name == "env" for read in reads)


def call_effects(builtin: Builtin, args: tuple[n.Expr, ...]) -> Effect:
    """Return the effects of calling a builtin with these arguments."""
    method = literal_string(args[0]) if builtin.name == "http_request" and args else None
    if method is not None and method.upper() in _SAFE_METHODS:
        return Effect.NETWORK
    if builtin.name in HIGHER_ORDER and may_hold_lambda(args):
        return Effect.INDIRECT_CALL
    return builtin.effects


class ProgramEffects:
    """The operations of a program's bodies. A lambda's belong to the body that creates it."""

    def __init__(self, program: Program) -> None:
        self.graph = call_graph(program)
        self.resolution = self.graph.resolution
        self.analyses = program.analyses

    def at(self, body: Body, node: n.Node) -> Operation | None:
        """Return the operation of one node."""
        return self._by_node(body).get(id(node))

    def own(self, body: Body, wanted: Effect = Effect.ANY) -> list[Operation]:
        """Return the operations with a `wanted` effect in `body` itself, in source order."""
        own = [one for one in self._by_node(body).values() if one.effects & wanted]
        return own + [*self.cascades(one) for one in own if one.name == "delete"]

    def cascades(self, operation: Operation) -> list[Operation]:
        """Return the deletions in other slots that a foreign key adds to a deletion.

        `set_null` counts as one too, since it also reads and writes rows under unknown keys.
        """
        if operation.name != "delete" or operation.slot is None:
            return []
        keys = cascades_from(self.resolution.program, operation.slot[1])
        return [operation._replace(args=(), slot=(one.cell, one.slot)) for one in keys]

    def owner(self, operation: Operation) -> n.Cell | None:
        """Return the cell of the slot or the state machine that an operation uses, if any."""
        if operation.effects & Effect.STATE:
            return self.resolution.machine_cell(operation.body.cell)
        return operation.slot[0] if operation.slot else None

    def in_bodies(self, bodies: Iterable[Body], wanted: Effect = Effect.ANY) -> list[Operation]:
        """Return the operations with a `wanted` effect in `bodies`, without their callees."""
        return [*self.own(body, wanted) for body in bodies]

    @tracked
    def on_slot(self, slot: n.Slot) -> Sequence[Operation]:
        """Return the program's operations on `slot`, including the deletions that cascade to it."""
        return self._by_slot().get(id(slot), ())

    @tracked
    def summary(self, body: Body) -> Effect:
        """Return the effects of `body` and of all that it may run in its transaction."""
        return self._summaries()[id(body.root)]

    def reached(self, body: Body, wanted: Effect) -> Iterator[tuple[Operation, CallEdge | None]]:
        """Yield the operations behind `summary(body) & wanted`, nearest first.

        Each comes with the call in `body` that leads to it, or None if it is in `body` itself.
        """
        if self.summary(body) & wanted:
            for callee, first in self.graph.paths_from(body):
                yield from ((one, first) for one in self.own(callee, wanted))

    def within(self, body: Body, nodes: Iterable[n.Node]) -> list[Operation]:
        """Return the operations of some nodes of `body`, and of all that those nodes may run."""
        nodes = list(nodes)
        callees = (edge.callee for node in nodes for edge in self.graph.edges_at(body, node))
        own = list(filter(None, map(self._by_node(body).get, map(id, nodes))))
        own += [*self.cascades(one) for one in own]
        return [*own, *self.in_bodies(self.graph.reachable(callees))]

    @per_program
    def _by_slot(self) -> dict[int, list[Operation]]:
        operations: dict[int, list[Operation]] = {}
        for operation in self.in_bodies(self.graph.bodies):
            if operation.slot is not None:
                operations.setdefault(id(operation.slot[1]), []).append(operation)
        return operations

    @per_program
    def _summaries(self) -> dict[int, Effect]:
        found = {id(body.root): combined(self.own(body)) for body in self.graph.bodies}
        pending = list(self.graph.bodies)
        while pending:
            callee = pending.pop()
            for edge in self.graph.callers(callee):
                if found[id(callee.root)] not in found[id(edge.caller.root)]:
                    found[id(edge.caller.root)] |= found[id(callee.root)]
                    pending.append(edge.caller)
        return found

    @tracked
    def _by_node(self, body: Body) -> dict[int, Operation]:
        operations: dict[int, Operation] = {}
        covered: set[int] = set()
        for node in self.resolution.nodes(body):
            if id(node) not in covered and (one := self._classify(body, node)):
                operations[id(node)] = one
                if isinstance(node, n.Field | n.Method):
                    covered.add(id(node.target))  # `m.get(k)` does not also read all of `m`
        return operations

    def _classify(self, body: Body, node: n.Node) -> Operation | None:
        if type(node) in _STATEMENTS:
            return Operation(body, node, *_STATEMENTS[type(node)])
        match node:
            case n.Name() if body.kind == "guard":  # only guards can read a slot as a Map
                if slot := self.resolution.slot(body, node):
                    return Operation(body, node, Effect.READ_SLOT, "values", (), slot)
            case n.Field() | n.Method() if slot := self.resolution.slot(body, node.target):
                effects = Effect.WRITE_SLOT if node.name in WRITES else Effect.READ_SLOT
                name = node.name
                args = node.args if isinstance(node, n.Method) else ()
                return Operation(body, node, effects, name, args, slot)
            case n.Call():
                return self._call(body, node)
            case n.PythonCall():
                effects = Effect.PYTHON if node.pure else Effect.PYTHON | Effect.SEND
                return Operation(body, node, effects, node.target)
        return None

    def _call(self, body: Body, call: n.Call) -> Operation | None:
        target = self.resolution.call(body, call)
        if isinstance(target, LocalCall):
            return Operation(body, call, Effect.INDIRECT_CALL, call.name, call.args)
        if isinstance(target, BuiltinCall) and (effects := call_effects(target.builtin, call.args)):
            return Operation(body, call, effects, call.name, call.args)
        return None


def combined(operations: Iterable[Operation]) -> Effect:
    """Return the union of the effects of `operations`."""
    found = Effect.NONE
    for one in operations:
        found |= one.effects
    return found


def describe_effects(program: Program, cell: n.Cell, handler: n.Handler) -> list[str]:
    """Describe what a handler and all that it runs do, for documentation and editors."""
    effects = effects_of(program)
    verbs = ("writes", "reads", "transitions to", "enqueues", "cancels", "emits", "calls")
    found: dict[str, dict[str, None]] = {verb: {} for verb in verbs}
    for one, _ in effects.reached(handler_body(cell, handler), Effect.ANY):
        if one.slot is not None:
            found["writes" if one.effects & Effect.WRITE_SLOT else "reads"][one.slot[1].name] = None
        elif isinstance(one.node, n.Later | n.Emit):
            verb = {"later": "enqueues", "cancel": "cancels", "emit": "emits"}[one.name]
            found[verb][one.node.name] = None
        elif one.effects & Effect.TRANSITION and len(one.args) > 1:
            state = effects.resolution.state(one.body, one.args[1])
            found["transitions to"][state or "a computed state"] = None
        elif one.effects & Effect.CHANGES:
            found["calls"][one.name] = None
    found["reads"] = {name: None for name in found["reads"] if name not in found["writes"]}
    return [f"{verb} {', '.join(names)}" for verb, names in found.items() if names]
