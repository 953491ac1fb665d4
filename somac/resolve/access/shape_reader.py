"""Runs code on the shapes of `condition_shapes.py` in place of values."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, children, walk
from ...frontend.catalogue.builtins import BUILTINS, Items
from ...frontend.program import Program, per_program
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.effects import Operation, effects_of
from . import condition_shapes as s
from .condition_shapes import NEVER, Alternatives, Atom, Listing, Shape, all_of, merged
from .policies import RowPolicy, policies_of

LISTINGS = ("values", "keys", "list")
_INLINED_CALLS = 400  # per reader; a further result depends on all of its arguments


def alternatives_of(program: Program, policy: RowPolicy) -> Alternatives:
    """Return the alternatives on which a policy holds."""
    return _alternatives(program)[id(policy.node)]


@per_program
def _alternatives(program: Program) -> dict[int, Alternatives]:
    args = [s.of_path(root) for root in (s.CALLER, s.KEY, s.ROW, s.ROW)]
    return {
        id(policy.node): ShapeReader(program).call(policy.body, args).when(True)
        for policy in policies_of(program)
    }


@dataclass
class _Frame:
    """A running body or lambda. Its conditions begin at `start`, and its loops at `first_loop`."""

    body: Body
    variables: dict[str, Shape]
    start: int
    first_loop: int
    returns: list[tuple[Alternatives, Shape]] = field(default_factory=list)


class ShapeReader:
    """Follows one call.

    The current code runs only if all conditions in `known` hold, and for each item of the `loops`.
    """

    def __init__(self, program: Program) -> None:
        self.program = program
        self.effects = effects_of(program)
        self.known: list[Alternatives] = []
        self.loops: list[tuple[n.Node, Shape]] = []
        self._frames: list[_Frame] = []
        self._calls = 0

    @property
    def running(self) -> tuple[Body, ...]:
        return tuple(frame.body for frame in self._frames)

    def call(self, body: Body, args: Sequence[Shape]) -> Shape:
        self._calls += 1
        if self._calls > _INLINED_CALLS or any(other.root is body.root for other in self.running):
            return merged(*args)
        return self._enter(body, dict(zip(body.params, args, strict=False)), body.root)

    def perform(self, operation: Operation, args: Sequence[Shape]) -> Shape:
        """Return the result of an operation with effects."""
        if operation.slot is None:
            return merged(*args)
        slot = operation.slot[1]
        # How the key was found does not matter to what is tested of its row.
        key = merged(*args).atom
        atom = Atom(key.paths, key.slots | {id(slot)}, constants=key.constants)
        if operation.name in LISTINGS:
            return Shape(atom, listings=(Listing(slot, operation.node, self.running),))
        return Shape(atom)

    def staged(self, listing: Listing, stage: frozenset[Atom], selected: Alternatives) -> Listing:
        """Return a listing after a builtin, which looks only at the `selected` rows."""
        selected = all_of(listing.selected, selected)
        return listing._replace(stages=listing.stages | stage, selected=selected)

    def affect(self, condition: Alternatives = s.ALWAYS) -> None:
        """Note that the current items of the `loops` matter to the call if a condition holds."""

    def _enter(self, body: Body, variables: dict[str, Shape], root: n.Node) -> Shape:
        frame = _Frame(body, variables, len(self.known), len(self.loops))
        self._frames.append(frame)
        result = self._value(root)
        self._frames.pop()
        exits = [*frame.returns, (all_of(*self.known[frame.start :]), result)]
        if frame.returns:
            self.known[frame.start :] = [NEVER.union(*(taken for taken, _ in exits))]
        return s.chosen(exits)

    # --- expressions ------------------------------------------------------------------------------

    def _value(self, node: n.Node | None) -> Shape:
        match node:
            case None | n.Unit() | n.Bool():
                return s.of_bool(node == n.Bool(True))
            case n.Name(name) if name in self.program.variants:
                return s.of_constant(name)
            case n.Name(name) if name in self._frames[-1].variables:
                return self._frames[-1].variables[name]
            case n.Str(text) if literal_string(node):
                return s.of_constant(text)
            case n.Not(operand) | n.Unary("!", operand):
                return self._value(operand).negated()
            case n.Binary():
                return self._binary(node)
            case n.Block(statements):
                return [self._value(statement) for statement in statements or (None,)][-1]
            case n.If(test, then, otherwise):
                shape = self._value(test)
                return self._branches([(shape.when(True), then), (shape.when(False), otherwise)])
            case n.Match():
                return self._match(node)
            case n.Lambda():
                return self._lambda(node, Shape())
        return self._statement(node) if isinstance(node, n.Stmt) else self._operation(node)

    def _binary(self, node: n.Binary) -> Shape:
        left = self._value(node.left)
        _, right = self._under(s.ALWAYS, node.right)  # `?? fail(…)` does not end the call
        if node.op == "&&":
            return _both(left, right)
        if node.op == "||":
            return _both(left.negated(), right.negated()).negated()
        if node.op == "??":
            return merged(left, right) if right.atom.paths or right.listings else left
        if node.op not in ("==", "!="):
            return merged(left, right, operator=node.op)
        if isinstance(node.right, n.Bool):
            equal = left if node.right.value else left.negated()
        elif n.Unit() not in (node.left, node.right):
            equal = merged(left, right, operator="==")
        elif s.USER in (left.path, right.path):  # being logged in says nothing about a caller
            equal = s.of_bool(False)
        else:
            equal = merged(left, right).absence()
        return equal if node.op == "==" else equal.negated()

    def _operation(self, node: n.Node) -> Shape:
        """Evaluate a node that evaluates all its operands first."""
        body = self._frames[-1].body
        operation = self.effects.at(body, node)
        operands: Sequence[n.Node] = children(node)
        if operation and operation.slot:
            operands = operation.args
        elif isinstance(node, n.Call | n.Later | n.Emit):
            operands = node.args
        args: list[Shape] = []
        for operand in operands:
            if args and isinstance(operand, n.Lambda):
                args.append(self._lambda(operand, args[0]))
            else:
                args.append(self._value(operand))
        result = self.perform(operation, args) if operation else self._computed(node, args)
        for edge in self.effects.graph.edges_at(body, node):
            returned = self.call(edge.callee, args[len(args) - len(edge.args) :])
            if edge.kind == "call":
                result = returned
        return result

    def _computed(self, node: n.Node, args: list[Shape]) -> Shape:
        """Return the value of a member or a builtin, whose subject comes first."""
        name = node.name if isinstance(node, n.Call | n.Method) else ""
        operands = zip(args, children(node), strict=False)
        tests = [arg for arg, code in operands if isinstance(code, n.Lambda)]
        match node:
            case n.Field(_, name) | n.Method(_, n.INDEX, (n.Str(name),)):
                return args[0].member(f".{name}")
            case n.Method(_, n.INDEX, (n.Int(position),)):
                return args[0].member(f"[{position}]")
        if not (args and args[0].listings):
            return Shape(merged(*args).atom) if _picks_one(name) else merged(*args, operator=name)
        stage = s.atoms_in(*(arg.when(True) for arg in args[1:]))
        selected = all_of(*(test.when(name != "all") for test in tests))
        listings = tuple(self.staged(listing, stage, selected) for listing in args[0].listings)
        result = merged(args[0]._replace(listings=listings), *args[1:])
        return Shape(result.atom) if _picks_one(name) else result

    def _lambda(self, node: n.Lambda, items: Shape) -> Shape:
        outer, start = self._frames[-1], len(self.known)
        self.loops.append((node, items))
        variables = {**outer.variables, node.param: _item_of(items)}
        result = self._enter(outer.body, variables, node.body)
        self.loops.pop()
        del self.known[start:]
        return result

    def _match(self, node: n.Match) -> Shape:
        subject = self._value(node.subject)
        arms: list[tuple[Alternatives, n.Node | None]] = []
        unmatched = s.ALWAYS
        for arm in node.arms:
            parts = [*walk(pattern) for pattern in arm.patterns]
            for name in (*bound_names(part) for part in parts):
                self._frames[-1].variables[name] = subject
            test = _pattern_test(subject, parts)
            if arm.guard:
                test = _both(test, self._value(arm.guard))
            arms.append((all_of(unmatched, test.when(True)), arm.body))
            unmatched = all_of(unmatched, test.when(False))
        if node.sugar and isinstance(node.arms[0].body, n.Unit):  # `row?.field`
            return self._value(node.arms[-1].body)
        return self._branches(arms)

    # --- control flow -----------------------------------------------------------------------------

    def _statement(self, node: n.Stmt) -> Shape:
        frame = self._frames[-1]
        match node:
            case n.ExprStmt(value):
                return self._value(value)
            case n.Let(name, value):
                frame.variables[name] = self._value(value)
            case n.Assign(name, _, value):
                self.affect()
                tested = Shape(s.joined(s.atoms_in(*self.known[frame.start :])))
                old = frame.variables.get(name, Shape())
                frame.variables[name] = merged(old, self._value(value), tested)
            case n.Return(value):
                result = self._value(value)
                if any(isinstance(loop, n.For) for loop, _ in self.loops[frame.first_loop :]):
                    self.affect()
                frame.returns.append((all_of(*self.known[frame.start :]), result))
                self.known.append(NEVER)
            case n.Break() | n.Continue():
                self.known.append(NEVER)
            case n.Require(test) | n.Ensure(test):
                shape = self._value(test)
                self.affect(shape.when(False))
                self.known.append(shape.when(True))
            case n.While(test, body):
                self._under(self._value(test).when(True), body)
            case n.For():
                self._loop(node, node)
            case n.Each():
                self._loop(node, node.loop)
                return self._value(node.following)
            case _:
                return self._operation(node)
        return self._value(None)

    def _loop(self, head: n.For | n.Each, loop: n.For) -> None:
        items = self._value(head.iterable)
        self._frames[-1].variables[loop.name] = _item_of(items)
        self.loops.append((head, items))
        self._under(s.ALWAYS, loop.body)
        self.loops.pop()

    def _branches(self, branches: list[tuple[Alternatives, n.Node | None]]) -> Shape:
        exits = [self._under(condition, code) for condition, code in branches]
        if not all(reached for reached, _ in exits):
            self.known.append(NEVER.union(*(reached for reached, _ in exits)))
        return s.chosen(exits)

    def _under(self, condition: Alternatives, code: n.Node | None) -> tuple[Alternatives, Shape]:
        """Run code that may be skipped. Return when its end is reached, and its value."""
        start = len(self.known)
        self.known.append(condition)
        result = self._value(code)
        reached = all_of(*self.known[start:])
        del self.known[start:]
        return reached, result


def _picks_one(builtin: str) -> bool:
    return builtin in BUILTINS and BUILTINS[builtin].items is Items.ONE


def _both(left: Shape, right: Shape) -> Shape:
    cases = left.when(False) | right.when(False), all_of(left.when(True), right.when(True))
    return merged(left, right)._replace(cases=cases)


def _item_of(items: Shape) -> Shape:
    """Return the variable of a loop. What has selected the rows of a slot is in its listing."""
    paths = frozenset() if items.listings else items.atom.paths
    return Shape(Atom(paths | {s.ITEM}, items.atom.slots), s.ITEM)


def _pattern_test(subject: Shape, parts: list[n.Node]) -> Shape:
    if isinstance(parts[0], n.Wildcard | n.Binding):
        return s.of_bool(True)
    if n.Unit() in parts:
        return subject.absence()
    names = [part.name for part in parts if isinstance(part, n.VariantPattern)]
    names += (part.value for part in parts if isinstance(part, n.Str))
    return merged(subject, *map(s.of_constant, names), operator="==")
