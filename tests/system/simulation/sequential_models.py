"""Sequential specifications of objects, against which linearizability is checked."""

from collections.abc import Hashable
from typing import Any, Protocol

from somart.sim.history_file import FAIL, HistoryCall, HistoryError

State = Any
"""A model's state, which must be hashable and immutable."""


class SequentialModel(Protocol):
    """The sequential specification of an object."""

    def initial(self, given: Any) -> State:
        """Return the initial state. `given` is the history's `initial` field."""

    def step(self, state: State, operation: tuple[Any, ...]) -> tuple[State, Any]:
        """Return the next state and the result. Raises HistoryError for an unknown operation."""

    def is_read_only(self, operation: tuple[Any, ...], result: Any) -> bool:
        """Return whether an operation with this result leaves every state unchanged."""

    def part(self, operation: tuple[Any, ...]) -> Hashable:
        """Return the key of the object operated on. Objects are independent of each other."""


def _unknown(operation: tuple[Any, ...]) -> HistoryError:
    return HistoryError(f"no such operation: {operation[0]}")


class RegisterModel:
    """Registers: `read key`, `write key value` and `cas key old new` (true if it swapped)."""

    def initial(self, given: Any) -> State:
        return given

    def step(self, state: State, operation: tuple[Any, ...]) -> tuple[State, Any]:
        match operation:
            case ("read", _):
                return state, state
            case ("write", _, value):
                return value, None
            case ("cas", _, old, new):
                return (new, True) if state == old else (state, False)
        raise _unknown(operation)

    def is_read_only(self, operation: tuple[Any, ...], result: Any) -> bool:
        return operation[0] == "read" or (operation[0] == "cas" and result is False)

    def part(self, operation: tuple[Any, ...]) -> Hashable:
        key: Hashable = operation[1]
        return key


class KeySetModel:
    """Sets: `add set key`, `remove set key` (true if changed), `has set key`, `keys set`."""

    def initial(self, given: Any) -> State:
        return frozenset(given or ())

    def step(self, state: State, operation: tuple[Any, ...]) -> tuple[State, Any]:
        match operation:
            case ("add", _, key):
                return state | {key}, key not in state
            case ("remove", _, key):
                return state - {key}, key in state
            case ("has", _, key):
                return state, key in state
            case ("keys", _):
                return state, tuple(sorted(state))
        raise _unknown(operation)

    def is_read_only(self, operation: tuple[Any, ...], result: Any) -> bool:
        return operation[0] in ("has", "keys") or result is False

    def part(self, operation: tuple[Any, ...]) -> Hashable:
        key: Hashable = operation[1]
        return key


class TransactionModel:
    """A single store of integers, which default to 0, with multi-key transactions.

    The operation is `transact steps`, where a step is `("r", key)`, `("w", key, value)` or `("add",
    key, number)`. The result has one item per step: the previous value, or None for `w`.
    """

    def initial(self, given: Any) -> State:
        return tuple(sorted(given or ()))

    def step(self, state: State, operation: tuple[Any, ...]) -> tuple[State, Any]:
        if operation[0] != "transact":
            raise _unknown(operation)
        values = dict(state)
        given: list[Any] = []
        for what, key, *rest in operation[1]:
            before = values.get(key, 0)
            given.append(None if what == "w" else before)
            if what == "w":
                values[key] = rest[0]
            elif what == "add":
                values[key] = before + rest[0]
            elif what != "r":
                raise _unknown((what,))
        return tuple(sorted(values.items())), tuple(given)

    def is_read_only(self, operation: tuple[Any, ...], result: Any) -> bool:
        return all(step[0] == "r" for step in operation[1])

    def part(self, operation: tuple[Any, ...]) -> Hashable:
        return None


class StateMachineModel:
    """State machines: `move instance from to` (true if it was in `from`) and `status instance`."""

    def initial(self, given: Any) -> State:
        return given

    def step(self, state: State, operation: tuple[Any, ...]) -> tuple[State, Any]:
        match operation:
            case ("move", _, source, target):
                return (target, True) if state == source else (state, False)
            case ("status", _):
                return state, state
        raise _unknown(operation)

    def is_read_only(self, operation: tuple[Any, ...], result: Any) -> bool:
        return operation[0] == "status" or result is False

    def part(self, operation: tuple[Any, ...]) -> Hashable:
        instance: Hashable = operation[1]
        return instance


MODELS: dict[str, SequentialModel] = {
    "registers": RegisterModel(),
    "key sets": KeySetModel(),
    "store": TransactionModel(),
    "lifecycles": StateMachineModel(),
}


def find_double_transitions(calls: tuple[HistoryCall, ...], initial: Any) -> list[str]:
    """Report instances that left a state more often than they can have entered it.

    This check is weaker than linearizability, but its messages are easier to read.
    """
    left: dict[tuple[Any, Any], list[Any]] = {}
    entered: dict[tuple[Any, Any], int] = {}
    for call in calls:
        if call.operation[0] != "move" or call.outcome == FAIL or call.result is False:
            continue
        _, instance, source, target = call.operation
        entered[instance, target] = entered.get((instance, target), 0) + 1
        if call.happened:
            left.setdefault((instance, source), []).append(target)
    return [
        f"{instance} left {source} {len(targets)} times, for {' and '.join(map(str, targets))}"
        for (instance, source), targets in left.items()
        if len(targets) > entered.get((instance, source), 0) + (source == initial)
    ]
