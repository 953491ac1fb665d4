"""The row policies of a cell, as generated code declares them."""

from typing import Any, NamedTuple

READ, INSERT, UPDATE, DELETE = "read", "insert", "update", "delete"

IDENTITY = "#identity"
"""The suffix of the table that tells a slot's rows from later ones with the same keys."""

PUBLIC, CALLER, ROW, VALUE = "public", "caller", "row", "value"
"""The audiences that a program can name."""
UNPROTECTED, PROTECTED, EARLIER_KEYS, EARLIER_DATA = "unprotected", "protected", "keys", "data"
"""What a job or event without an audience may contain: no protected data, any such data, or the
keys or data that an earlier transaction has passed to a job or to a step of `each`.
"""


class AudienceSpec(NamedTuple):
    """An audience, with the `table` of its slot and, as its `value`, a key or a row.

    If the program names no row, those are the row that the job or event is about, if any.
    """

    kind: str
    table: str = ""
    value: Any = None


Clause = tuple[str, ...]
"""The digests of the alternatives in `a || b`."""


class PolicySpec(NamedTuple):
    """A condition on some `operations` of a slot, which without a `method` is always true.

    The method takes the caller, the key if it is `keyed`, and the row, or if it is `of_changes`
    the old and the new row. If `uses` is given, only those fields of a row affect the result, and
    the first `key_parts` components of a tuple key.
    With `events`, the program has listeners that the slot's rows may reach.

    * `condition`: the start of its source, for the log.
    * `fields`: what it reads of the new row, if that is not the whole row.
    * `of_caller`: what it reads of the caller, such as `user`, `claims.team` or all `claims`.
    * `tables` and `recursive`: the slots that it reads, and the cells and methods of its recursive
      helpers that return a Bool.
    * `jobs`: whether a job names a row of the slot.
    * `clauses`: the parts of the condition that must all hold, by which versions are compared.
    * `fixed`: whether it restricts reading by the row and the user's name alone, so that its
      verdict on a row never changes.
    * `tenant`: where the slot's rows have their tenant, if they do, as a `RuleSpec.referring_path`.
    * `of_tenants`: whether the slot is that of the `tenant` declaration.
    """

    name: str
    slot: str
    operations: tuple[str, ...]
    method: str = ""
    public: bool = False
    keyed: bool = False
    of_changes: bool = False
    uses: tuple[str, ...] | None = None
    events: bool = False
    key_parts: int = 0
    condition: str = ""
    fields: tuple[str, ...] | None = None
    of_caller: tuple[str, ...] = ()
    tables: tuple[str, ...] = ()
    recursive: tuple[tuple[str, str], ...] = ()
    jobs: bool = False
    clauses: tuple[Clause, ...] = ()
    fixed: bool = False
    tenant: tuple[str, ...] = ()
    of_tenants: bool = False
