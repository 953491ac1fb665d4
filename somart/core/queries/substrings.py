"""Finds the substrings that a query's filters require, so that a database can skip other rows."""

from collections.abc import Sequence

from ..model import query as q
from ..storage.narrowing import Substring, Substrings
from ..txn.slots.slot import Slot
from ..values.value_types import Value
from .conditions import normal_form, resolved


async def required_substrings(slot: Slot, conditions: Sequence[q.Condition[Value]]) -> Substrings:
    """Return what the stored text of each row has for which all conditions hold."""
    operands: list[Value] = [None]
    template = normal_form(*[await resolved(condition, operands) for condition in conditions])
    alternatives = []
    for clause in template:
        required = tuple(
            Substring(text, column.endswith("|lowercase:String"))
            for column, op, text in q.bound(clause, operands)
            if op == q.SUBSTRING and type(text) is str and text and slot.stores_text_of(column)
        )
        if not required:
            return ()
        alternatives.append(required)
    return tuple(alternatives)
