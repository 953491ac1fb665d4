"""Descriptions of how a program reads its slots, for `soma explain app.cell:41`."""

from collections.abc import Iterator
from typing import Any

from somart.core.base.lazy_dataclass import Frozen
from somart.core.model import query as q
from somart.core.model.query import IN
from somart.core.model.query_joins import PARTNER_STEPS
from somart.core.model.query_plan import Fold, Index, Plan, Route, intersected_column

from ..analyses.rule_checks import checked_parts
from ..check.storage.query_costs import cost_verdicts
from ..check.storage.shard_routing import routings
from ..frontend import nodes as n
from ..frontend.linking.migration_files import as_written
from ..frontend.program import Program, slots_of
from ..frontend.source import Span
from ..plan.code import text_of
from ..plan.columns import is_spread
from ..plan.descriptions import Extent, column_text, extent_of, selection_text, tests_text
from ..plan.pipelines import Pipeline, Run
from ..plan.program_plans import Case, plans_of
from ..resolve.access.tenants import tenant_code
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.annotations.unique_fields import unique_fields
from ..resolve.code.bodies import Body
from ..resolve.code.name_resolution import FoundSlot
from .read_statements import statement_verdicts
from .slot_locks import slot_locks

_UNTYPED = """\
A query on fields without a declared type scans if they hold values that it cannot compare,
sort or search, such as Strings among numbers."""
_ENCRYPTED = "only while the slot fits in the cache: an encrypted slot has no index on disk"
_MERGED = "on every node; this node merges their results"

Line = int | tuple[str, int]
"""The number of a line of the main file, or the path of a file and a number."""


class QueryPlan(Frozen):
    """The plans of one query, which `body` runs at `end` and which begins with `location`."""

    location: n.Node
    end: n.Node
    body: Body
    slot: n.Slot
    indexes: tuple[Index, ...]
    lines: tuple[str, ...]

    @property
    def index(self) -> tuple[str, ...]:
        """The columns of its first index, if it has one."""
        return tuple(column_text(column) for one in self.indexes[:1] for column in one.columns)

    @property
    def brief(self) -> str:
        """The plan in one line."""
        return " ".join(self.lines)


def plans(program: Program) -> Iterator[QueryPlan]:
    """Yield a plan for each read of more than a single key."""
    planned = plans_of(program)
    for body, _, run in planned.runs:
        if id(body.root) in tenant_code(program) and body.kind == "rule":  # as its foreign key
            continue
        by_read: dict[int, list[Case]] = {}
        for case in planned.cases(run):
            by_read.setdefault(id(case.pipeline.read), []).append(case)
        for cases in by_read.values():
            cases.sort(key=lambda case: not case.is_restricted)
            narrowed = (*join.narrowed for join in planned.joins(run))
            own = [case for case in narrowed if case.pipeline.read is cases[0].pipeline.read]
            yield _query_plan(program, body, run, cases, own)
        for join in planned.joins(run):
            yield _query_plan(program, body, run, join.partners, [])
        for cases in filter(None, (planned.callers_keys(run), planned.within_tenant(run))):
            yield _query_plan(program, body, run, cases, [])


def _query_plan(
    program: Program, body: Body, run: Run, cases: list[Case], joined: list[Case]
) -> QueryPlan:
    """Return the plans of one read. The `joined` cases read the rows of a join's partners."""
    planned, (source, pipeline, *_) = plans_of(program), cases[0]
    lines = list(_alternatives(program, cases))
    if joined:
        start, *rest = _alternatives(program, joined)
        lines += [f"or if few rows of the join match, {start}", *rest]
    indexes = dict.fromkeys(*planned.plan(case).indexes for case in (*cases, *joined))
    return QueryPlan(pipeline.read, run.node, body, source.slot[1], (*indexes,), (*lines,))


def _index_text(index: Index) -> str:
    return " and ".join(map(column_text, index.columns))


def _alternatives(program: Program, cases: list[Case]) -> Iterator[str]:
    """Describe the distinct plans of one read."""
    texts: dict[tuple[str, ...], Case] = {}
    for case in cases:
        texts.setdefault(tuple(_lines(program, case, plans_of(program).plan(case))), case)
    for at, ((first, *rest), case) in enumerate(texts.items()):
        if case.pipeline.policies and not case.is_restricted:
            first = f"as the system, {first}"
        yield f"or {first}" if at else first
        yield from rest
        if case.unplanned:
            yield f'and skips those that policy "{case.unplanned.node.name}" hides'


def _lines(program: Program, case: Case, plan: Plan) -> Iterator[str]:
    yield _selection(case, plan)
    if plan.sorts_keys(plan.routes[0]):
        yield "after sorting their keys" + (
            "" if plan.order == () else ", which reads them once more"
        )
    if plan.routes[0].races:
        yield f"unless there are fewer rows{selection_text(case, plan.routes[1].accesses)}"
    yield from _narrowing(case, plan) if plan.fold is None else _groups(case, plan.fold)
    for index in plan.indexes:
        is_reversed = plan.routes[0].backwards and index in plan.routes[0].indexes
        direction = ", backwards" if is_reversed else ""
        yield f"using the index of {_index_text(index)}{direction}"
    if is_spread(case.source.slot):
        yield _MERGED
    if plan.indexes and slot_annotations(program, case.source.slot[1]).is_encrypted_on_disk:
        yield _ENCRYPTED


def _groups(case: Case, fold: Fold) -> Iterator[str]:
    """Describe what becomes of the totals of a fold."""
    _, stage = case.pipeline.stages[-1]
    if stage.stored and stage.stored.regroups:
        yield "and looks up other rows once for each group of that index"
    is_union = len(case.clauses) > 1 or any(part.op == IN for part in case.clauses[0])
    if (ranking := stage.ranking) and not (fold.tested or is_union):
        extreme = "largest" if ranking.descending else "smallest"
        size = text_of(ranking.size)
        groups = "group" if size == "1" else f"{size} groups"
        yield f"which returns the {groups} with the {extreme} {ranking.field}"


def _narrowing(case: Case, plan: Plan) -> Iterator[str]:
    """Describe how the store skips rows of the ranges."""
    if plan.routes[0].tests_entries and plan.groups is None:
        yield f"testing {tests_text(case, plan.routes[0])} on the index entries"
    route = plan.routes[plan.routes[0].races]
    if route.searches:
        yield f"intersecting the keys of the words, and {_search_form(case, plan, route)}"
        return
    for access, clause in zip(route.accesses or (), plan.clauses, strict=False):
        if intersected_column(access, clause) is not None:
            yield "intersecting the ranges of all values, from the shortest"
            break
    if not route.exact and any(stage.substrings for _, stage in case.pipeline.stages):
        yield "on PostgreSQL, the server skips the rows that lack the text"


def _search_form(case: Case, plan: Plan, route: Route) -> str:
    """Describe which rows a search loads once it has their keys."""
    tester = ""
    if not plan.tests_only_words(route):
        tester = "a filter"
    elif case.needs_rows:
        tester = "a policy"
    if plan.goal in ("count", "exists") and not tester:
        return "counts them without loading a row"
    if plan.goal == "exists":
        return f"loads matches until {tester} has passed one"
    if plan.goal == "count":
        return f"loads each match once, for {tester}"
    if plan.search_order is not None:
        order = ", ".join(map(column_text, plan.leading_order))
        if tester:
            return f"loads matches by {order} until {tester} has passed the page"
        return f"orders them by {order} to load only the page"
    if plan.ignores_sorts:
        return "loads each match once"
    return "loads each match once, to rank or sort it"


def _selection(case: Case, plan: Plan) -> str:
    extent, route = extent_of(case, plan), plan.routes[0]
    noun = "key" if case.source.part == "keys" else "row"
    where = selection_text(case, (plan.groups,) if plan.groups else route.accesses)
    if extent is Extent.GROUPS:
        return f"reads the distinct values of {column_text(plan.grouped)}{where}"
    if plan.fold is not None:
        return f"folds the index entries{selection_text(case, (plan.fold.access,))} in the store"
    if route.searches:
        return f"finds the keys{where}"
    if extent is Extent.COUNT:
        return f"counts the {noun}s{where} without reading them"
    if extent is Extent.ALL:
        return f"reads all of {case.source.slot[1].name}"
    if case.pipeline.steps is PARTNER_STEPS:
        return f"reads the keys{where} in step with the query, until they prove to be few"
    if route.sorts:
        where += f" ordered by {', '.join(map(column_text, plan.order or ()))}"
    if any(stage.method == "response" for _, stage in case.pipeline.stages):
        return f"streams the {noun}s{where}"
    limit = _limit(case.pipeline)
    if extent is Extent.FIRST:
        end = "last" if plan.backwards and not route.sorts else "first"
        return f"reads the {end} {noun if limit == '1' else f'{limit} {noun}s'}{where}"
    if extent is Extent.RANGES:
        return f"reads the {noun}s{where}"
    until = "stopping at the first match" if limit == "1" else f"until {limit} match"
    return f"reads the {noun}s{where}, {until if limit else 'until the loop ends'}"


def _limit(pipeline: Pipeline) -> str:
    """Return the number of items up to the end of a query's page."""
    parts = []
    for _, stage in pipeline.stages:
        is_counted = stage.method in ("drop", "take", "slice", "item")
        count = text_of(stage.args[0 if stage.method == "drop" else -1]) if is_counted else ""
        is_single = stage.method == "item" or not (is_counted or stage.method == "loop")
        parts += [count.removeprefix("-")] if count and (count != "0" or not is_single) else []
        parts += ["1"] if stage.ends and is_single and not count.startswith("-") else []
    return " + ".join(parts)


def _covers(program: Program, span: Span, line: Line | None) -> bool:
    if line is None:
        return True
    path, number = (program.source.path, line) if isinstance(line, int) else line
    return span.is_at(path, number)


def _selected(program: Program, line: Line | None) -> list[QueryPlan]:
    return [
        plan
        for plan in plans(program)
        if any(_covers(program, node.span, line) for node in (plan.location, plan.end))
    ]


def _entry(span: Span, title: str, *lines: str) -> str:
    name = span.source.path.rsplit("/", 1)[-1]
    return "\n    ".join([f"{name}:{span.line}  {title}", *lines])


def _slot_indexes(program: Program, line: Line | None) -> Iterator[str]:
    """Describe the indexes of each slot, and the handlers that use them."""
    found, referring = list(plans(program)), plans_of(program).referring
    for cell in program.all_cells:
        for slot in slots_of(cell).values():
            lines = []
            for index in plans_of(program).layout((cell, slot)).indexes:
                users = (
                    one.body.name for one in found if one.slot is slot and index in one.indexes
                )
                rules = (
                    body.name
                    for body, part in checked_parts(program)
                    if id(body.root) not in tenant_code(program)
                    for read in part.reads
                    if (referring.get(read) == index and read.parent and read.parent.member is slot)
                    or (read.member is slot and index in plans_of(program).periods.get(read, ()))
                )
                used_by = ", ".join(dict.fromkeys((*users, *rules))) or "no handler yet"
                lines.append(f"has an index on {_index_text(index)}, used by {used_by}")
            lines += _entries_per_row(program, (cell, slot))
            if lines and _covers(program, slot.span, line):
                yield _entry(slot.span, f"{cell.name}  {slot.name}", *lines)


def _entries_per_row(program: Program, slot: FoundSlot) -> Iterator[str]:
    """Describe what a new row writes. A `unique` shares an index that has just its fields."""
    indexes = plans_of(program).layout(slot).indexes
    known = {frozenset(map(column_text, map(q.undirected, one.columns))) for one in indexes}
    uniques = {frozenset(one) for one in unique_fields(program, slot[1])} - known
    lists = [column_text(x) for one in indexes for x in one.columns if q.has_items(x)]
    count = len(indexes) - len(lists)
    if slot[1].type.name == "Map":
        count += len(uniques)
    if count or lists:
        items = "".join(f", and {lists.count(x)} for each of {x}" for x in dict.fromkeys(lists))
        yield f"writes {count} index {'entry' if count == 1 else 'entries'} per row{items}"


def plans_json(program: Program, line: Line | None = None) -> dict[str, Any]:
    """Return the plans, and the verdicts on costs and on shards, as JSON data."""
    queries = [
        {
            "cell": plan.body.cell.name,
            "handler": plan.body.name,
            "line": plan.location.span.line,
            "slot": plan.slot.name,
            "index": list(plan.index),
            "message": plan.brief,
        }
        for plan in _selected(program, line)
    ]
    return {
        "queries": queries,
        "costs": [x.as_json() for x in cost_verdicts(program) if _covers(program, x.span, line)],
        "statements": [
            x.as_json() for x in statement_verdicts(program) if _covers(program, x.span, line)
        ],
        "locks": [x.as_json() for x in slot_locks(program) if _covers(program, x.span, line)],
        "shards": [x.as_json() for x in routings(program) if _covers(program, x.span, line)],
    }


def plans_text(program: Program, line: Line | None = None) -> str:
    """Return the plans and verdicts for one line, or for the whole program."""
    texts, selected = list(_slot_indexes(program, line)), _selected(program, line)
    for plan in selected:
        title = f"{plan.body.name}  {text_of(plan.location)}"
        if plan.location.span.source in program.migration_files:
            title = as_written(title)
        texts.append(_entry(plan.location.span, title, *plan.lines))
    for found in routings(program):
        if _covers(program, found.span, line):
            texts.append(_entry(found.span, found.name, f"on PostgreSQL, {found.verdict}"))
    verdicts = [one for one in cost_verdicts(program) if _covers(program, one.span, line)]
    # Nobody calls a migration's code.
    verdicts = [x for x in verdicts if x.span.source not in program.migration_files]
    if verdicts:
        texts.append("\n    ".join(["cost per call:", *map(str, verdicts)]))
    if statements := [x for x in statement_verdicts(program) if _covers(program, x.span, line)]:
        texts.append("\n    ".join(["on PostgreSQL:", *map(str, statements)]))
    if locks := [x for x in slot_locks(program) if _covers(program, x.span, line)]:
        texts.append("\n    ".join(["locks on PostgreSQL:", *map(str, locks)]))
    columns = (column for plan in selected for index in plan.indexes for column in index.columns)
    if any(q.is_untyped(q.undirected(column)) for column in columns):
        texts.append(_UNTYPED)
    return "\n\n".join(texts)
