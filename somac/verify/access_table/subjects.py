"""Finds out whether a guard is about the row that a route uses.

    require is_admin(fees[id].org, req.user)        is about `fees[id]`
    require is_admin(org, req.user)                 only with `require fees[id].org == org`

The subjects of a value are the arguments and the rows from which it is computed.
"""

from collections.abc import Iterable
from functools import reduce

from ...flow import values as v
from ...flow.values import CALLER, Origin, Row, Value
from ...frontend.declarations.foreign_keys import KEY, fields_of
from ...frontend.declarations.tenant_slots import tenant_path
from .operations import is_read


class Subjects:
    """The subjects of one program's values: the label of an argument, or the digest of a row."""

    def __init__(self) -> None:
        self._known: dict[str, set[str]] = {}

    def related_to(self, row: Row, tests: Iterable[Value]) -> set[str]:
        """Return the subjects of a row's key and tenant, and those that some tests equate."""
        related = {row.value.digest, *self._of(row.key)}
        if fields := fields_of(tenant_path(row.slot) or KEY):
            related |= self._of(reduce(v.field, fields, row.value))
        equations = [
            [self._of(side) for side in test.operands] for test in tests if test.operator == "=="
        ]
        count = 0
        while count < len(related):
            count = len(related)
            for left, right in equations:
                if left and right and (left & related or right & related):
                    related |= left | right
        return related

    def is_unrelated(self, test: Value, related: set[str]) -> bool:
        """Return whether the client chooses what a test is about, apart from the `related`."""
        return any(map(_is_argument, test.uses)) and related.isdisjoint(self._of(test))

    def _of(self, value: Value) -> set[str]:
        if value.digest not in self._known:
            origins, pending, seen = set[Origin](), [value], set()
            while pending:
                part = pending.pop()
                if part.uses and part.digest not in seen:
                    seen.add(part.digest)
                    origins |= part.uses.difference(*(x.uses for x in part.operands))
                    # A read is about its key, and not about the loop in which it is made.
                    pending += part.operands[:1] if is_read(part) else part.operands
            rows = {origin.row.value.digest for origin in origins if origin.row}
            self._known[value.digest] = rows.union(x.field for x in origins if _is_argument(x))
        return self._known[value.digest]


def _is_argument(origin: Origin) -> bool:
    return type(origin) is Origin and origin.row is None and origin != CALLER
