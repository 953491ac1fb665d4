"""What can happen to a program: calls of clients, and what `times` brings about."""

from __future__ import annotations

import itertools
import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from somart.model.program_spec import HandlerInfo
from somart.validation.declared_types import StringType, records_of, type_of
from somart.validation.request_type import request_value

from ..frontend import nodes as n
from ..frontend.program import Program, handlers_of, slots_of
from ..resolve import resolve
from .input_values import TEXTS, ValueGenerator
from .program_state import Action, ActionResult, Look, Memory, ModelWorld, State
from .timer_actions import TimeActions
from .trace_step import TraceEvent, parse_call

if TYPE_CHECKING:
    from somart.model.cell import Cell

VIA = "http"
IDS_MAX = 3
"""Of those that the program has given itself, and that clients call it with."""
_WORDS = re.compile(r"\w+")


class EntryPoint:
    """A handler that clients call, with the values of its parameters; None for an id. Of their
    combinations the `most` ordinary ones are tried."""

    def __init__(
        self,
        cell: Cell,
        info: HandlerInfo,
        body: Callable[..., Any],
        values: list[list[object] | None],
        most: int,
    ) -> None:
        self.cell, self.info, self.body = cell, info, body
        self.values = values
        self._most = most
        self._known: dict[tuple[str, ...], list[Action]] = {}
        self.cut = False
        """Whether there were more calls than are tried."""

    def actions(self, world: ModelWorld, ids: tuple[str, ...]) -> list[Action]:
        """All calls of it, when these ids are there."""
        found = self._known.get(ids)
        if found is None:
            domains = [ids if values is None else values for values in self.values]
            calls: Iterable[tuple[object, ...]] = itertools.product(*domains)
            if math.prod(map(len, domains)) > self._most:
                self.cut = True
                calls = itertools.islice(_combinations_simplest_first(domains), self._most)
            found = self._known[ids] = [self._make_action(world, args) for args in calls]
        return found

    def called(self, world: ModelWorld, given: Sequence[object], user: str) -> Action:
        """The call with the arguments that a client gives."""
        info, others = self.info, iter(given)
        args = [_request(info, user) if p in info.requests else next(others) for p in info.params]
        return self._make_action(world, tuple(args))

    def _make_action(self, world: ModelWorld, args: tuple[object, ...]) -> Action:
        memory: Memory | None = None if self.cell.soma_stores else {}

        def do(bad: bool, look: Look) -> ActionResult:
            return world.run(self.body, args, bad, look, memory)

        info = self.info
        given = tuple(
            arg for name, arg in zip(info.params, args, strict=True) if name not in info.requests
        )
        users = [a["user"] for a in args if isinstance(a, dict) and a.get("via") == VIA]
        user = str(users[0]) if users else ""
        return Action(TraceEvent("", self.cell.soma_path, info.name, given, user=user), do, memory)


def _combinations_simplest_first(
    domains: Sequence[Sequence[object]],
) -> Iterator[tuple[object, ...]]:
    """All combinations: that of the first values, then those that differ from it in one place, in
    two, and so on. So each value of each parameter is among the first ones."""
    places = range(len(domains))
    for count in range(len(domains) + 1):
        for others in itertools.combinations(places, count):
            yield from itertools.product(
                *(domains[at][1:] if at in others else domains[at][:1] for at in places)
            )


def _request(info: HandlerInfo, user: str) -> object:
    """A request of somebody who may call a handler."""
    roles = list(info.access.roles) if info.access else []
    return request_value(VIA, {"method": "POST", "user": user, "roles": roles})


class ActionGenerator:
    """All that can happen in a state."""

    def __init__(self, world: ModelWorld, program: Program, values: ValueGenerator) -> None:
        self.world = world
        self.usual = values.ids
        self.left_out: list[str] = []
        """Handlers whose parameters there are no values for."""
        self._more_ids = False
        self._records = records_of(world.app.spec.records)
        entry_points = list(self._find_entry_points(program, values))
        self.entry_points = [one for one in entry_points if one.info.changes]
        self._asked = [one for one in entry_points if not one.info.changes]
        self._named: dict[str, Action] = {}
        self.times = TimeActions(world, program)

    def _find_entry_points(self, program: Program, values: ValueGenerator) -> Iterator[EntryPoint]:
        app = self.world.app
        live, readers = set(app.spec.live), set(_readers(program))
        for cell in app.top_level:
            if type(cell) not in live:
                continue
            for info in cell.soma_handlers.values():
                if info.private or not (info.changes or (cell.soma_name, info.name) in readers):
                    continue
                found, domains = cell.soma_find(info.name), list(self._domains(info, values))
                if found is not None and all(domain != [] for domain in domains):
                    yield EntryPoint(cell, info, found[1], domains, values.calls_max)
                elif info.changes:
                    self.left_out.append(info.name)

    def _domains(self, info: HandlerInfo, values: ValueGenerator) -> Iterator[list[object] | None]:
        types = info.types or ("",) * len(info.params)
        for name, declared in zip(info.params, types, strict=True):
            if name in info.requests:
                yield [_request(info, user) for user in self.usual[:2]]
            else:
                kind = type_of(declared, self._records)
                yield None if values.is_id(name, kind) else values.of(name, kind)

    def ids(self, state: State) -> tuple[str, ...]:
        """Those that demands are about: the usual ones, and all other keys that there are."""
        return (*self.usual, *(key for key in self.world.keys(state) if key not in self.usual))

    def _client_ids(self, state: State) -> tuple[str, ...]:
        """Those that clients send. Keys that are made of ids (`a/b`) are nobody's name."""
        own = [one for one in self.ids(state)[len(self.usual) :] if not self._is_composite_key(one)]
        self._more_ids |= len(own) > IDS_MAX
        return (*self.usual, *own[:IDS_MAX])

    def _is_composite_key(self, key: str) -> bool:
        words = _WORDS.findall(key)
        return len(words) > 1 and not set(self.usual).isdisjoint(words)

    @property
    def complete(self) -> bool:
        """Whether nothing was left out so far: without that, nothing is proved."""
        cut = any(entrance.cut for entrance in self.entry_points)
        return not (self.left_out or self._more_ids or cut)

    @property
    def sampled(self) -> bool:
        """Whether a parameter takes more values than can be tried."""
        domains = (values for entrance in self.entry_points for values in entrance.values)
        return any(values not in (None, [True, False]) for values in domains)

    def calls(self, state: State) -> Iterator[Action]:
        """What clients can call to change something."""
        ids = self._client_ids(state)
        for entrance in self.entry_points:
            yield from entrance.actions(self.world, ids)
        yield from self._named.values()

    def read_actions(self, state: State) -> Iterator[Action]:
        """What clients can ask of memory. It leads nowhere, but may fail."""
        ids = self._client_ids(state)
        for entrance in self._asked:
            yield from entrance.actions(self.world, ids)

    def all(self, state: State) -> Iterator[Action]:
        """What can happen next; calls of clients first."""
        yield from self.calls(state)
        yield from self.times.all()

    # --- calls beyond the small data -------------------------------------------------------------

    def _entry_point_of(self, call: TraceEvent) -> EntryPoint | None:
        for entrance in self.entry_points:
            fits = len(entrance.info.given.params) == len(call.args)
            if fits and (entrance.cell.soma_path, entrance.info.name) == (call.cell, call.handler):
                return entrance
        return None

    def allow(self, titles: Iterable[str]) -> None:
        """Lets the calls among some steps happen, whatever values they have."""
        for call in filter(None, map(parse_call, titles)):
            if (entrance := self._entry_point_of(call)) is not None:
                self._named[call.title] = entrance.called(self.world, call.args, call.user)

    def series(self, action: Action) -> Iterator[Iterator[Action]]:
        """A call for ever: as it is, and with another name each time for one of its texts."""
        yield itertools.repeat(action)
        call = action.happening
        entrance = self._entry_point_of(call)
        if entrance is None:
            return
        for at, declared in enumerate(entrance.info.given.types):
            plain = isinstance(type_of(declared, self._records), StringType)
            if plain and call.args[at] in (self.usual[0], TEXTS[0]):
                yield self._with_fresh_names(entrance, call, at)

    def _with_fresh_names(
        self, entrance: EntryPoint, call: TraceEvent, at: int
    ) -> Iterator[Action]:
        for number in itertools.count(1):
            args = (*call.args[:at], f"{call.args[at]}{number}", *call.args[at + 1 :])
            yield entrance.called(self.world, args, call.user)


def _readers(program: Program) -> Iterator[tuple[str, str]]:
    """Cells with those of their handlers that look at memory, themselves or by a private one."""
    for cell in program.live:
        slots = slots_of(cell)
        for name, handler in handlers_of(cell).items():
            for node in resolve(program).written(handler.body) if slots else ():
                if (type(node) is n.Name and node.name in slots) or (
                    type(node) is n.Call and node.name.startswith("_")
                ):
                    yield cell.name, name
                    break
