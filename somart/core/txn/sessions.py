"""Login sessions as handlers see them: starting one, and revoking one or all of a user's.

A session is a signed cookie or a bearer token, so only revocations are stored. Their table
is replicated like the program's memory, and each row expires with the last session it can affect.
"""

import hashlib
import secrets
from collections.abc import Callable, Mapping, Sequence
from contextvars import ContextVar
from functools import lru_cache
from types import CodeType
from typing import Any, NamedTuple

from ..base import limits
from ..context.call_context import KEY_OPERATOR_ROLE, OPERATOR_ROLE, CallContext
from ..errors import type_error
from ..model.slot_properties import SlotRules
from ..storage.interface import NotFetched, Store, TableHandle
from ..storage.rows import TableEntry
from .program import ProgramSpec, per_spec
from .transaction import ReadOnlyTransaction, Transaction

REVOCATIONS = "#revocations"

SOUGHT_BUILTINS: set[str] = set()
"""All that this process has asked `calls_builtin` about. A node relies on the answers."""

IDLE_HOURS = 14 * 24
"""Default of `[auth] session_hours`: a session ends when it has not been used for this long."""

MAX_HOURS = 30 * 24
"""Default of `[auth] session_max_hours`: a session ends this long after the login."""

TOKEN_HOURS = 24
"""Default of `[auth.jwt] hours`."""

_HOUR_MS = 3_600_000


class Session(NamedTuple):
    """A login. `id` and `started` (ms) stay the same when its cookie is renewed.

    `generation` is the user's last revocation at the time of the login. Comparing generations
    instead of times keeps revocation independent of the nodes' clocks.
    """

    user: str
    roles: tuple[str, ...]
    id: int
    started: int
    generation: int = 0
    claims: str = ""  # as JSON


class SessionToken(NamedTuple):
    """A cookie that has a valid signature and has not expired. `stale`: it should be renewed."""

    session: Session
    stale: bool = False


CURRENT_SESSIONS: ContextVar[Sequence[Session]] = ContextVar("somart_sessions", default=())
"""The token and the cookie of the request that is being handled, for `sign_out()`."""


def reject_ambiguous_role(source: str, roles: Sequence[str]) -> None:
    """Raise SomaError for the role `operator`, whose holder may expect to open the dashboard."""
    if KEY_OPERATOR_ROLE in roles:
        raise type_error(
            f'{source}() cannot give the role "{KEY_OPERATOR_ROLE}": write "{OPERATOR_ROLE}" to '
            "open the dashboard and all rows, or give the program's own role another name"
        )


def token_hours(spec: ProgramSpec) -> float:
    """Return the lifetime of the tokens that a program issues, or 0 if it issues none."""
    section = spec.manifest.bearer_tokens.get("jwt")
    return 0 if section is None else float(section.get("hours", TOKEN_HOURS))


def lifetimes_of(spec: ProgramSpec) -> tuple[float, float]:
    """Return the idle and the absolute lifetime of a program's sessions, in hours."""
    idle = float(spec.manifest.auth.get("session_hours", IDLE_HOURS))
    return idle, float(spec.manifest.auth.get("session_max_hours", max(idle, MAX_HOURS)))


def revokes_sessions(spec: ProgramSpec) -> bool:
    """Return whether the program calls `sign_out`; other programs need no revocation table."""
    return calls_builtin(spec, "sign_out")


def starts_sessions(spec: ProgramSpec) -> bool:
    """Return whether the program hands out session cookies."""
    return bool(spec.manifest.login_providers) or calls_builtin(spec, "sign_in")


def issues_credentials(spec: ProgramSpec) -> bool:
    """Return whether the program hands out sessions or tokens, which carry claims."""
    return starts_sessions(spec) or calls_builtin(spec, "issue_token")


def calls_builtin(spec: ProgramSpec, *builtins: str) -> bool:
    """Return whether the compiled handlers name any of these."""
    SOUGHT_BUILTINS.update(builtins)
    return not _names_in_program(spec).isdisjoint(builtins)


@per_spec
def _names_in_program(spec: ProgramSpec) -> set[str]:
    methods = (*cell.soma_members().values() for cell in spec.all_cells)
    return names_in_code(*(method.__code__ for method in methods if hasattr(method, "__code__")))


def names_in_code(*methods: CodeType) -> set[str]:
    """Return the globals and attributes that some methods use, also in their inner functions."""
    pending = list(methods)
    names: set[str] = set()
    for code in pending:  # grows during iteration
        names.update(code.co_names)
        pending += [constant for constant in code.co_consts if type(constant) is CodeType]
    return names


class SessionRegistry:
    """Starts and revokes the sessions of one app. Create it before the engine opens its data."""

    def __init__(self, spec: ProgramSpec, engine: Store) -> None:
        self._clock = engine.clock
        # Tokens may come from a provider, or from a version with a longer lifetime.
        tokens = max(token_hours(spec), MAX_HOURS) if spec.manifest.bearer_tokens else 0
        self._lifetime = int(max(lifetimes_of(spec)[1], tokens) * _HOUR_MS)
        self.issue_token: Callable[[str, Sequence[str], int, Mapping[str, Any]], str] | None = None
        """Signs a token for a user, roles, a time and claims, once `[auth.jwt]` is loaded."""
        self._second_ends = 0
        self._revoking: set[CallContext | None] = set()
        """The calls that have revoked a user in the second before `_second_ends`."""
        self.table: TableHandle | None = None
        if revokes_sessions(spec):
            # Persistent in any program, because a cookie outlives a restart.
            self.table = engine.table(REVOCATIONS, SlotRules(persistent=True, ttl=self._lifetime))

    def start(self, transaction: Transaction, user: str, roles: tuple[str, ...]) -> Session:
        """Return a new session, which the user's earlier revocations do not affect."""
        generation = self._generation(transaction, _user_key(user))
        return Session(user, roles, secrets.randbits(63), self._clock(), generation)

    def revoke(self, transaction: Transaction, session: Session) -> None:
        """Revoke one session, including every renewed copy of its cookie."""
        self._write(transaction, _session_key(session), 1)

    def revoke_user(self, transaction: Transaction, user: str) -> None:
        """Revoke all sessions that the user has now."""
        key = _user_key(user)
        # A time rather than a count, so that it still increases after the row has expired.
        self._write(transaction, key, max(self._clock(), self._generation(transaction, key) + 1))
        if (ends := (self._clock() // 1000 + 1) * 1000) != self._second_ends:
            self._second_ends, self._revoking = ends, set()
        self._revoking.add(transaction.cause)

    def revoked_for(self, transaction: Transaction) -> float:
        """Return what is left of the second in which a call has revoked a user, or else 0."""
        if transaction.cause not in self._revoking:
            return 0.0
        return min(1.0, max(0, self._second_ends + 1 - self._clock()) / 1000)

    def is_revoked(self, transaction: Transaction, session: Session) -> bool:
        """Return whether a session has been revoked, as far as the transaction can see."""
        return (
            self._read(transaction, _session_key(session)) > 0
            or self._read(transaction, _user_key(session.user)) > session.generation
        )

    def _generation(self, transaction: Transaction, key: str) -> int:
        call = transaction.cause
        awaited = getattr(call, "awaited_user", None)
        try:
            generation = self._read(transaction, key)
        except NotFetched:
            if transaction.final or isinstance(transaction, ReadOnlyTransaction):
                return self._clock()  # a restart for the row would repeat an external effect
            if awaited not in (None, key):
                return self._clock()  # each run draws another name, as in `sign_in(uuid())`
            if call is not None:
                call.awaited_user = key
            raise
        if call is not None and awaited == key:
            call.awaited_user = None
        return generation

    def _read(self, transaction: Transaction, key: str) -> int:
        entry = None if self.table is None else transaction.get(self.table, key)
        return 0 if entry is None else int(entry.value)

    def _write(self, transaction: Transaction, key: str, value: int) -> None:
        if self.table is not None:
            now = self._clock()
            transaction.write(self.table, key, TableEntry(value, now, now + self._lifetime))


def revocation_keys(session: Session) -> tuple[str, str]:
    """Return the keys that `is_revoked` reads."""
    return _session_key(session), _user_key(session.user)


def _session_key(session: Session) -> str:
    return f"session {session.id}"


@lru_cache(limits.TOKENS_CACHED)
def _user_key(user: str) -> str:
    """Return the user's row key, hashed so that a deleted user's name is not retained."""
    return "user " + hashlib.sha256(user.encode("utf-8", "surrogatepass")).hexdigest()
