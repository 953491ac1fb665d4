"""Reduces the values of `somac/flow/calls.py` to the shapes of `condition_shapes.py`."""

from __future__ import annotations

from typing import NamedTuple

from ...flow import values as v
from ...flow.calls import FALSE, SCOPE, CallEvaluator, Outcome
from ...flow.values import UNIT, Value
from ...frontend.catalogue.builtins import BUILTINS, Items
from ...frontend.program import Program, tracked
from ...resolve.access.policies import RowPolicy, policies_of
from . import condition_shapes as s
from .condition_shapes import Alternatives, Atom, Listing, Shape, all_of, merged

LISTINGS = ("values", "keys", "list")


class PolicyCondition(NamedTuple):
    """The `value` of a policy, the `shapes` of its parts, and the cases in which it holds."""

    value: Value
    shapes: Shapes
    alternatives: Alternatives


def alternatives_of(program: Program, policy: RowPolicy) -> Alternatives:
    """Return the alternatives on which a policy holds."""
    return policy_conditions(program)[id(policy.node)].alternatives


@tracked
def policy_conditions(program: Program) -> dict[int, PolicyCondition]:
    """Return the condition of each policy, by the id of its node."""
    return {id(x.node): condition_of(program, x, s.ROW, s.ROW) for x in policies_of(program)}


def condition_of(program: Program, policy: RowPolicy, *rows: str) -> PolicyCondition:
    """Evaluate a policy for a row, or for an old and a new one, with these paths."""
    code, shapes = CallEvaluator(program), Shapes()
    args = [shapes.given(s.of_path(root)) for root in (s.CALLER, s.KEY, *rows)]
    result = code.call(policy.body, args)
    value = v.junction("&&", (result, *code.known(code.position)))
    return PolicyCondition(value, shapes, shapes.of(value).when(True))


class Shapes:
    """The shapes of the values of one evaluation.

    `last_stages` has the listings that no builtin has processed further, among the shapes so far.
    """

    def __init__(self) -> None:
        self._shapes: dict[str, Shape] = {UNIT.digest: s.of_bool(False)}
        self.last_stages: list[Listing] = []

    def given(self, shape: Shape) -> Value:
        """Return a new value that has this shape."""
        value = v.apply(f"given {len(self._shapes)}")
        self._shapes[value.digest] = shape
        return value

    def of(self, value: Value) -> Shape:
        pending = [value]  # a long chain of assignments would overflow the stack
        while pending:
            last = pending.pop()
            if last.digest in self._shapes:
                continue
            if missing := [x for x in last.operands if x.digest not in self._shapes]:
                pending += (last, *missing)
            else:
                operands = [self._shapes[x.digest] for x in last.operands]
                self._shapes[last.digest] = self._reduced(last, operands)
        return self._shapes[value.digest]

    def staged(self, listing: Listing, stage: frozenset[Atom], selected: Alternatives) -> Listing:
        """Return a listing after a builtin or a loop, which looks only at the `selected` rows."""
        selected = all_of(listing.selected, selected)
        result = listing._replace(stages=listing.stages | stage, selected=selected)
        self.last_stages = [x for x in self.last_stages if x is not listing] + [result]
        return result

    def _reduced(self, value: Value, operands: list[Shape]) -> Shape:
        if isinstance(value, Outcome):
            return self._of_outcome(value, operands)
        if value.literal is not None:
            return s.of_constant(value.literal) if value.literal else Shape()
        match value.operator.split():
            case ["!"]:
                return operands[0].negated()
            case ["&&"]:
                return s.conjunction(operands)
            case ["||"]:
                return s.conjunction([operand.negated() for operand in operands]).negated()
            case ["=="]:
                return _equality(value, operands)
            case ["if"]:
                return _choice(value, *operands)
            case ["item"] if value.operands[1].operator == SCOPE:
                return s.item_of(operands[0])
            case ["item"]:
                return operands[0].member(f"[{value.operands[1].operator.removeprefix('number ')}]")
            case [name] if name.startswith("."):
                return operands[0].member(name)
            case ["is", variant]:
                return merged(operands[0], s.of_constant(variant), operator="==")
            case [name, *_] if name in (SCOPE, "has"):  # or the number of a pattern's items
                return s.of_bool(True)
            case ["<" | "<=" as operator]:
                return merged(*operands, operator=operator)
        return merged(*operands)

    def _of_outcome(self, outcome: Outcome, args: list[Shape]) -> Shape:
        name = outcome.operator
        if slot := outcome.slot:
            # How the key was found does not matter to what is tested of its row.
            key = merged(*args).atom
            atom = Atom(key.paths, key.slots | {id(slot)}, constants=key.constants)
            if name not in LISTINGS:
                return Shape(atom)
            self.last_stages.append(Listing(slot, outcome.node, outcome.position.running))
            return Shape(atom, listings=(self.last_stages[-1],))
        if outcome.operation and not outcome.tests:
            return merged(*args)
        picks_one = name in BUILTINS and BUILTINS[name].items is Items.ONE
        if not (args and args[0].listings):
            return Shape(merged(*args).atom) if picks_one else merged(*args, operator=name)
        stage = s.atoms_in(*(arg.when(True) for arg in args[1:]))
        selected = all_of(*(self.of(test).when(name != "all") for test in outcome.tests))
        listings = tuple(self.staged(listing, stage, selected) for listing in args[0].listings)
        result = merged(args[0]._replace(listings=listings), *args[1:])
        return Shape(result.atom) if picks_one else result


def _equality(test: Value, operands: list[Shape]) -> Shape:
    for side, other in zip(test.operands, reversed(operands), strict=True):
        if side.digest == v.TRUE.digest:
            return other
        if side.digest == FALSE.digest:
            return other.negated()
        if side.digest == UNIT.digest:  # being logged in says nothing about a caller
            return s.of_bool(False) if other.path == s.USER else other.absence()
    return merged(*operands, operator="==")


def _choice(value: Value, test: Shape, then: Shape, otherwise: Shape) -> Shape:
    condition, default, present = value.operands
    tested = [x.digest for x in condition.operands] if condition.operator == "==" else []
    is_optional = UNIT.digest in tested
    if is_optional and default.digest == UNIT.digest:  # `row?.field`
        return otherwise
    if is_optional and present.digest in tested:  # `value ?? default`
        return merged(otherwise, then) if then.atom.paths or then.listings else otherwise
    return s.chosen([(test.when(True), then), (test.when(False), otherwise)])
