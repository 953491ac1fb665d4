"""The bodies of a cell: whatever runs as one, from a handler to the guard of an arrow."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.lazy_dataclass import Frozen
from ..frontend.printer import calendar_text
from ..frontend.program import handlers_of, sections

RULE_NAMES = ("_id",)
MACHINE_NAMES = ("_from", "_to", "_id")
STAY_NAMES = ("_id",)
INVARIANT_NAMES = ("_slot_len", "_slot_name", "_key")


class Body(Frozen):
    """One body. `kind` is "handler", "every", "after", "guard", "effect", "invariant", "rule",
    "assert" or "property"; `name` is what reports call it; `params` are the variables that it
    begins with."""

    cell: n.Cell
    kind: str
    name: str
    root: n.Node
    params: tuple[str, ...] = ()
    handler: n.Handler | None = None

    @property
    def block(self) -> n.Block:
        """The statements of a body that has some: a handler's, a timer's or an effect's."""
        assert isinstance(self.root, n.Block)
        return self.root

    @property
    def least(self) -> int:
        """How many arguments a call has at least."""
        return len(self.params) if self.handler is None else self.handler.least

    def takes(self, count: int) -> bool:
        """Whether a call may have so many arguments."""
        return self.least <= count <= len(self.params)

    @property
    def native(self) -> bool:
        """Whether it is a `[native]` handler's, with rules of its own (core §6)."""
        return self.handler is not None and "native" in self.handler.annotations


def handler_bodies(cell: n.Cell) -> list[Body]:
    """The handlers of a cell, in order of first declaration; of two with one name the last runs."""
    return [handler_body(cell, handler) for handler in handlers_of(cell).values()]


def handler_body(cell: n.Cell, handler: n.Handler) -> Body:
    """The body of one handler."""
    params = tuple(p.name for p in handler.params)
    return Body(cell, "handler", handler.name, handler.body, params, handler)


def statement_bodies(cell: n.Cell) -> list[Body]:
    """What a cell does: handlers, then timers, then effects, each in source order."""
    effects = (body for body in _transition_bodies(cell) if body.kind == "effect")
    return [*handler_bodies(cell), *_timers(cell), *effects]


def all_bodies(cell: n.Cell) -> Iterator[Body]:
    """Everything of a cell that runs, each in source order; interior cells have their own."""
    yield from handler_bodies(cell)
    yield from _timers(cell)
    yield from _transition_bodies(cell)
    for memory in sections(cell, n.Memory):
        names = ", ".join(slot.name for slot in memory.slots)
        for rule in memory.invariants:
            yield Body(cell, "invariant", f"invariant of {names}", rule, INVARIANT_NAMES)
    for demand in sections(cell, n.DataRule):
        yield Body(cell, "rule", f'rule "{demand.name}"', demand.value, RULE_NAMES)
    for section in sections(cell, n.Rules):
        for test in section.rules:
            if isinstance(test, n.Assert):
                yield Body(cell, "assert", "assert", test.value)
            elif isinstance(test, n.PropertyTest):
                yield Body(cell, "property", test.name, test.ensures, (test.variable,))


def _timers(cell: n.Cell) -> Iterator[Body]:
    for section in cell.sections:
        if isinstance(section, n.Every | n.After):
            word = "every" if isinstance(section, n.Every) else "after"
            stays = isinstance(section, n.After) and section.state
            params = STAY_NAMES if stays else ()
            yield Body(cell, word, f"{word} {describe_schedule(section)}", section.body, params)


def _transition_bodies(cell: n.Cell) -> Iterator[Body]:
    for machine in sections(cell, n.Machine):
        for arrow in machine.transitions:
            if arrow.guard is None and arrow.effect is None:
                continue
            title = f"{arrow.source} -> {arrow.target}"
            if arrow.guard is not None:
                yield Body(cell, "guard", f"guard of {title}", arrow.guard, MACHINE_NAMES)
            if arrow.effect is not None:
                yield Body(cell, "effect", f"effect of {title}", arrow.effect, MACHINE_NAMES)


def describe_schedule(timer: n.Every | n.After) -> str:
    """When a timer runs, in a few words."""
    if isinstance(timer, n.Every) and timer.calendar is not None:
        return calendar_text(timer.calendar)
    place = f" in {timer.state}" if isinstance(timer, n.After) and timer.state else ""
    milliseconds = timer.milliseconds
    days = 86_400_000 if place else 0  # reports have always called a day of the others 24h
    for size, unit in ((days, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")):
        if milliseconds and size and milliseconds % size == 0:
            return f"{milliseconds // size}{unit}{place}"
    return f"{milliseconds}ms{place}"
