"""The index columns by which a checked rule finds the rows that refer to a changed row."""

from somart.core.model.query import Columns

from ..analyses.rule_periods import Periods
from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.expansion.builtin_types import formatted_types, tuple_key
from ..resolve.code.bodies import Body
from ..resolve.code.name_resolution import FoundSlot
from ..resolve.data_flow.rule_reads import Origin, Read
from .code import Code, Source
from .columns import ColumnFinder, Path, Term
from .expressions import value_path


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
    return slot, (*columns, *further_columns(code, read).values())


def period_columns(code: Code, body: Body, periods: Periods) -> tuple[FoundSlot, list[Columns]]:
    """Return the slot of a rule against overlaps, and the columns that order its groups.

    The second order is that of the identities, unless those are the keys.
    """
    read = periods.partners
    assert isinstance(read.member, n.Slot)
    slot = read.cell, read.member

    def column(member: str | int) -> str:
        finder = ColumnFinder(code, Source(slot, "values" if isinstance(member, str) else "keys"))
        path = _path(finder, Origin(steps=(member,)))
        assert path is not None
        return finder.column(path)

    # A test has one result for all rows that the rule applies to, which keeps the others apart.
    group, rows = list(map(column, periods.group)), ColumnFinder(code, Source(slot, "values"))
    for test in periods.row_tests:
        row = next(node.target for node in walk(test) if isinstance(node, n.Field))
        term = rows.row and Term(body, test, {code.variable(body, row): rows.row})
        if path := value_path(rows, term):
            group.append(rows.column(path))
    orders = (member for member in (periods.start, periods.identity) if member is not None)
    return slot, [(*group, column(member)) for member in orders]


def further_columns(code: Code, read: Read) -> dict[str, str]:
    """Return the parent's column for each of a read's `further_links` that an index can follow."""
    parent, columns = read.parent, {}
    if parent is None or not isinstance(parent.member, n.Slot):
        return {}
    finder = ColumnFinder(code, Source((parent.cell, parent.member), "values"))
    for name, origin in read.further_links:
        is_new = origin not in (read.link or {}).values()
        path = _path(finder, origin) if is_new and not (origin.in_key or origin.defaults) else None
        own = _selected_field(code, read, name)
        # A `()` in the written row would make the commit check every row.
        if path and own and not own.type.absence and _have_one_type(code, own, path):
            columns[finder.column(path)] = name
    return {name: column for column, name in columns.items()}


def _selected_field(code: Code, read: Read, name: str) -> Path | None:
    assert isinstance(read.member, n.Slot)
    if read.key_part is not None:
        finder = ColumnFinder(code, Source((read.cell, read.member), "keys"))
        return finder.element(finder.row, n.Int(read.key_part))
    finder = ColumnFinder(code, Source((read.cell, read.member), "values"))
    return finder.field(finder.row, name) if name else finder.row


def _have_one_type(code: Code, own: Path, other: Path) -> bool:
    """Return whether both are Strings or Ints. With others, `==` may fail for unrelated rows."""
    is_typed = other.type.kind in ("String", "Int")
    return is_typed and own.type.kind == other.type.kind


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
    if read.field is not None:
        own = _selected_field(code, read, read.field)
        return own is not None and _have_one_type(code, own, path)
    keys = read.member.type.args[:-1]
    name = (keys[0].args[component] if tuple_key(read.member) else keys[0]).name if keys else ""
    # Several Strings spell the same UUID or time.
    return name not in formatted_types(code.program) or path.type.name == name
