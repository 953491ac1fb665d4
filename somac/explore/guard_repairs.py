"""Proposes the edits of a trace that may change the outcome of a condition in its last call.

The operands of a condition usually come unchanged from the input of that call or of an earlier one,
so replacing the input by the other operand passes an equality or a limit at once.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from decimal import Decimal
from random import Random
from typing import Any

from .call_edits import NUMBERS, Position, distance, inputs_of, is_input, with_inputs
from .guard_log import LOOKUP, Guard
from .input_values import MANY_IDS
from .program_state import ModelWorld, State, key_parts
from .trace_runner import Trace

CHOICES = 3
"""Maximum number of stored keys, items and inputs that are tried for one condition."""


def table_of(lookup: Guard) -> Any:
    """Return the table that a lookup has read, or None if it has not read a slot."""
    return getattr(getattr(lookup.left, "local", lookup.left), "table", None)


def parts_of(lookup: Guard) -> list[Any]:
    """Return the components of the key of a lookup."""
    parts = lookup.right if type(lookup.right) is list else [lookup.right]
    return list(filter(is_input, parts))


class GuardRepairs:
    """The edits for one `trace`, whose last call has started in `state`."""

    def __init__(self, world: ModelWorld, rng: Random, state: State, trace: Trace) -> None:
        self._world, self._rng, self._state, self._trace = world, rng, state, trace
        self._inputs = [inputs_of(event) for event in trace]

    def of(self, guard: Guard) -> Iterator[Trace]:
        """Yield the traces in which `guard` may have another outcome."""
        left, right = guard.left, guard.right
        if guard.kind == LOOKUP:
            yield from self._other_keys(guard)
        elif (gap := distance(left, right)) is not None:
            yield from self._other_numbers(left, right, gap)
        elif type(left) is list and is_input(right):
            items = [item for item in left if type(item) is type(right)]
            for new in self._others(right) if right in items else self._some(items):
                yield from self._in_last_call([(right, new)])
            for item in () if right in items else self._some(items):
                yield from self._in_earlier_calls(item, right)
        elif is_input(left) and left == right:
            for new in self._others(left):
                yield from self._in_last_call([(left, new)])
        elif is_input(left) and type(left) is type(right):
            for old, new in (left, right), (right, left):
                yield from self._in_last_call([(old, new)])
            for old, new in (left, right), (right, left):
                yield from self._in_earlier_calls(old, new)

    def toggled(self) -> Iterator[Trace]:
        """Yield the trace with one Bool input negated. Conditions test those without comparing."""
        inputs = enumerate(self._inputs)
        flags = [(at, x) for at, own in inputs for x, value in own.items() if type(value) is bool]
        for at, position in self._some(flags):
            yield self._edited(at, {position: not self._inputs[at][position]})

    def _stored_keys(self, lookup: Guard) -> list[list[Any]]:
        """Return the keys of the slot of a lookup, as components of the same types as its own."""
        table, own = table_of(lookup), parts_of(lookup)
        rows = (self._world.facts[number] for number in sorted(self._state))
        keys = (key_parts(row.key) for row in rows if row.table is table)
        if [type(part) for part in own] == [int]:
            return [[int(key[0])] for key in keys if str(key[0]).isdecimal()]
        return [key for key in keys if len(key) == len(own)]

    def _other_keys(self, lookup: Guard) -> Iterator[Trace]:
        own, stored = parts_of(lookup), self._stored_keys(lookup)
        for key in self._some([key for key in stored if key != own]):
            yield from self._in_last_call([x for x in zip(own, key, strict=True) if x[0] != x[1]])
        for part in own if own in stored else ():
            for new in self._others(part)[:2]:
                yield from self._in_last_call([(part, new)])

    def _other_numbers(self, left: Any, right: Any, gap: Any) -> Iterator[Trace]:
        """Move an input by the distance between the operands, which may be sums of inputs."""
        step = -1 if gap < 0 else 1
        inputs = [
            (at, position, value)
            for at, own in enumerate(self._inputs)
            for position, value in own.items()
            if type(value) in NUMBERS
        ]
        self._rng.shuffle(inputs)
        # Those of the same type and value are the likeliest sources. Small Ints are often ids.
        inputs.sort(key=lambda x: (type(x[2]) is not type(left), x[2] not in (left, right)))
        for beyond in self._rng.sample((0, step), 2) if gap else (1, -1):
            for at, position, value in inputs[: CHOICES + 1]:
                signs = (1,) if value == left else (-1,) if value == right else (1, -1)
                for sign in signs:
                    moved = value + _like(value, sign * (gap + beyond))
                    yield self._edited(at, {position: moved})

    def _others(self, value: Any) -> list[Any]:
        """Return an unused value of the same type, then some of the other inputs."""
        used: list[Any] = [
            x for own in self._inputs for x in own.values() if type(x) is type(value)
        ]
        others = self._some([x for x in used if x != value])
        if type(value) is str:
            return [next((name for name in MANY_IDS if name not in used), value + "x"), *others]
        return [max(used) + 1, *others] if type(value) is int and used else others

    def _some(self, values: Sequence[Any]) -> list[Any]:
        distinct = list({repr(value): value for value in values}.values())
        return self._rng.sample(distinct, min(len(distinct), CHOICES))

    def _in_last_call(self, changes: Sequence[tuple[Any, Any]]) -> Iterator[Trace]:
        """Replace one occurrence of each old value. Equal inputs need not be related."""
        inputs, tried = self._inputs[-1], list[dict[Position, Any]]()
        for _ in range(CHOICES):
            values: dict[Position, Any] = {}
            for old, new in changes:
                if free := [at for at in _positions(inputs, old) if at not in values]:
                    values[self._rng.choice(free)] = new
            if values and values not in tried:
                tried.append(values)
                yield self._edited(len(self._trace) - 1, values)

    def _in_earlier_calls(self, old: object, new: object) -> Iterator[Trace]:
        earlier = enumerate(self._inputs[:-1])
        for at, position in self._some(
            [(at, x) for at, own in earlier for x in _positions(own, old)]
        ):
            yield self._edited(at, {position: new})

    def _edited(self, at: int, values: dict[Position, Any]) -> Trace:
        trace = self._trace
        return (*trace[:at], with_inputs(trace[at], values), *trace[at + 1 :])


def _positions(inputs: dict[Position, Any], value: object) -> list[Position]:
    return [at for at, own in inputs.items() if type(own) is type(value) and own == value]


def _like(model: Any, number: Any) -> Any:
    """Return `number` with the type of `model`."""
    return Decimal(str(number)) if type(model) is Decimal else type(model)(number)
