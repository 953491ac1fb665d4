"""Descriptions of how a program reads its slots, for `soma explain app.cell:41`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from somart.model.query import STATE_OF, Columns, field_columns, is_state

from ..check.storage.shard_routing import Routing, routings
from ..check.storage.slot_properties import implied_properties, property_table
from ..frontend import nodes as n
from ..frontend.lazy_dataclass import Frozen
from ..frontend.printer import expr_text
from ..frontend.program import Program, sections
from ..frontend.source import Span
from ..resolve import resolve
from ..resolve.bodies import Body
from ..resolve.index_queries import (
    ColumnPredicate,
    GroupCountQuery,
    IndexQuery,
    SlotQuery,
    TopNQuery,
    analyze_queries,
    declared_indexes,
    index_of,
)
from ..resolve.item_queries import item_queries
from ..resolve.key_queries import PREFIX, key_queries
from ..resolve.pagination import PagedRead, paged_reads
from ..resolve.scale_settings import consistency_of, is_replicated, shards_of

_ALL = frozenset({"values", "keys", "list", "all", "entries"})
_INDEXES = """\
A query scans if a field has values that it cannot
compare, such as strings among numbers, or if a large part of the rows matches.
Indexes on disk survive a restart, also in a cluster. Queries scan while an index is rebuilt:
after a restart if the slot is in memory, and after a power failure or a Raft snapshot."""
_ENCRYPTED = "only while the slot fits in the cache: an encrypted slot has no index on disk"
_MERGED = "on every node; this node merges their results"
_HELP = (
    "an index can be used if the lambda starts with a field comparison:",
    "filter(o => o.status == s && …); the same applies to find, any and count",
)


class QueryPlan(Frozen):
    """The plan for one multi-row read of a slot. `index` is empty if no index applies."""

    location: n.Field | n.Method
    body: Body
    slot: str
    index: tuple[str, ...]
    lines: tuple[str, ...]

    @property
    def brief(self) -> str:
        """The plan in one line, without advice."""
        return " ".join(line for line in self.lines if line not in _HELP)


def plans(program: Program) -> Iterator[QueryPlan]:
    """Yield a plan for each read of more than a single key, in source order."""
    resolution = resolve(program)
    for body in resolution.bodies():
        if body.cell.kind == "test" or body.native:
            continue
        found = analyze_queries(program).of(body)
        query = {id(one.read): one for one in found if isinstance(one, SlotQuery)}
        paged = {id(one.read): one for one in paged_reads(resolution, body)}
        ranges = {id(one.read): one for one in key_queries(resolution, body)}
        by_item = {id(one.read): one.conditions[0] for one in item_queries(resolution, body)}
        within = {
            id(one.read): one for one in found if isinstance(one, TopNQuery | GroupCountQuery)
        }
        for node in resolution.nodes(body):
            if not isinstance(node, n.Field | n.Method) or node.name not in _ALL:
                continue
            slot = resolution.slot(body, node.target)
            if slot is not None:
                one = within.get(id(node)) or query.get(id(node))
                page = paged.get(id(node)) if one is None else None
                storage = _storage(program, *slot)
                columns = _usable_index(one, storage)
                if page is not None:
                    lines = (_page(page), *([_MERGED] if storage.sharded else []))
                elif id(node) in by_item and not storage.sharded:
                    lines = _by_item(by_item[id(node)])
                elif id(node) in ranges:
                    lines = (_key_range(ranges[id(node)]), *([_MERGED] if storage.sharded else []))
                else:
                    lines = tuple(_lines(node, one, columns, storage))
                yield QueryPlan(node, body, slot[1].name, columns, lines)


class _Storage(NamedTuple):
    """The properties of a slot that limit the use of its indexes."""

    sharded: bool
    encrypted_on_disk: bool


def _storage(program: Program, cell: n.Cell, slot: n.Slot) -> _Storage:
    implied = implied_properties(slot, property_table(program))
    names = {*(prop.name for prop in slot.properties), *implied}
    spread = consistency_of(cell) != "strong" and slot.name in shards_of(cell)
    return _Storage(
        spread and is_replicated(cell, names), "encrypted" in names and "ephemeral" not in names
    )


def _usable_index(one: IndexQuery | None, storage: _Storage) -> Columns:
    if one is None or (storage.sharded and isinstance(one, GroupCountQuery)):
        return ()
    return field_columns(index_of(one)) if storage.sharded else index_of(one)


def _page(page: PagedRead) -> str:
    end = "last" if page.last else "first"
    most = "entry" if page.most is None else f"{_skipped(page)}{expr_text(page.most)} entries"
    after = "" if page.after is None else f" after {expr_text(page.after)}"
    return f"reads the {end} {most}{after}"


def _by_item(condition: ColumnPredicate) -> tuple[str, ...]:
    return (
        f"reads the rows whose {condition.column} contains {expr_text(condition.value)}",
        f"using the item index on {condition.column}; on PostgreSQL, it reads all rows",
    )


def _skipped(read: PagedRead | TopNQuery) -> str:
    return "" if read.skip is None else f"{expr_text(read.skip)} + "


def _key_range(query: SlotQuery | TopNQuery) -> str:
    """Describe a range of keys. A component narrows it only if the earlier ones are fixed."""
    fixed = {one.column for one in query.conditions if one.op == "=="}
    used = []
    for one in query.conditions:
        if fixed.issuperset(map(str, range(int(one.column or 0)))):
            key, value = f"key[{one.column}]" if one.column else "key", expr_text(one.value)
            call = one.op == PREFIX
            used.append(f"{PREFIX}({key}, {value})" if call else f"{key} {one.op} {value}")
    if not used:
        return "reads all keys, because no condition is on their first component"
    return f"reads the range of keys with {' and '.join(used)}"


def _lines(
    node: n.Field | n.Method, one: IndexQuery | None, columns: Columns, storage: _Storage
) -> Iterator[str]:
    if one is None or not columns:
        yield f"reads all of {expr_text(node.target)}{' from every node' * storage.sharded}"
        if one is None and node.name == "values":
            yield from _HELP
    else:
        yield _selection(one, storage)
        where = f" {_MERGED}" if storage.sharded else ""
        yield f"using the index of {' and '.join(map(_column, columns))}{where}"
        if storage.encrypted_on_disk:
            yield _ENCRYPTED
    if storage.sharded and one is not None and any(map(is_state, one.columns)):
        yield "the indexes of a sharded slot do not cover get_status: this node tests each row"


def _selection(one: IndexQuery, storage: _Storage) -> str:
    """Describe the rows that an index selects."""
    rows = "" if isinstance(one, GroupCountQuery) else _rows(one.conditions)
    if isinstance(one, GroupCountQuery):
        return f"counts the rows per {one.column} without reading them"
    if isinstance(one, TopNQuery):
        order = f"ordered by {one.order}" if one.order else "ordered by key"
        if one.descending:
            order += ", descending"
        first = "row" if one.most is None else f"{_skipped(one)}{expr_text(one.most)} rows"
        return f"reads the first {first} {rows}{order}"
    until = ", stopping at the first match" if one.few and not storage.sharded else ""
    return f"reads the rows {rows.rstrip()}{until}"


def _column(column: str) -> str:
    """Format a column as it is written in the program."""
    return f"get_status({column.removeprefix(STATE_OF)})" if is_state(column) else column


def _rows(conditions: Sequence[ColumnPredicate]) -> str:
    if not conditions:
        return ""
    texts = [f"{_column(query.column)} {query.op} {expr_text(query.value)}" for query in conditions]
    return f"with {' and '.join(texts)} "


def _is_selected(program: Program, span: Span, line: int | None) -> bool:
    return line is None or (span.source is program.source and span.line == line)


def _declared(program: Program, line: int | None) -> Iterator[str]:
    """Describe the indexes that slots declare, and the handlers that use them."""
    users: dict[tuple[int, tuple[str, ...]], dict[str, None]] = {}
    for body in resolve(program).bodies():
        for one in analyze_queries(program).of(body):
            users.setdefault((id(one.slot[1]), index_of(one)), {})[body.name] = None
    for cell in program.all_cells:
        for slot in (slot for memory in sections(cell, n.Memory) for slot in memory.slots):
            if not _is_selected(program, slot.span, line):
                continue
            for columns in declared_indexes(slot):
                name = slot.span.source.path.rsplit("/", 1)[-1]
                used_by = ", ".join(users.get((id(slot), columns), ())) or "no handler yet"
                yield (
                    f"{name}:{slot.span.line}  {cell.name}  {slot.name}\n    has an index on"
                    f" {' and '.join(columns)}, used by {used_by}"
                )


def _routings(program: Program, line: int | None) -> list[Routing]:
    """Return the verdicts on shards: all, or that of the handler or timer around `line`."""
    return [
        found
        for found in routings(program)
        if line is None
        or (
            found.span.source is program.source
            and found.span.line <= line <= program.source.position(found.span.end)[0]
        )
    ]


def plans_json(program: Program, line: int | None = None) -> dict[str, Any]:
    """Return the plans and the verdicts on shards as JSON data."""
    queries = [
        {
            "cell": plan.body.cell.name,
            "handler": plan.body.name,
            "line": plan.location.span.line,
            "slot": plan.slot,
            "index": list(plan.index),
            "message": plan.brief,
        }
        for plan in plans(program)
        if _is_selected(program, plan.location.span, line)
    ]
    return {"queries": queries, "shards": [found.as_json() for found in _routings(program, line)]}


def plans_text(program: Program, line: int | None = None) -> str:
    """Return the plans for one line of the main file, or for the whole program."""
    texts = list(_declared(program, line))
    indexed = bool(texts)
    for plan in plans(program):
        span = plan.location.span
        if not _is_selected(program, span, line):
            continue
        name = span.source.path.rsplit("/", 1)[-1]
        first = f"{name}:{span.line}  {plan.body.name}  {expr_text(plan.location)}"
        texts.append("\n".join([first, *(f"    {text}" for text in plan.lines)]))
        indexed = indexed or bool(plan.index)
    for found in _routings(program, line):
        name = found.span.source.path.rsplit("/", 1)[-1]
        texts.append(f"{name}:{found.span.line}  {found.name}\n    on PostgreSQL, {found.verdict}")
    return "\n\n".join([*texts, _INDEXES] if indexed else texts)
