"""The index columns by which an enforced rule finds the rows that refer to a changed row."""

from __future__ import annotations

from somart.model.query import Columns

from ..frontend import nodes as n
from ..frontend.builtin_types import formatted_types, tuple_key
from ..resolve.name_resolution import FoundSlot
from ..resolve.rule_reads import Origin, Read
from .code import Code, Source
from .columns import ColumnFinder, Path


def referring_columns(code: Code, read: Read) -> tuple[FoundSlot, Columns] | None:
    """Return the slot and the columns that hold a read's link, if an index can find them."""
    parent = read.parent
    if parent is None or not isinstance(parent.member, n.Slot) or parent.member.type.name == "List":
        return None
    slot, columns = (parent.cell, parent.member), []
    for at, origin in (read.link or {}).items():
        finder = ColumnFinder(code, Source(slot, "keys" if origin.in_key else "values"))
        path = _path(finder, origin)
        if path is None or not _is_comparable(code, read, at, path):
            return None
        columns.append(finder.column(path))
    return slot, tuple(columns)


def _path(finder: ColumnFinder, origin: Origin) -> Path | None:
    path = finder.row
    for step in origin.steps:
        path = (
            finder.field(path, step) if isinstance(step, str) else finder.element(path, n.Int(step))
        )
    return path


def _is_comparable(code: Code, read: Read, component: int, path: Path) -> bool:
    """Return whether a value at `path` selects exactly the rows that have an equal one."""
    if not isinstance(read.member, n.Slot):
        return True
    if read.field is not None:  # with other types, `==` would fail for unrelated rows
        finder = ColumnFinder(code, Source((read.cell, read.member), "values"))
        own = finder.field(finder.row, read.field) if read.field else finder.row
        is_typed = code.program.has.checked_writes and path.type.kind in ("String", "Int")
        return is_typed and own is not None and own.type.kind == path.type.kind
    keys = read.member.type.args[:-1]
    name = (keys[0].args[component] if tuple_key(read.member) else keys[0]).name if keys else ""
    # Several Strings spell the same UUID or time.
    return name not in formatted_types(code.program) or path.type.name == name
