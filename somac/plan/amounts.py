"""Upper bounds on the numbers and the Lists in a handler, in terms of its arguments."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import reduce
from math import ceil
from typing import NamedTuple

from somart.core.base.limits import HISTORY_CHANGES, VERSIONS_PER_ROW

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.limits import BOUND_TERMS
from ..frontend.catalogue.builtins import Items, items_of
from ..frontend.catalogue.slot_operations import HISTORY, OPERATIONS
from ..frontend.declarations.settings import setting_read
from ..resolve.annotations.slot_annotations import written_annotations
from ..resolve.code.name_resolution import FoundSlot
from .code import Args, Code, text_of
from .pipelines import Instance
from .workflow_loops import written_items


class Symbol(NamedTuple):
    """A quantity. An `open` one depends on more than arguments, such as on the size of a `slot`.

    A `chosen` one is a number in the arguments. Unlike a length, a small request can make it huge.
    """

    text: str
    open: bool = False
    slot: str = ""
    chosen: bool = False


@dataclass(frozen=True)
class Bound:
    """A polynomial with positive coefficients. Negative symbols count as 0."""

    terms: Mapping[tuple[Symbol, ...], Fraction]

    @staticmethod
    def of(value: int | Fraction | Symbol) -> Bound:
        if isinstance(value, Symbol):
            return Bound({(value,): Fraction(1)})
        return Bound({(): Fraction(value)} if value > 0 else {})

    def __add__(self, other: Bound) -> Bound:
        both = {**self.terms, **other.terms}
        return Bound({x: self.terms.get(x, _NONE) + other.terms.get(x, _NONE) for x in both})

    def __or__(self, other: Bound) -> Bound:
        """Return a bound on the larger of two."""
        both = {**self.terms, **other.terms}
        return Bound({x: max(self.terms.get(x, _NONE), other.terms.get(x, _NONE)) for x in both})

    def __mul__(self, other: Bound) -> Bound:
        pairs = [(a, b) for a in self.terms.items() for b in other.terms.items()]
        if sum(1 + len(a[0] + b[0]) for a, b in pairs) > BOUND_TERMS:
            return Bound.of(Symbol("a product of many quantities", open=True))
        return sum((Bound({tuple(sorted(a[0] + b[0])): a[1] * b[1]}) for a, b in pairs), ZERO)

    def __bool__(self) -> bool:
        return bool(self.terms)

    def __str__(self) -> str:
        parts = []
        for symbols, factor in sorted(self.terms.items(), key=lambda one: (-len(one[0]), one[0])):
            factors = []
            if factor.numerator != 1 or not symbols:
                factors.append(str(factor.numerator))
            text = " * ".join([*factors, *(one.text for one in symbols)])
            parts.append(text if factor.denominator == 1 else f"{text} / {factor.denominator}")
        return " + ".join(parts) or "0"

    @property
    def constant(self) -> int | None:
        return None if any(self.terms) else ceil(self.terms.get((), 0))

    @property
    def open(self) -> list[Symbol]:
        return [one for symbols in self.terms for one in symbols if one.open]

    @property
    def chosen(self) -> list[Symbol]:
        return [one for symbols in self.terms for one in symbols if one.chosen]

    def pages(self, size: int) -> Bound:
        """Return a bound on the number of pages that so many items fill."""
        varying = Bound({symbols: x / size for symbols, x in self.terms.items() if symbols})
        return varying + Bound.of(ceil(self.terms.get((), _NONE) / size) + bool(varying))


_NONE = Fraction(0)
ZERO, ONE = Bound.of(0), Bound.of(1)


class Amount(NamedTuple):
    """Bounds on a value: `least` and `most` if it is a number, and its `size` if it is a List."""

    least: int | None
    most: Bound
    size: Bound

    @property
    def is_natural(self) -> bool:
        return self.least is not None and self.least >= 0

    def __or__(self, other: Amount) -> Amount:
        least = (
            None if None in (self.least, other.least) else min(self.least or 0, other.least or 0)
        )
        return Amount(least, self.most | other.most, self.size | other.size)


def _number(least: int | None, most: Bound) -> Amount:
    return Amount(least, most, ONE)


def _list(size: Bound) -> Amount:
    return Amount(None, ZERO, size)


def _smallest(bounds: Iterable[Bound]) -> Bound:
    """Return the most informative of several bounds on one quantity."""
    return min(
        bounds, key=lambda x: (bool(x.open), bool(x.chosen), x.constant is None, x.constant or 0)
    )


def capacity_of(found: FoundSlot) -> int | None:
    return written_annotations(found[1]).capacity


class Arguments:
    """The arguments of a call. Their amounts are computed only if they `are_read`."""

    def __init__(
        self, nodes: Sequence[n.Node] = (), amount_of: Callable[[n.Node], Amount] | None = None
    ) -> None:
        self.nodes, self._amount_of = nodes, amount_of
        self.are_read = False

    def amount(self, position: int) -> Amount:
        assert self._amount_of is not None
        self.are_read = True
        return self._amount_of(self.nodes[position])

    @property
    def text(self) -> str:
        """A string that is equal for calls with equal amounts."""
        return repr([self.amount(position) for position in range(len(self.nodes))])


class Amounts:
    """The amounts in one call of an instance. A helper has those of its `arguments`."""

    def __init__(self, code: Code, instance: Instance, arguments: Arguments) -> None:
        self._code, self._body, self._arguments = code, instance.body, arguments
        self._scopes = code.resolution.scopes(instance.body)
        given = self._scopes.function.variables[: len(instance.body.params)][: len(arguments.nodes)]
        self._positions = {var: position for position, var in enumerate(given)}
        self.known: dict[int, Amount] = {}
        """The amounts so far, by the id of their node. The caller adds the results of helpers."""

    def of(self, node: n.Node) -> Amount:
        if id(node) not in self.known:
            self.known[id(node)] = self._constrained(node, self._derived(node) or self._named(node))
        return self.known[id(node)]

    def rounds(self, loop: n.For, items: n.Expr) -> Bound:
        """Return how often a loop runs. A workflow may have evaluated its List at another step."""
        written = written_items(self._code.program, loop)
        if written is None:
            return self.of(items).size
        match written:
            case n.ListLit() | n.Call("range", (n.Int(), n.Int())):
                return self.of(written).size
        return Bound.of(Symbol(f"len({text_of(written)})", open=True))

    def _named(self, node: n.Node) -> Amount:
        text, is_open = text_of(node), not self._is_given(node)
        names = [x for x in walk(node) if isinstance(x, n.Name) and self._scopes.var(x)]
        is_chosen = not is_open and any(x is node or self.of(x).most.chosen for x in names)
        number, length = Symbol(text, is_open, chosen=is_chosen), Symbol(f"len({text})", is_open)
        return Amount(None, Bound.of(number), Bound.of(length))

    def _is_given(self, node: n.Node) -> bool:
        """Return whether the arguments of the request, or a setting, determine a value."""
        if setting_read(node):
            return True
        if isinstance(node, n.Name) and (var := self._scopes.var(node)):
            return var.origin == "param" and var.writes == 1
        names = (x for x in walk(node) if isinstance(x, n.Name) and self._scopes.var(x))
        return not self._code.effects_in(self._body, node) and not any(
            one.size.open or one.most.open or not one.most for one in map(self.of, names)
        )

    def _constrained(self, node: n.Node, amount: Amount) -> Amount:
        """Apply the constraints of a parameter, field or setting, as in `n: Int [ge(1), le(9)]`."""
        var, handler = self._scopes.var(node), self._body.handler
        ref = None
        if isinstance(node, n.Field) and self._code.types.of(node.target).kind == "Record":
            ref = self._code.types.of(node).ref
            if ref and ref.constraints and not self._is_validated(node):
                return amount
        elif name := setting_read(node):
            ref = self._code.program.settings[name].field.type
        elif var and handler and var.origin == "param" and var.writes == 1:
            ref = handler.params[self._scopes.function.variables.index(var)].type
        if ref:
            for constraint in ref.constraints:
                match constraint.name, constraint.args:
                    case "ge" | "gt", (n.Int(value),):
                        amount = amount._replace(least=value + (constraint.name == "gt"))
                    case "le" | "lt", (n.Int(value),):
                        amount = amount._replace(most=_smallest([amount.most, Bound.of(value)]))
                    case "max_length", (n.Int(value),):
                        amount = amount._replace(size=_smallest([amount.size, Bound.of(value)]))
        return amount

    def _is_validated(self, field: n.Field) -> bool:
        key = self._code.types.of(field.target).name, field.name
        return self._is_input(field.target) or key not in self._code.replaced_fields(self._body)

    def _is_input(self, node: n.Node) -> bool:
        """Return whether a value comes unchanged from the request or from a slot."""
        match node:
            case n.Name() if (var := self._scopes.var(node)) and var.writes == 1:
                if value := self._code.definition(self._body, var):
                    return self._is_input(value)
                is_called = self._positions or id(self._body.root) in self._code.recursive
                params = self._scopes.function.variables[: len(self._body.params)]
                return var in params and not is_called
            case n.Binary("??", left, right):
                fails = self._code.types.of(right).kind == "Never"
                return self._is_input(left) and (fails or self._is_input(right))
            case n.Field(target) | n.Method(target, n.INDEX | "get", (_,)):
                is_row = self._code.resolution.slot(self._body, target) is not None
                return is_row or self._is_input(target)
        return False

    def may_be_omitted(self, end: n.Node) -> bool:
        """Return whether the end of a `slice` may be `()`, which selects all the rest."""
        static = self._code.types.of(end)
        return bool(static.absence or static.kind == "Unit")

    def _derived(self, node: n.Node) -> Amount | None:
        match node:
            case n.Int(value):
                return _number(value, Bound.of(value))
            case n.Unit():
                return _number(0, ZERO)
            case n.ListLit(items):
                return _list(Bound.of(len(items)))
            case n.Name() if (var := self._scopes.var(node)) and var.writes == 1:
                if var in self._positions:
                    return self._arguments.amount(self._positions[var])
                value_node = self._code.definition(self._body, var)
                return self.of(value_node) if value_node else None
            case n.Binary("+" | "-" | "*" | "??" as op, left, right):
                return _operation(op, self.of(left), self.of(right))
            case n.If(_, n.Block((*_, n.ExprStmt(a))), n.Block((*_, n.ExprStmt(b)))):
                return self.of(a) | self.of(b)
            case n.Method(target, name, (_, *limit)) if name == HISTORY:
                if not self._code.resolution.slot(self._body, target):
                    return None
                if not limit:
                    return _list(Bound.of(HISTORY_CHANGES))
                return _list(_smallest([self.of(limit[0]).most, Bound.of(VERSIONS_PER_ROW)]))
            case n.Field(target, name) | n.Method(target, name, ()):
                if slot := self._code.resolution.slot(self._body, target):
                    return _of_slot(slot, name)
                return None
        return self._builtin(*self._code.builtin(self._body, node))

    def _builtin(self, name: str, args: Args) -> Amount | None:
        if not args or (name == "map" and not self._code.function(self._body, args[-1])):
            return None
        if name in ("take", "slice") and len(args) == 2 + (name == "slice"):
            size, count = self.of(args[0]).size, self.of(args[-1])
            is_limit = count.is_natural and not (name == "slice" and self.may_be_omitted(args[-1]))
            return _list(_smallest([size, count.most]) if is_limit else size)
        if items_of(name, len(args)) in (Items.SOME, Items.EACH):
            return _list(self.of(args[0]).size)
        if name in ("len", "count"):
            return _number(0, self.of(args[0]).size)
        if name not in ("min", "max", "clamp", "range"):
            return None
        match name, list(map(self.of, args)):
            case "min", [a, b]:
                return _number((a | b).least, _smallest([a.most, b.most]))
            case "max", [a, b]:
                lows = (x.least for x in (a, b) if x.least is not None)
                return _number(max(lows, default=None), a.most | b.most)
            case "clamp", [_, low, high]:
                return _number(low.least, high.most)
            case "range", [low, high] if length := _operation("-", high, low):
                return _list(length.most)
        return None


def _of_slot(found: FoundSlot, name: str) -> Amount | None:
    """Return the length of a slot or of one of its Lists, whose query has a verdict of its own."""
    operation, slot, capacity = OPERATIONS.get(name), found[1].name, capacity_of(found)
    if operation is None or operation.result not in ("List", "Nat"):
        return None
    if operation.result == "List":
        return _list(Bound.of(capacity or Symbol(f"the rows selected from {slot}", True)))
    return _number(0, Bound.of(capacity or Symbol(f"{slot}.len", True, slot)))


def _operation(op: str, a: Amount, b: Amount) -> Amount | None:
    if op == "??":
        return a | b
    if op == "+":
        least = None if a.least is None or b.least is None else a.least + b.least
        return Amount(least, a.most + b.most, a.size + b.size)
    if op == "*" and (a.is_natural or b.is_natural):
        return _number(0 if a.is_natural and b.is_natural else None, a.most * b.most)
    if op == "-" and b.least is not None:
        least = None if a.least is None or b.most.constant is None else a.least - b.most.constant
        if a.most.constant is not None:
            return _number(least, Bound.of(a.most.constant - b.least))
        return _number(least, a.most + Bound.of(-b.least))
    return None


def largest(amounts: Iterable[Amount]) -> Amount:
    return reduce(Amount.__or__, amounts)
