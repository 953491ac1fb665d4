"""The lines that a reviewer reads about a route. They decide nothing.

let doc = docs[id] ?? fail(404, "No")       (none: the policies decide who finds it)
require is_admin(req.user) else 403 "No"    require is_admin(req.user) && doc.open
require doc.open else 409 "Closed"
if forgives { bans.delete(doc.owner) }      if forgives: write bans.delete(doc.owner)
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby

from ...flow import values as v
from ...flow.trace import HelperCall, Kind, Path, Sink, Step, all_hold
from ...flow.wording import WIDTH, is_disjunction, negated, shortened
from .name_groups import grouped

CALL, REQUIRE, WHERE = "call", "require", "where"
_VERBS = {Kind.READ: "read", Kind.WRITE: "write", Kind.FILTER: WHERE}
_AFTER_HEADING = re.compile(r": (?=(?:call|copy|read|require|return|send|show|where|write) )")
Lines = dict[tuple[str, ...], list[str]]
"""The items that each line lists, by the headings that it stands under and its beginning."""


class RouteLines:
    """The `own` lines of a route, and those of the `shared` helpers that it calls, by name."""

    def __init__(self) -> None:
        self.own: Lines = {}
        self.shared: dict[str, Lines] = {}

    def add(
        self, path: Path, start: str, items: Iterable[str] = (), calls: Sequence[HelperCall] = ()
    ) -> None:
        lines, depth = self.own, 0
        for call in calls:
            merge(lines, {(*_headings(path[depth : call.depth]), CALL): [call.name]})
            lines, depth = self.shared.setdefault(call.name, {}), call.depth
        merge(lines, {(*_headings(path[depth:]), start): list(items)})

    def add_copy(self, sink: Sink, start: str, items: Iterable[str]) -> None:
        """Add a line about a copy, without the loops and tests on the way to its helper."""
        lines, depth = self.own, 0
        for call in sink.calls:
            if not any(line[-1] == CALL and call.name in names for line, names in lines.items()):
                merge(lines, {(CALL,): [call.name]})
            lines, depth = self.shared.setdefault(call.name, {}), call.depth
        merge(lines, {(*_headings(sink.path[depth:]), start): list(items)})

    def add_step(self, step: Step) -> str:
        """Add the line of a step, and return it."""
        start, *items = _words_of(step)
        if not _follows_from_policies(step):
            self.add(step.path, start, items, step.calls)
        return " ".join([start, *items])

    def has_test(self, text: str) -> bool:
        """Return whether a line or a heading has a test or its opposite."""
        texts = (*indented(lines) for lines in (self.own, *self.shared.values()))
        return any(text in line or negated(text) in line for line in texts)


def _words_of(step: Step) -> list[str]:
    """Return how the line of a step begins and, if other steps may share that line, its item."""
    text = shortened(step.text)
    if step.kind in _VERBS:
        return [_VERBS[step.kind], text]
    return text.split(" ", 1) if step.kind is Kind.REQUIREMENT else [text]


def _follows_from_policies(step: Step) -> bool:
    """Return whether a step only requires that the caller finds a row through the policies."""
    if step.kind is not Kind.REQUIREMENT:
        return False
    outer = {test.digest for test in v.parts_of("&&", all_hold(step.path))}
    match [test for test in v.parts_of("&&", step.value) if test.digest not in outer]:
        case [v.Value(operator="==", operands=sides)] if v.UNIT in sides:
            rows = (origin.row for origin in v.shown_by(sides))
            return any(row and row.value in sides and not row.is_unchecked for row in rows)
    return False


def merge(lines: Lines, others: Lines) -> None:
    for line, items in others.items():
        lines[line] = list(dict.fromkeys([*lines.get(line, ()), *items]))


def _headings(path: Path) -> Iterator[str]:
    """Yield the loops, jobs and tests on a path. Tests in a row are one heading."""
    for word, conditions in groupby((x for x in path if x.text), lambda x: x.heading):
        texts = dict.fromkeys(shortened(condition.text) for condition in conditions)
        yield from _listed(word, list(texts)) if word else texts


def indented(lines: Lines) -> Iterator[str]:
    """Yield the lines under their headings, without repeating what happens in any case."""
    nested: dict[str, Lines] = {}
    for (first, *rest), items in lines.items():
        anyway = lines.get((rest[-1],)) if rest else None
        others = [item for item in items if item not in (anyway or ())]
        if others or anyway is None:
            nested.setdefault(first, {})[tuple(rest)] = others
    for first, below in nested.items():
        if () in below:
            yield from _listed(first, below.pop(()))
        inner = list(indented(below))
        is_one_line = len(inner) == 1 and all(len(line) == 1 for line in below)
        if is_one_line and len(line := f"{first}: {inner[0]}") <= WIDTH:
            yield line
        elif inner:
            yield first
            yield from (f"  {line}" for line in inner)


def unfolded(text: str) -> str:
    """Return some lines with each heading on a line of its own, as if more stood under it."""
    return _AFTER_HEADING.sub("\n", text)


def _listed(start: str, items: list[str]) -> Iterator[str]:
    """Yield as many lines with one beginning as its items need."""
    separator = ", "
    if start == CALL:
        items = list(grouped(items, WIDTH - len(f"{CALL} ")))
    elif start in (REQUIRE, "if"):
        separator = " && "
        items = [f"({item})" if items[1:] and is_disjunction(item) else item for item in items]
    elif start not in _VERBS.values():
        items = sorted(items)
    line = " ".join([start, *items[:1]])
    for item in items[1:]:
        if len(line + separator + item) > WIDTH:
            yield line
            line = f"{start} {item}"
        else:
            line += separator + item
    yield line
