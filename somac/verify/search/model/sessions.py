"""Asks a program's `[session_roles]` handler who a caller is, as a node does at each request."""

from collections.abc import Callable, Hashable
from functools import cached_property
from typing import Any, Protocol

from somart.core.context.call_context import SYSTEM, Identity, call_scope
from somart.core.executor.app import App
from somart.core.txn.transaction import drive
from somart.core.validation.claims import wire_claims
lazy from somart.core.http.access.session_roles import Roles, SessionRoles

from .callers import Logins
from .external_stubs import StubEnvironment
from .guard_log import GuardLog
from .progress import WorkMeter

RESULTS_MAX = 10_000
"""Maximum number of results that are kept."""
LOOKUP_COST = 50
"""The nominal microseconds that it takes to admit or reject a caller."""


class World(Protocol):
    """What sessions need of the `ModelWorld` that owns them."""

    app: App
    state: frozenset[int]
    logins: Logins
    meter: WorkMeter
    guard_log: GuardLog
    stubs: StubEnvironment

    def claims_of(self, user: str) -> dict[str, Any]: ...
    def keys(self, state: frozenset[int]) -> list[str]: ...
    def run(self, action: Callable[[], None], /) -> object: ...


class Sessions:
    """The callers that the logins of a program become in the states of `world`."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.has_newcomers = False
        """Whether a user whom no row names stands for a new account without roles."""
        self._results: dict[Hashable, tuple[Roles | None, dict[int, Any]]] = {}
        """The roles in a state, with the conditions that have decided them."""

    def caller(self, login: Identity) -> Identity:
        """Return the caller in the loaded state, who is anonymous if the handler rejects them."""
        world = self._world
        world.meter.work += LOOKUP_COST
        key = world.state, repr(login)
        if key not in self._results:
            if len(self._results) > RESULTS_MAX:
                self._results.clear()
            world.guard_log.guards.clear()
            self._results[key] = self._roles(login), world.guard_log.guards.copy()
        roles, guards = self._results[key]
        # The guard solver learns from these which row would give a role.
        world.guard_log.guards = guards.copy()
        if roles is None:
            is_newcomer = self.has_newcomers and login.user not in world.keys(world.state)
            exists = is_newcomer or world.logins.has_tokens
            return login._replace(roles=()) if exists else Identity()
        added = [role for role in login.roles if role in world.logins.operator_roles]
        roles = tuple(dict.fromkeys((*roles, *added)))
        return login if {*roles} == {*login.roles} else login._replace(roles=roles)

    def admits(self, user: str) -> bool:
        """Return whether a user without roles is signed in, in the loaded state."""
        return self.caller(Identity(user, [], self._world.claims_of(user))).user is not None

    def _roles(self, login: Identity) -> Roles | None:
        """Run the handler. Return None if it rejects the caller, or fails."""
        world, handler = self._world, self._handler
        given: list[Roles | None] = []

        def read() -> None:
            claims = wire_claims(world.app.spec, world.app.codecs, dict(login.claims or {}))
            session = handler.of_login(login._replace(claims=claims))
            given.append(drive(handler.read(session), "the explored program"))

        with world.stubs.aside(), call_scope("", "", caller=SYSTEM):
            world.run(read)
        return given[0] if given else None

    @cached_property
    def _handler(self) -> SessionRoles:
        app = self._world.app
        assert app.spec.exposure.session_roles is not None
        return SessionRoles(app, app.spec.exposure.session_roles)
