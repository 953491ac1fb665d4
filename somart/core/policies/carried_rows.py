"""Finds the protected rows that an event without a named audience may carry.

A payload of whole records carries those rows. Any other may be computed from all rows that the
transaction has used. What the policies need of the rows travels with the event.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable

from ..base import limits
from ..model.stored_types import RECORD_MARK
from ..storage.value_codec import encode
from ..txn.transaction import Transaction
from ..values import Value
from .slot_policy import SlotPolicy


class CarriedRows:
    """The protected rows that a transaction has used. `to_wire` gives their form in events."""

    def __init__(
        self,
        policies: Iterable[SlotPolicy],
        transaction: Transaction,
        to_wire: Callable[[Value], Value],
    ) -> None:
        self._by_content: defaultdict[str, set[str]] = defaultdict(set)
        for policy in policies:
            rows = policy.used_rows(transaction)
            are_few = len(rows) <= limits.EVENT_STAMPED_ROWS
            reference_to = policy.stamped_reference if are_few else policy.reference
            for key, row in rows:
                reference = encode(reference_to(key, row))[1]
                self._by_content[_content(to_wire(row))].add(reference)
        self.used = set[str]().union(*self._by_content.values())
        self._by_content.pop("", None)

    def whole_rows(self, args: Iterable[Value]) -> set[str]:
        """Return the rows that are an event's arguments, or none if it has other arguments."""
        parts: list[Value] = []
        for arg in args:
            parts += arg if type(arg) is list and arg else [arg]
        matches = [self._by_content.get(_content(part), set()) for part in parts]
        return set[str]().union(*matches) if all(matches) else set()


def _content(value: Value) -> str:
    """Return the fields of a record as a string, or "" for any other value."""
    fields = sorted(value.items()) if type(value) is dict else ()
    return "".join(repr(field) for field in fields if field[0] != RECORD_MARK)
