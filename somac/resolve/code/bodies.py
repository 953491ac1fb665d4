"""The bodies of a cell: its units of executable code, from handlers to transition guards."""

from collections.abc import Iterator

from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.program import handlers_of, sections
from ...frontend.syntax.printer import calendar_text

RULE_NAMES = ("_id",)
MACHINE_NAMES = ("_from", "_to", "_id")
TIMEOUT_NAMES = ("_id",)
INVARIANT_NAMES = ("_slot_len", "_slot_name", "_key")


class Body(Frozen):
    """One unit of executable code.

    `kind` is "handler", "every", "after", "guard", "effect", "invariant", "rule",
    "property" or "test". `name` is used in reports. `params` are the variables bound on entry.
    A "test" is a test block, or with a `handler` a helper that runs as part of one.
    """

    cell: n.Cell
    kind: str
    name: str
    root: n.Node
    params: tuple[str, ...] = ()
    handler: n.Handler | None = None

    @property
    def block(self) -> n.Block:
        """The statements of a handler, timer or effect."""
        assert isinstance(self.root, n.Block)
        return self.root

    @property
    def least(self) -> int:
        """The minimum number of arguments."""
        return len(self.params) if self.handler is None else self.handler.least

    def takes(self, count: int) -> bool:
        """Return whether a call may pass `count` arguments."""
        return self.least <= count <= len(self.params)

    @property
    def is_entry(self) -> bool:
        """Whether the runtime can start this body: it is a handler or timer of a live cell."""
        return self.cell.kind == "cell" and self.kind in ("handler", "every", "after")

    @property
    def is_test(self) -> bool:
        """Whether this is test code, which only other test code can call."""
        return self.kind in ("property", "test")


def handler_bodies(cell: n.Cell) -> list[Body]:
    """Return the handlers in order of first declaration. The last of a duplicate name wins."""
    return [handler_body(cell, handler) for handler in handlers_of(cell).values()]


def handler_body(cell: n.Cell, handler: n.Handler) -> Body:
    """Return the body of a handler."""
    params = tuple(p.name for p in handler.params)
    kind = "test" if isinstance(handler, n.ScenarioHelper) else "handler"
    return Body(cell, kind, handler.name, handler.body, params, handler)


def rule_body(cell: n.Cell, rule: n.DataRule) -> Body:
    """Return the body of a rule."""
    return Body(cell, "rule", f'rule "{rule.name}"', rule.value, RULE_NAMES)


def is_about_changes(body: Body) -> bool:
    """Return whether a body is that of a rule `for old -> new in slot`."""
    return any(one.of_changes and one.value is body.root for one in sections(body.cell, n.DataRule))


def statement_bodies(cell: n.Cell) -> list[Body]:
    """Return the cell's handlers, then its timers, then its effects, each in source order."""
    effects = (body for body in _transition_bodies(cell) if body.kind == "effect")
    return [*handler_bodies(cell), *_timers(cell), *effects]


def all_bodies(cell: n.Cell) -> Iterator[Body]:
    """Yield all bodies of a cell, each kind in source order, excluding its interior cells."""
    yield from handler_bodies(cell)
    yield from _timers(cell)
    yield from _transition_bodies(cell)
    for memory in sections(cell, n.Memory):
        names = ", ".join(slot.name for slot in memory.slots)
        for rule in memory.invariants:
            yield Body(cell, "invariant", f"invariant of {names}", rule, INVARIANT_NAMES)
    yield from (rule_body(cell, rule) for rule in sections(cell, n.DataRule))
    for block in sections(cell, n.Test):
        yield Body(cell, "test", f'test "{block.name}"', block.body)
    for test in sections(cell, n.PropertyTest):
        yield Body(cell, "property", test.name, test.ensures, (test.variable,))


def _timers(cell: n.Cell) -> Iterator[Body]:
    for section in cell.sections:
        if isinstance(section, (n.Every, n.After)):
            word = "every" if isinstance(section, n.Every) else "after"
            is_timeout = isinstance(section, n.After) and section.state
            params = TIMEOUT_NAMES if is_timeout else ()
            yield Body(cell, word, f"{word} {describe_schedule(section)}", section.body, params)


def _transition_bodies(cell: n.Cell) -> Iterator[Body]:
    for machine in sections(cell, n.Machine):
        for transition in machine.transitions:
            if transition.guard is None and transition.effect is None:
                continue
            title = f"{transition.source} -> {transition.target}"
            if transition.guard is not None:
                yield Body(cell, "guard", f"guard of {title}", transition.guard, MACHINE_NAMES)
            if transition.effect is not None:
                yield Body(cell, "effect", f"effect of {title}", transition.effect, MACHINE_NAMES)


def describe_schedule(timer: n.Every | n.After) -> str:
    """Return a short description of a timer's schedule."""
    if isinstance(timer, n.Every) and timer.calendar is not None:
        return calendar_text(timer.calendar)
    suffix = f" in {timer.state}" if isinstance(timer, n.After) and timer.state else ""
    milliseconds = timer.milliseconds
    days = 86_400_000 if suffix else 0  # For compatibility, only state timeouts use "d".
    for size, unit in ((days, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")):
        if milliseconds and size and milliseconds % size == 0:
            return f"{milliseconds // size}{unit}{suffix}"
    return f"{milliseconds}ms{suffix}"
