"""The actions enabled in a state: client calls and the time-driven events of `timer_actions`."""

import itertools
import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

from somart.core.context.call_context import OPERATOR_ROLE, Identity, call_scope, fields_of
from somart.core.model.program_spec import HandlerInfo, HttpRoute
from somart.core.ops import rejected
from somart.core.txn.outcomes.error_responses import with_error_rollback
from somart.core.txn.program import served_cell
from somart.core.validation.declared_types import StringType, Type
from somart.core.validation.handler_signature import start_hook
from somart.core.validation.mismatch import TypeMismatch
from somart.core.validation.request_type import request_value
from somart.core.values import Value, text
lazy from somart.core.txn.cell import Cell
lazy from somart.core.validation.form_submission import submitted_form
lazy from somart.core.validation.form_values import filled_form, form_record
lazy from somart.core.validation.forms import Form

from ....frontend import nodes as n
from ....frontend.declarations.route_paths import PLACEHOLDER
from ....frontend.program import Program, handlers_of, per_program, slots_of
from ....resolve import resolve
from .callers import Logins, may_call
from .input_values import TEXTS, ValueGenerator, combinations_simplest_first
from .program_state import Action, ActionResult, CallMemo, Inspector, ModelWorld, State
from .timer_actions import TimeActions
from .trace_step import TraceEvent

VIA = "http"
HOST, CLIENT_ADDRESS = "example.com", "192.0.2.1"  # Both are reserved for documentation.
IDS_MAX = 3
"""Maximum number of program-generated ids that clients pass as arguments."""
CALLS_MAX = 120
"""Maximum number of argument combinations per handler."""
POLICY_COST = 12
"""The nominal microseconds that each slot with policies adds to a call."""
_CALLER = "the caller"
_WORDS = re.compile(r"\w+")


def _as_sent(declared: Type, argument: Any) -> object:
    """Fill a form again from its value. An edit of one part would let its texts contradict that."""
    if (record := form_record(declared)) is None or argument is None:
        return argument
    value = argument["value"]
    return submitted_form(record, Form()) if value is None else filled_form(record, value)


class EntryPoint:
    """A handler that clients call.

    `domains` has the candidate values of each parameter, or None for one that takes the known ids.
    Only the `CALLS_MAX` simplest combinations are tried.
    """

    def __init__(
        self,
        cell: Cell,
        info: HandlerInfo,
        body: Callable[..., Any],
        domains: list[list[object] | None],
        param_types: list[Type],
    ) -> None:
        self.cell = cell
        self.info = info
        self.body = body
        self.name = cell.soma_name, info.name
        self.domains = domains
        self.param_types = param_types
        self._in_path = PLACEHOLDER.findall(info.route.path) if info.route else []
        self._known: dict[tuple[str, ...], list[Action]] = {}
        self.is_truncated = False
        """Whether some argument combinations were skipped because of the limit."""

    @property
    def needs_user(self) -> bool:
        """Whether only authenticated callers reach the handler."""
        access = self.info.access
        return access is not None and bool(access.user or access.roles)

    def actions(self, world: ModelWorld, ids: tuple[str, ...]) -> list[Action]:
        """Return the calls to try when `ids` are the known ids."""
        actions = self._known.get(ids)
        if actions is None:
            domains = [ids if values is None else values for values in self.domains]
            calls: Iterable[tuple[object, ...]] = itertools.product(*domains)
            if math.prod(map(len, domains)) > CALLS_MAX:
                self.is_truncated = True
                calls = itertools.islice(combinations_simplest_first(domains), CALLS_MAX)
            actions = self._known[ids] = [self.make_action(world, args) for args in calls]
        return actions

    def called(self, world: ModelWorld, given: Sequence[object], user: str) -> Action:
        """Return the call with the client's arguments `given`, made as `user`.

        Raises TypeMismatch if validation would reject them.
        """
        info = self.info
        others = iter(given)
        args = [
            (
                request_from(world, info, user)
                if name in info.requests
                else _as_sent(param_type, param_type.accept(next(others)))
            )
            for name, param_type in zip(info.params, self.param_types, strict=True)
        ]
        return self.make_action(world, tuple(args))

    def as_sent(self, given: Sequence[object]) -> tuple[object, ...]:
        """Return a client's valid arguments with forms that a request can produce."""
        types = dict(zip(self.info.params, self.param_types, strict=True))
        pairs = zip(self.info.given.params, given, strict=True)
        return tuple(_as_sent(types[name], arg) for name, arg in pairs)

    def is_routed(self, given: Sequence[object]) -> bool:
        """Return whether a client's arguments leave no segment of the route's path empty."""
        pairs = zip(self.info.given.params, given, strict=True)
        return not any(arg == "" and name in self._in_path for name, arg in pairs)

    def ids_among(self, given: Sequence[object]) -> list[object]:
        """Return those of a client's arguments that are passed as ids."""
        domains = dict(zip(self.info.params, self.domains, strict=True))
        pairs = zip(self.info.given.params, given, strict=True)
        return [arg for name, arg in pairs if domains[name] is None]

    def accepts(self, index: int, value: object) -> bool:
        """Return whether the parameter at `index` accepts `value` without converting it."""
        try:
            return bool(self.param_types[index].accept(value) == value)
        except TypeMismatch:
            return False

    def make_action(self, world: ModelWorld, args: tuple[object, ...]) -> Action:
        """Return the call with `args`, which include the requests."""
        info = self.info
        named = dict(zip(info.params, args, strict=True))
        request: Any = named[info.requests[0]] if info.requests else {}
        event = TraceEvent(
            cell=self.cell.soma_path,
            handler=info.name,
            args=tuple(arg for name, arg in named.items() if name not in info.requests),
            to_wire=world.app.codecs.to_wire,
        )
        login = Identity.of(request)
        # The memo would not know the rows that decide the caller's roles.
        has_session = login.user is not None and world.logins.has_session_roles
        memo: CallMemo | None = None if self.cell.soma_stores or has_session else {}

        def do(inspect: Inspector | None) -> ActionResult:
            if self._in_path and not self.is_routed(event.args):
                return ActionResult(world.state, rejected(404, "no route has this path"))
            caller, passed = login, args
            if has_session:
                caller = world.sessions.caller(login)
            if caller != login:
                world.last_caller = caller
            if caller != login or (self._in_path and info.requests):
                current = request_of(info, caller, event.args)
                passed = tuple(current if name in info.requests else named[name] for name in named)
            return self._run(world, caller, passed, inspect, memo)

        return Action(event.by(login), do, memo)

    def _run(
        self,
        world: ModelWorld,
        caller: Identity,
        args: tuple[object, ...],
        inspect: Inspector | None,
        memo: CallMemo | None,
    ) -> ActionResult:
        """Call the handler from the loaded state, if its access rules admit the caller."""
        info = self.info
        if info.requests and not may_call(info, caller):
            return ActionResult(world.state, rejected(403, "the caller lacks a role"))
        policies = world.app.policies if info.requests and info.runs_as == "caller" else None
        if policies:
            world.meter.work += POLICY_COST * len(policies.slots)
        with call_scope(*self.name, caller=caller) if policies else nullcontext():
            result = world.run(self.body, args, inspect, memo)
        if result.state is not world.state:
            world.committed.add(self.name)
        return result


def request_from(world: ModelWorld, info: HandlerInfo, user: str) -> object:
    """Return a request from `user`, with the roles that the handler requires if a login gives them.

    A user who is named after a role has that one too, and a user of a test has the roles from
    there, so the name suffices to replay the call. The user "" is anonymous.
    """
    if not user:
        return request_of(info, Identity())
    roles = [*group for group in info.access.role_groups] if info.access else []
    if user in world.tested_roles:
        roles.append(user)
    if user in world.test_users:
        roles += world.test_users[user].roles
    wanted = Identity(user, list(dict.fromkeys(roles)), world.claims_of(user))
    return request_of(info, world.logins.closest(info, wanted))


def request_of(info: HandlerInfo, caller: Identity, given: Sequence[object] = ()) -> Value:
    """Return a request to a handler's route, with the client's arguments `given` in its path."""
    route = info.route or HttpRoute("POST", f"/{info.name}")
    named = dict(zip(info.given.params, given, strict=False))
    path = PLACEHOLDER.sub(lambda match: text(named.get(match[1], "")), route.path)
    address = {"method": route.method, "path": path, "url": f"https://{HOST}{path}"}
    client = {"ip": CLIENT_ADDRESS, "headers": {"host": HOST}}
    return request_value(VIA, {**address, **client, **fields_of(caller)})


class ActionGenerator:
    """Generator of the actions that are enabled in a state."""

    def __init__(
        self, world: ModelWorld, program: Program, values: ValueGenerator, sampling: bool = False
    ) -> None:
        """`sampling` adds the waits that would make an exhaustive search too wide."""
        self.world = world
        self.values = values
        self.start_hook = _start_hook(world)
        """The handler that runs when a node starts. Clients cannot call it."""
        self.default_ids = values.ids
        self.skipped_handlers: list[str] = []
        """Handlers that are skipped because a parameter has no candidate values."""
        self._has_skipped_ids = False
        self._codecs = world.app.codecs
        entry_points = list(self._find_entry_points(program, values))
        self.entry_points = [entry for entry in entry_points if entry.info.changes]
        self._queries = [entry for entry in entry_points if not entry.info.changes]
        self.times = TimeActions(world, program, sampling)

    def _find_entry_points(self, program: Program, values: ValueGenerator) -> Iterator[EntryPoint]:
        """Yield the handlers that can be called from outside and that change or read memory.

        Those that change memory but lack candidate values are added to `skipped_handlers`.
        """
        app = self.world.app
        live = set(app.spec.live)
        readers = _readers(program)
        logins = app.spec.exposure.login, app.spec.exposure.first_login
        for cell in app.top_level:
            if type(cell) not in live:
                continue
            for info in cell.soma_handlers.values():
                # A request also runs the login handlers, and an `[authenticate, effects]` handler,
                # so these change memory on behalf of clients although they are private.
                is_hook = info.effects or (cell.soma_name, info.name) in logins
                is_button = info.route is not None and info.route.page == "post"
                is_closed = is_button or (info.private and not is_hook)
                if is_closed or not (info.changes or (cell.soma_name, info.name) in readers):
                    continue
                _, body = cell.soma_find(info.name) or (None, None)
                if body is not None and body == self.start_hook:
                    continue
                body = body and with_error_rollback(info, body)
                if body is not None and _lacks_caller(info, self.world.logins):
                    info, body = _with_request(info, body)
                type_names = info.types or [""] * len(info.params)
                param_types = [self._codecs.of(name) for name in type_names]
                domains = list(self._domains(info, param_types))
                if body is not None and all(domain != [] for domain in domains):
                    yield EntryPoint(cell, info, body, domains, param_types)
                elif info.changes:
                    self.skipped_handlers.append(info.name)

    def _domains(self, info: HandlerInfo, param_types: list[Type]) -> Iterator[list[object] | None]:
        """Yield the candidate values of each parameter, or None for one that takes ids."""
        for name, param_type in zip(info.params, param_types, strict=True):
            if name in info.requests:
                yield [request_from(self.world, info, user) for user in self.default_ids[:2]]
            elif self.values.is_id(name, param_type):
                yield None
            else:
                documents = self.values.documents(name, param_type, self._codecs)
                yield documents + self.values.of(name, param_type)

    def start(self, state: State = frozenset()) -> State:
        """Load and return the state of a node that has started from `state`."""
        world = self.world
        world.load_state(state)
        world.stubs.begin()
        if self.start_hook is not None:
            world.load_state(world.run(self.start_hook).state)
        return world.state

    def ids(self, state: State) -> tuple[str, ...]:
        """Return the ids that properties range over: the default ids, then all other keys."""
        return (
            *self.default_ids,
            *(key for key in self.world.keys(state) if key not in self.default_ids),
        )

    def _client_ids(self, state: State) -> tuple[str, ...]:
        """Return the ids that clients send. Composite keys such as `a/b` are not ids."""
        stored_ids = [
            key
            for key in self.ids(state)[len(self.default_ids) :]
            if not self.is_composite_key(key)
        ]
        self._has_skipped_ids |= len(stored_ids) > IDS_MAX
        return (*self.default_ids, *stored_ids[:IDS_MAX])

    def is_composite_key(self, key: str) -> bool:
        """Return whether `key` is a tuple or is built from an id and other parts."""
        words = _WORDS.findall(key)
        return key.startswith("(") or (
            len(words) > 1 and not set(self.default_ids).isdisjoint(words)
        )

    @property
    def complete(self) -> bool:
        """Whether no action has been skipped so far, which a proof requires."""
        if self.skipped_handlers or self._has_skipped_ids:
            return False
        if any(entry.is_truncated for entry in self.entry_points):
            return False
        # A user has only one set of claims, and only the roles that a guard requires.
        app = self.world.app
        return not app.spec.exposure.claims and app.policies is None

    @property
    def sampled(self) -> bool:
        """Whether some parameter has more possible values than are tried."""
        domains = (*entry_point.domains for entry_point in self.entry_points)
        return any(values not in (None, [True, False]) for values in domains)

    def calls(self, state: State) -> Iterator[Action]:
        """Yield the client calls that can change the state."""
        ids = self._client_ids(state)
        for entry_point in self.entry_points:
            yield from entry_point.actions(self.world, ids)

    def read_actions(self, state: State) -> Iterator[Action]:
        """Yield the read-only calls. They lead to no new state, but may fail."""
        ids = self._client_ids(state)
        for entry_point in self._queries:
            yield from entry_point.actions(self.world, ids)

    def all(self, state: State) -> Iterator[Action]:
        """Yield all enabled actions, client calls first."""
        yield from self.calls(state)
        yield from self.events(state)

    def events(self, state: State) -> Iterator[Action]:
        """Yield the enabled actions other than complete client calls. `state` must be loaded."""
        return self.times.all()

    # --- Calls with arguments outside the generated values ----------------------------------------

    def entry_point_of(self, call: TraceEvent, or_query: bool = False) -> EntryPoint | None:
        """Return the public handler that `call` names, or None if there is none with its arity.

        Read-only handlers count only with `or_query`.
        """
        candidates = self.entry_points + self._queries if or_query else self.entry_points
        for entry_point in candidates:
            info = entry_point.info
            if info.name == call.handler and entry_point.cell.soma_path == call.cell:
                return (
                    entry_point if len(info.params) - len(info.requests) == len(call.args) else None
                )
        return None

    def call_of(self, call: TraceEvent, or_query: bool = False) -> Action | None:
        """Return the action for a call, with any arguments, or None if clients cannot make it."""
        entry_point = self.entry_point_of(call, or_query)
        if entry_point is None:
            return None
        try:
            return entry_point.called(self.world, call.args, call.user)
        except TypeMismatch:
            return None

    def series(self, action: Action) -> Iterator[Iterator[Action]]:
        """Yield infinite repetitions of a call: unchanged, then with one string argument varied."""
        yield itertools.repeat(action)
        call = action.event
        entry_point = self.entry_point_of(call)
        if entry_point is None:
            return
        for index, declared in enumerate(entry_point.info.given.types):
            plain = isinstance(self._codecs.of(declared), StringType)
            if plain and call.args[index] in (self.default_ids[0], TEXTS[0]):
                yield self._with_fresh_names(entry_point, call, index)

    def _with_fresh_names(
        self, entry_point: EntryPoint, call: TraceEvent, index: int
    ) -> Iterator[Action]:
        """Yield a call again and again, with the argument at `index` numbered: "a1", "a2", …."""
        for number in itertools.count(1):
            args = (*call.args[:index], f"{call.args[index]}{number}", *call.args[index + 1 :])
            yield entry_point.called(self.world, args, call.user)


def _lacks_caller(info: HandlerInfo, logins: Logins) -> bool:
    """Return whether a handler takes no request, although its caller matters.

    That is so if policies apply to it, or if the data decides who has its role.
    """
    if info.requests:
        return False
    roles = info.access.roles if info.access else ()
    if logins.has_session_roles and roles and OPERATOR_ROLE not in roles:
        return True
    return info.runs_as == "caller" and (info.route is not None or info.access is not None)


def _with_request(
    info: HandlerInfo, body: Callable[..., Any]
) -> tuple[HandlerInfo, Callable[..., Any]]:
    """Return a handler with a first parameter that only names its caller."""
    types = "Request", *(info.types or [""] * len(info.params))
    wider = replace(info, params=(_CALLER, *info.params), types=types, requests=(_CALLER,))
    return wider, lambda _, *args: body(*args)


def _start_hook(world: ModelWorld) -> Callable[..., Any] | None:
    """Return the served cell's start hook as a bound method, or None if it has none."""
    served = served_cell(world.app.spec)
    cell = next((cell for cell in world.app.top_level if type(cell) is served), None)
    name = None if cell is None else start_hook(cell.soma_handlers)
    return None if cell is None or name is None else getattr(cell, cell.soma_handlers[name].method)


@per_program
def _readers(program: Program) -> set[tuple[str, str]]:
    """Return (cell, handler) for each handler that mentions a slot or calls a private handler."""
    readers = set()
    for cell in program.live:
        slots = slots_of(cell)
        if not slots:
            continue
        for name, handler in handlers_of(cell).items():
            for node in resolve(program).written(handler.body):
                if (type(node) is n.Name and node.name in slots) or (
                    type(node) is n.Call and node.name.startswith("_")
                ):
                    readers.add((cell.name, name))
                    break
    return readers
