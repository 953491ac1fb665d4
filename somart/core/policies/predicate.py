"""Evaluates the condition of one policy."""

from collections.abc import Hashable, Sequence
from functools import partial
from types import NoneType

from ..context.call_context import CallerIdentity, fields_of
from ..errors import (
    FAILURES,
    REQUIRE_FAILED,
    STACK_OVERFLOW,
    TYPE,
    UNDEFINED_FUNCTION,
    as_soma_error,
)
from ..model.policy_spec import PolicySpec
from ..model.program_spec import STRAIGHT_METHOD
from ..storage.fetching import gather
from ..storage.rows import Item, Key
from ..storage.value_codec import encode
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, Transaction, drive, notes_of
from ..validation.request_type import request_value
from ..values import Value
from ..values.file_references import described
from ..values.string_format import excerpt
from .cycles import EVALUATION, Evaluation
from .rights import CHECKER, call_as

FAULTS = TYPE, REQUIRE_FAILED, STACK_OVERFLOW, UNDEFINED_FUNCTION
"""The kinds of errors that make a policy false. `any` of a missing claim gives the last."""
_EXACT = frozenset({str, int, NoneType})
"""The types whose equal values no condition can tell apart, unlike 1, 1.0 and true."""


class Predicate:
    """A policy of a slot. Its methods never wait, and can be repeated after `NotFetched`."""

    def __init__(self, spec: PolicySpec, slot: Slot, cell: object) -> None:
        self.spec, self._slot, self._method = spec, slot, getattr(cell, spec.method)
        self._straight = getattr(cell, STRAIGHT_METHOD + spec.method, None)

    def holds(self, caller: CallerIdentity, key: Key, *rows: Value) -> bool:
        """Return whether the condition is true. An error could quote a hidden row, and is false."""
        if caller.user is None and not self.spec.public:
            return False
        transaction = CURRENT.get()
        no_wait, transaction.no_wait = transaction.no_wait, True
        token = EVALUATION.set(Evaluation())
        try:
            return call_as(CHECKER, transaction.cause, self._evaluate, caller, key, rows) is True
        except FAILURES as error:
            if (failure := as_soma_error(error)).kind not in FAULTS:
                raise  # a failure of the store decides nothing
            self.errors[key] = failure.message
            return False
        finally:
            transaction.no_wait = no_wait
            EVALUATION.reset(token)

    @property
    def errors(self) -> dict[Key, str]:
        """The messages with which the condition has failed in this transaction, by key."""
        return notes_of(CURRENT.get(), (self, "errors"))

    def used_of(self, row: Value) -> Value:
        """Return the part of a row that the condition reads."""
        if type(row) is not dict or self.spec.fields is None:
            return row
        return {name: row.get(name) for name in self.spec.fields}

    def reason(self, caller: CallerIdentity, key: Key, *rows: Value) -> str:
        """Return why the condition did not hold, with the values that it has used."""
        if caller.user is None and not self.spec.public:
            return "the caller is anonymous, and the policy is not [public]"
        known = fields_of(caller)
        known |= {f"claims.{name}": value for name, value in known["claims"].items()}
        paths = dict.fromkeys(("user", *self.spec.of_caller))
        values = [f"caller.{path} = {excerpt(known.get(path))}" for path in paths]
        used = [self.used_of(row) for row in rows if not self._slot.rules.encrypted]
        if all(type(row) is dict for row in used):
            for name in self.spec.fields or ():
                shown = (excerpt(described(row[name])) for row in used)
                changes = " -> ".join(dict.fromkeys(shown))
                if changes:
                    values.append(f".{name} = {changes}")
        outcome = f"failed ({self.errors[key]})" if key in self.errors else "is false"
        return f"`{self.spec.condition}` {outcome} with {', '.join(values)}"

    def _evaluate(self, caller: CallerIdentity, key: Key, rows: Sequence[Value]) -> Value:
        shown = self._slot.visible_key(key) if self.spec.keyed and type(key) is str else None
        request, snapshot = request_value("", fields_of(caller)), CURRENT.get().snapshot
        if snapshot is not None and self._straight is not None:
            return self._straight(snapshot, request, shown, *rows)
        return drive(self._method(request, shown, *rows), "a policy")

    def verdicts(self, caller: CallerIdentity, rows: Sequence[Item]) -> list[bool]:
        """Return `holds` for each row. Rows that the condition cannot tell apart share one call."""
        transaction, kinds = CURRENT.get(), self._kinds(rows)
        known: dict[Hashable, bool] = {}
        if kinds is None:
            kinds = range(len(rows))
        elif type(transaction) is Transaction and not transaction.writes:  # its reads repeat
            known = notes_of(transaction, self)
        samples = dict(zip(kinds, rows, strict=True))
        if new := [kind for kind in samples if kind not in known]:
            tests = [partial(self.holds, caller, samples[x][0], samples[x][1].value) for x in new]
            known.update(zip(new, gather(tests), strict=True))
        return list(map(known.__getitem__, kinds))

    def _kinds(self, rows: Sequence[Item]) -> Sequence[Hashable] | None:
        """Return all that the condition uses of each row, if that can be compared."""
        if self.spec.uses is None:
            return None
        try:
            columns = [[row.value[name] for _, row in rows] for name in self.spec.uses]
        except TypeError, KeyError:
            return None
        for at, column in enumerate(columns):
            if not _EXACT.issuperset(map(type, column)):
                columns[at] = [encode(value) for value in column]
        if parts := self.spec.key_parts:  # a space ends each component
            columns.append([tuple(str(key).split(" ")[:parts]) for key, _ in rows])
        if len(columns) == 1:
            return columns[0]
        return list(zip(*columns, strict=True)) or [()] * len(rows)
