"""What a rule reads, which decides for which `_id`s a write can change it (decision 070)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.builtin_types import tuple_key
from ..frontend.builtins import Effect
from ..frontend.program import Program, sections
from .bodies import Body, rule_body
from .call_syntax import calls
from .effects import Operation, effects_of
from .name_resolution import BuiltinCall, HandlerCall, Resolution, resolve
from .scopes import Var

RULE_HANDLER = "_soma_rule_"
"""The name prefix of the handlers into which the verifier converts rules."""
_SELECTIONS = ("filter", "count", "any", "find")
"""The builtins whose result does not depend on the items for which their lambda is false."""


class Read(NamedTuple):
    """A read of a slot or state machine by `node`.

    `rows` is "key" for the row `_id`, "field" for the rows whose `field` equals `_id` (the whole
    value if `field` is empty), and "any" otherwise.
    """

    cell: n.Cell
    member: n.Slot | n.Machine
    node: n.Node
    rows: str
    field: str = ""


@dataclass(eq=False, repr=False)
class RuleReads:
    """The reads of a rule and of the handlers that it calls.

    They are complete only if there are no `effects`, which are nodes that do more than read memory,
    with their names, and no `other_uses` of `_id` than those that select rows.
    """

    reads: list[Read] = field(default_factory=list)
    effects: list[tuple[n.Node, str]] = field(default_factory=list)
    other_uses: list[n.Node] = field(default_factory=list)


def enforced_rules(cell: n.Cell) -> list[n.DataRule]:
    """Return the rules of a cell that are annotated with `[enforced]`."""
    return [rule for rule in sections(cell, n.DataRule) if rule.enforced]


def rule_reads(program: Program, cell: n.Cell, rule: n.DataRule) -> RuleReads:
    """Return what a rule of `cell` reads."""
    found, seen = RuleReads(), set()
    pending: list[tuple[Body, tuple[int, ...]]] = [(rule_body(cell, rule), (0,))]
    for body, positions in pending:  # grows during iteration
        if (id(body.root), positions) not in seen:
            seen.add((id(body.root), positions))
            pending += _BodyReads(resolve(program), body, positions, found).collect()
    return found


class _BodyReads:
    """The reads of one body, whose parameters at `positions` hold `_id`."""

    def __init__(
        self, resolution: Resolution, body: Body, positions: tuple[int, ...], found: RuleReads
    ) -> None:
        self._resolution = resolution
        self._body = body
        self._scopes = resolution.scopes(body)
        self._names = {name for at, name in enumerate(body.params) if at in positions}
        self._found = found
        self._accounted: set[int] = set()  # uses of `_id` and of slots that a `Read` covers

    def collect(self) -> list[tuple[Body, tuple[int, ...]]]:
        """Add the body's reads, and return the handlers that it calls with the places of `_id`."""
        nodes, callees = self._resolution.nodes(self._body), []
        for name, args, node in calls(nodes):
            target = self._resolution.call(self._body, node, name, args)
            if isinstance(target, HandlerCall):
                positions = tuple(at for at, arg in enumerate(args) if self._take_id(arg))
                callees.append((target.body, positions))
            elif isinstance(target, BuiltinCall) and name in _SELECTIONS and len(args) == 2:
                self._selection(*args)
        for node in nodes:  # parents first, so a slot operation comes before its key
            self._node(node)
        return callees

    def _is_id(self, node: n.Node) -> bool:
        var = self._scopes.var(node) if isinstance(node, n.Name) else None
        return var is not None and var.origin == "param" and var.name in self._names

    def _take_id(self, node: n.Node) -> bool:
        """Return whether `node` is `_id`, and account for this use of it."""
        if self._is_id(node):
            self._accounted.add(id(node))
        return self._is_id(node)

    def _selection(self, source: n.Expr, test: n.Expr) -> None:
        """Recognize `slot.values |> filter(row => row.field == _id && …)`."""
        if not (
            isinstance(source, n.Field) and source.name == "values" and isinstance(test, n.Lambda)
        ):
            return
        slot = self._resolution.slot(self._body, source.target)
        for left, right in _equalities(test.body) if slot is not None else ():
            name = self._field_of(left, self._scopes.var(test))
            if slot is not None and name is not None and self._take_id(right):
                self._accounted.add(id(source))
                self._found.reads.append(Read(*slot, source, "field", name))
                return

    def _field_of(self, node: n.Expr, row: Var | None) -> str | None:
        """Return the field of `row` that `node` is, "" for the row itself, or None."""
        if isinstance(node, n.Call) and node.name == "to_string" and len(node.args) == 1:
            node = node.args[0]
        target, name = (node.target, node.name) if isinstance(node, n.Field) else (node, "")
        return name if isinstance(target, n.Name) and self._scopes.var(target) is row else None

    def _node(self, node: n.Node) -> None:
        if id(node) in self._accounted:
            return
        if self._is_id(node) or (isinstance(node, n.Assign) and node.name in self._names):
            self._found.other_uses.append(node)
        elif operation := effects_of(self._resolution.program).at(self._body, node):
            self._operation(operation)

    def _operation(self, operation: Operation) -> None:
        _, node, effects, name, args, slot = operation
        if effects is Effect.READ_STATE:
            rows = "key" if args and self._take_id(args[0]) else "any"
            owner = self._resolution.machine_cell(self._body.cell)
            if owner is not None:
                named = self._resolution.named_machine(owner, args)
                machine = named or sections(owner, n.Machine)[0]
                self._found.reads.append(Read(owner, machine, node, rows))
        elif effects is Effect.READ_SLOT and slot is not None:
            is_lookup = name in ("get", "has") and bool(args) and not tuple_key(slot[1])
            rows = "key" if is_lookup and self._take_id(args[0]) else "any"
            self._found.reads.append(Read(*slot, node, rows))
        elif effects & Effect.IMPURE:
            self._found.effects.append((node, f"{slot[1].name}.{name}" if slot else name))


def _equalities(condition: n.Node) -> Iterator[tuple[n.Expr, n.Expr]]:
    """Yield the operands, in both orders, of each `==` that must hold for `condition` to hold."""
    match condition:
        case n.Binary("&&", left, right):
            yield from _equalities(left)
            yield from _equalities(right)
        case n.Binary("==", left, right):
            yield from ((left, right), (right, left))
