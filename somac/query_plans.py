"""Descriptions of how a program reads its slots, for `soma explain app.cell:41`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from somart.base.limits import INDEXED_ROWS
from somart.model.query import STATE_OF, is_state

from .frontend import nodes as n
from .frontend.lazy_dataclass import Frozen
from .frontend.printer import expr_text
from .frontend.program import Program, sections
from .resolve import resolve
from .resolve.bodies import Body
from .resolve.index_queries import (
    Asking,
    ColumnPredicate,
    GroupCountQuery,
    SlotQuery,
    TopNQuery,
    analyze_queries,
    declared_indexes,
    index_of,
)
from .resolve.pagination import PagedRead, paged_reads

_ALL = frozenset({"values", "keys", "list", "all", "entries"})
_INDEXES = f"""\
Indexes are kept from {INDEXED_ROWS} rows on. All rows are read where a field holds what the
comparison cannot take, such as texts among numbers, and where a large part of the rows fits."""
_HELP = (
    "an index could answer comparisons of a field at the beginning of the lambda:",
    "filter(o => o.status == s && …), and so with find, any and count",
)


class QueryPlan(Frozen):
    """The plan for one multi-row read of a slot. `index` is empty if no index applies."""

    place: n.Field | n.Method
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
        asked = {id(one.read): one for one in found if isinstance(one, SlotQuery)}
        paged = {id(one.read): one for one in paged_reads(resolution, body)}
        within = {
            id(one.read): one for one in found if isinstance(one, TopNQuery | GroupCountQuery)
        }
        for node in resolution.nodes(body):
            if not isinstance(node, n.Field | n.Method) or node.name not in _ALL:
                continue
            slot = resolution.slot(body, node.target)
            if slot is not None:
                one = within.get(id(node)) or asked.get(id(node))
                columns = () if one is None else index_of(one)
                page = paged.get(id(node)) if one is None else None
                lines = _lines(node, one) if page is None else (_page(page),)
                yield QueryPlan(node, body, slot[1].name, columns, tuple(lines))


def _page(page: PagedRead) -> str:
    end = "last" if page.last else "first"
    most = "entry" if page.most is None else f"{expr_text(page.most)} entries"
    after = "" if page.after is None else f" after {expr_text(page.after)}"
    return f"reads the {end} {most}{after}"


def _lines(node: n.Field | n.Method, one: Asking | None) -> Iterator[str]:
    if one is None:
        yield f"reads all of {expr_text(node.target)}"
        if node.name == "values":
            yield from _HELP
        return
    rows = "" if isinstance(one, GroupCountQuery) else _rows(one.conditions)
    if isinstance(one, GroupCountQuery):
        yield f"counts the rows of each {one.column}, and reads none"
    elif isinstance(one, TopNQuery):
        order = f"in the order of {one.order}" if one.order else "in the order of their keys"
        if one.descending:
            order += ", the last ones first"
        first = "row" if one.most is None else f"{expr_text(one.most)} rows"
        yield f"reads the first {first} {rows}{order}"
    else:
        until = ", up to the first one that fits" if one.few else ""
        yield f"reads the rows {rows.rstrip()}{until}"
    yield f"by an index of {' and '.join(map(_column, index_of(one)))}"


def _column(column: str) -> str:
    """Format a column as it is written in the program."""
    return f"get_status({column.removeprefix(STATE_OF)})" if is_state(column) else column


def _rows(conditions: Sequence[ColumnPredicate]) -> str:
    if not conditions:
        return ""
    texts = [f"{_column(asked.column)} {asked.op} {expr_text(asked.value)}" for asked in conditions]
    return f"with {' and '.join(texts)} "


def _declared(program: Program, line: int | None) -> Iterator[str]:
    """Describe the indexes that the main file's slots declare, and the handlers that use them."""
    users: dict[tuple[int, tuple[str, ...]], dict[str, None]] = {}
    for body in resolve(program).bodies():
        for one in analyze_queries(program).of(body):
            users.setdefault((id(one.slot[1]), index_of(one)), {})[body.name] = None
    for cell in program.all_cells:
        for slot in (slot for memory in sections(cell, n.Memory) for slot in memory.slots):
            if slot.span.source is not program.source or line not in (None, slot.span.line):
                continue
            for columns in declared_indexes(slot):
                name = slot.span.source.path.rsplit("/", 1)[-1]
                asking = ", ".join(users.get((id(slot), columns), ())) or "no handler yet"
                yield (
                    f"{name}:{slot.span.line}  {cell.name}  {slot.name}\n"
                    f"    keeps an index of {' and '.join(columns)}, used by {asking}"
                )


def plans_text(program: Program, line: int | None = None) -> str:
    """Return the plans for one line or all of the main file, or "" if there are none."""
    texts = list(_declared(program, line))
    indexed = bool(texts)
    for plan in plans(program):
        span = plan.place.span
        if span.source is not program.source or line not in (None, span.line):
            continue
        name = span.source.path.rsplit("/", 1)[-1]
        first = f"{name}:{span.line}  {plan.body.name}  {expr_text(plan.place)}"
        texts.append("\n".join([first, *(f"    {text}" for text in plan.lines)]))
        indexed = indexed or bool(plan.index)
    return "\n\n".join([*texts, _INDEXES] if indexed else texts)
