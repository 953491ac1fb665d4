"""What the cascades of a transaction have learned from indexes, so that rules read no rows."""

from collections import defaultdict
from collections.abc import Collection
from typing import NamedTuple

from ..storage.interface import TableHandle
from ..storage.rows import Key
from ..values import Value


class Link(NamedTuple):
    """The `columns` of an index of `child` whose values are keys of `parent`."""

    child: TableHandle
    columns: object
    parent: TableHandle


class DeletedChildren(NamedTuple):
    """The `keys` of deleted rows, whose stored versions each refer to one of the `targets`."""

    targets: list[Value]
    keys: Collection[Key]


class CascadeNotes:
    """Facts that hold until a rollback undoes one of the first `journaled` writes.

    * `settled`: the deleted parents to which only written rows can refer.
    * `children`: the deleted rows, by their table and the `RuleSpec.referring_path`.
    """

    def __init__(self) -> None:
        self.settled: defaultdict[Link, set[Key]] = defaultdict(set)
        self.children: defaultdict[tuple[TableHandle, str], list[DeletedChildren]]
        self.children = defaultdict(list)
        self.journaled = 0

    def update(self, other: CascadeNotes) -> None:
        """Add the facts of a further cascade."""
        for link, keys in other.settled.items():
            self.settled[link] |= keys
        for reference, children in other.children.items():
            self.children[reference] += children
