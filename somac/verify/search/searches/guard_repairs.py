"""Proposes the edits of a trace that may change the outcome of a condition in its last call.

The operands of a condition usually come unchanged from the input of that call or of an earlier one,
so replacing the input by the other operand passes an equality or a limit at once.

If `withdraw(50)` is rejected by `amount <= balance` with the operands 50 and 30, the edits include
`withdraw(30)`, and an earlier `deposit` that is larger by 20.
"""

from collections.abc import Iterator, Sequence
from decimal import Decimal
from random import Random
from typing import Any

from somart.core.std.times.dates import time_between

from ..inputs.call_edits import NUMBERS, Position, distance, inputs_of, is_input, with_inputs
from ..inputs.related_times import is_time, shifted
from ..model.guard_log import LOOKUP, Guard
from ..model.input_values import MANY_IDS
from ..model.program_state import ModelWorld, State, key_parts
from ..model.trace_runner import Trace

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
    """The edits for one `trace`, whose last call has started in `state`.

    With `only_last`, numbers are moved only in that call.
    """

    def __init__(
        self, world: ModelWorld, rng: Random, state: State, trace: Trace, only_last: bool = False
    ) -> None:
        self._first_edited = len(trace) - 1 if only_last else 0
        self._world = world
        self._rng = rng
        self._state = state
        self._trace = trace
        self._inputs = [inputs_of(event) for event in trace]

    def of(self, guard: Guard) -> Iterator[Trace]:
        """Yield the traces in which `guard` may have another outcome."""
        left, right = guard.left, guard.right
        if guard.kind == LOOKUP:
            yield from self._other_keys(guard)
        elif (gap := distance(left, right)) is not None:
            yield from self._other_numbers(left, right, gap)
        elif is_time(left) and is_time(right):
            yield from self._other_times(time_between(left, right))
        elif type(left) is list and is_input(right):  # A test for membership.
            items = [item for item in left if type(item) is type(right)]
            if right in items:
                for new in self._alternatives(right):
                    yield from self._in_last_call([(right, new)])
            else:
                for new in self._sample(items):
                    yield from self._in_last_call([(right, new)])
                for item in self._sample(items):
                    yield from self._in_earlier_calls(item, right)
        elif is_input(left) and left == right:
            for new in self._alternatives(left):
                yield from self._in_last_call([(left, new)])
        elif is_input(left) and type(left) is type(right):
            for old, new in (left, right), (right, left):
                yield from self._in_last_call([(old, new)])
            for old, new in (left, right), (right, left):
                yield from self._in_earlier_calls(old, new)

    def toggled(self) -> Iterator[Trace]:
        """Yield the trace with one Bool input negated. Conditions test those without comparing."""
        inputs = enumerate(self._inputs)
        flags = [
            (index, position)
            for index, call_inputs in inputs
            for position, value in call_inputs.items()
            if type(value) is bool
        ]
        for index, position in self._sample(flags):
            yield self._edited(index, {position: not self._inputs[index][position]})

    def _stored_keys(self, lookup: Guard) -> list[list[Any]]:
        """Return the keys of the slot of a lookup, as components of the same types as its own."""
        table = table_of(lookup)
        wanted = parts_of(lookup)
        rows = (self._world.facts[number] for number in sorted(self._state))
        keys = (key_parts(row.key) for row in rows if row.table is table)
        if [type(part) for part in wanted] == [int]:
            return [[int(key[0])] for key in keys if str(key[0]).isdecimal()]
        return [key for key in keys if len(key) == len(wanted)]

    def _other_keys(self, lookup: Guard) -> Iterator[Trace]:
        """Yield edits that look up another stored key and, if this is stored, a missing one."""
        wanted = parts_of(lookup)
        stored = self._stored_keys(lookup)
        for key in self._sample([key for key in stored if key != wanted]):
            changes = [(old, new) for old, new in zip(wanted, key, strict=True) if old != new]
            yield from self._in_last_call(changes)
        if wanted in stored:
            for part in wanted:
                for new in self._alternatives(part)[:2]:
                    yield from self._in_last_call([(part, new)])

    def _other_numbers(self, left: Any, right: Any, gap: Any) -> Iterator[Trace]:
        """Move an input by the distance between the operands, which may be sums of inputs."""
        step = -1 if gap < 0 else 1
        inputs = [
            (index, position, value)
            for index, call_inputs in enumerate(self._inputs)
            for position, value in call_inputs.items()
            if type(value) in NUMBERS and index >= self._first_edited
        ]

        def unlikeliness(candidate: tuple[int, Position, Any]) -> tuple[bool, bool]:
            # An input of the same type and value is the likeliest source. Small Ints are often ids.
            _, _, value = candidate
            return type(value) is not type(left), value not in (left, right)

        self._rng.shuffle(inputs)
        inputs.sort(key=unlikeliness)
        # Reach the other operand or pass it by 1. Equal operands move apart in both directions.
        overshoots = self._rng.sample((0, step), 2) if gap else [1, -1]
        for overshoot in overshoots:
            for index, position, value in inputs[: CHOICES + 1]:
                if value == left:
                    signs = [1]
                elif value == right:
                    signs = [-1]
                else:  # It may contribute to either operand.
                    signs = [1, -1]
                for sign in signs:
                    moved = value + _with_type_of(value, sign * (gap + overshoot))
                    yield self._edited(index, {position: moved})

    def _other_times(self, gap: int) -> Iterator[Trace]:
        """Move a time in the last call to the other operand, or just past it."""
        last = len(self._trace) - 1
        times = [position for position, value in self._inputs[last].items() if is_time(value)]
        edits = (
            (position, shifted(self._inputs[last][position], sign * gap, units))
            for position in times
            for sign in (1, -1)
            for units in (-1, 0, 1)
        )
        changes = [edit for edit in edits if edit[1] not in (None, self._inputs[last][edit[0]])]
        for position, time in self._rng.sample(changes, len(changes)):
            yield self._edited(last, {position: time})

    def _alternatives(self, value: Any) -> list[Any]:
        """Return an unused value of the same type, then some of the other inputs."""
        used: list[Any] = [
            other
            for call_inputs in self._inputs
            for other in call_inputs.values()
            if type(other) is type(value)
        ]
        others = self._sample([other for other in used if other != value])
        if type(value) is str:
            return [next((name for name in MANY_IDS if name not in used), value + "x"), *others]
        return [max(used) + 1, *others] if type(value) is int and used else others

    def _sample(self, values: Sequence[Any]) -> list[Any]:
        """Return up to `CHOICES` distinct values, in random order."""
        distinct = list({repr(value): value for value in values}.values())
        return self._rng.sample(distinct, min(len(distinct), CHOICES))

    def _in_last_call(self, changes: Sequence[tuple[Any, Any]]) -> Iterator[Trace]:
        """Yield edits of the last call that replace one occurrence of each old value by the new.

        The occurrence is random, because equal inputs need not be related.
        """
        inputs = self._inputs[-1]
        tried = list[dict[Position, Any]]()
        for _ in range(CHOICES):
            values: dict[Position, Any] = {}
            for old, new in changes:
                if free := [
                    position for position in _positions(inputs, old) if position not in values
                ]:
                    values[self._rng.choice(free)] = new
            if values and values not in tried:
                tried.append(values)
                yield self._edited(len(self._trace) - 1, values)

    def _in_earlier_calls(self, old: object, new: object) -> Iterator[Trace]:
        """Yield edits that replace one occurrence of `old` by `new` in a call before the last."""
        earlier = enumerate(self._inputs[:-1])
        for index, position in self._sample(
            [
                (index, position)
                for index, call_inputs in earlier
                for position in _positions(call_inputs, old)
            ]
        ):
            yield self._edited(index, {position: new})

    def _edited(self, index: int, values: dict[Position, Any]) -> Trace:
        """Return the trace with other input values in the call at `index`."""
        trace = self._trace
        return (*trace[:index], with_inputs(trace[index], values), *trace[index + 1 :])


def _positions(inputs: dict[Position, Any], value: object) -> list[Position]:
    """Return the positions of the inputs that have the type of `value` and equal it."""
    return [
        position
        for position, other in inputs.items()
        if type(other) is type(value) and other == value
    ]


def _with_type_of(model: Any, number: Any) -> Any:
    """Return `number` with the type of `model`."""
    return Decimal(str(number)) if type(model) is Decimal else type(model)(number)
