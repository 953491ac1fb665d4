"""The context of a transaction: which handler was called externally, and by whom.

Each entry point sets it once. It labels the call's metrics (`call_metrics.py`) and the history
entries that it writes (`backends/history/entity_history.py`).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from ipaddress import ip_address
from time import perf_counter
from typing import Any, NamedTuple, Protocol

from ..errors import SomaError
from . import trace_context

TIMER, LATER, PYTHON, BUS, OPERATOR = "timer", "later", "Python", "bus", "operator"
"""Callers other than clients: an `every` or `after`, a job, the embedding Python program, another
program on the bus, and an operator.
"""
_USER_SUFFIX = " (user)"
OPERATOR_ROLE = "soma:operator"
"""The role that opens the dashboard and all rows. No program has such a name by accident."""
KEY_OPERATOR_ROLE = "operator"
"""The same role in an API key, which is made on purpose. Anywhere else, it opens nothing."""
READ_ONLY_OPERATOR = "operator_readonly"
"""The role that sees what `OPERATOR_ROLE` does, and can change nothing."""
DASHBOARD_ROLES = OPERATOR_ROLE, KEY_OPERATOR_ROLE, READ_ONLY_OPERATOR
BY_HAND = "by hand"
"""The handler name that is recorded for an operator's action."""


class CallerIdentity(Protocol):
    """What row policies know of a caller."""

    @property
    def user(self) -> str | None: ...

    @property
    def roles(self) -> Sequence[str]: ...

    @property
    def claims(self) -> Mapping[str, Any] | None: ...


class Identity(NamedTuple):
    """A caller that did not come over HTTP."""

    user: str | None = None
    roles: Sequence[str] = ()
    claims: Mapping[str, Any] | None = None

    @classmethod
    def of(cls, request: Mapping[str, Any]) -> Identity:
        """Return the caller of a request value."""
        return cls(request.get("user"), request.get("roles") or (), request.get("claims"))


SYSTEM = Identity()
"""The caller to which no policy applies. Compare it with `is`."""


_CLAIMS = "claims "
TENANT = "tenant"
"""The field of a job's caller that confines the job to a tenant."""


class JobAudience(NamedTuple):
    """To whom a job belongs. It is stored with the job.

    * `user`: for whom it was enqueued. That is "" for an anonymous caller, and None for the system.
      For a tenant it is the key as Bytes, which is the name of no user.
    * `table`, `key` and `token`: the row that it names. Without a token, the program has named
      none, and the row only decides who shares the job's `unique` key.
    * `kept`: the operations and policies that its caller passed on that row, as `read NAME`.
      It also holds the `claims`, because Soma 0.9.0 looks there and would fail on another field.
    """

    user: str | bytes | None = None
    public: bool = False
    table: str = ""
    key: str = ""
    token: str = ""
    kept: Sequence[str] = ()

    @property
    def claims(self) -> str:
        """The digests that tell its user from others of that name (`claim_digests.py`)."""
        last = self.kept[-1] if self.kept else ""
        return last.removeprefix(_CLAIMS) if last.startswith(_CLAIMS) else ""

    def keeping(self, rights: Sequence[str], claims: str | None = None) -> JobAudience:
        """Return it with other kept rights, and with the same `claims` unless they are given."""
        claims = self.claims if claims is None else claims
        return self._replace(kept=[*rights, _CLAIMS + claims] if claims else [*rights])


class JobIdentity(Identity):
    """The caller of a job, who keeps the rights that its `audience` lists.

    With the key of a `tenant`, it is no user, and has the system's rights to that tenant's rows.
    """

    audience: JobAudience
    tenant: str | None


def job_identity(caller: Mapping[str, Any] | None, audience: JobAudience) -> Identity:
    """Return the identity under which a job runs. `caller` is None for the system."""
    if caller is None:
        return SYSTEM
    identity = JobIdentity(*Identity.of(caller))
    identity.audience = audience
    identity.tenant = caller.get(TENANT)
    return identity


def tenant_of(caller: CallerIdentity) -> str | None:
    """Return the key of the tenant within which a caller acts, if it is such a job."""
    return caller.tenant if isinstance(caller, JobIdentity) else None


def stored_fields(caller: CallerIdentity) -> dict[str, Any]:
    """Return what a job or a run stores of its caller, and `job_identity` reads."""
    tenant = tenant_of(caller)
    return fields_of(caller) if tenant is None else {**fields_of(caller), TENANT: tenant}


def fields_of(caller: CallerIdentity | None) -> dict[str, Any]:
    """Return a caller as the fields of a request. None is anonymous."""
    caller = caller or Identity()
    return {"user": caller.user, "roles": list(caller.roles), "claims": caller.claims or {}}


def is_address(name: str) -> bool:
    """Return whether a caller's name is an IP address."""
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


@lru_cache(maxsize=1_024)
def name_of_user(user: str | None) -> str:
    """Return the `by` of a user's call. An id that could be another caller's gets a suffix."""
    if not user:
        return ""
    stem = user.partition(_USER_SUFFIX)[0]
    is_ambiguous = stem in (TIMER, LATER, PYTHON, BUS, OPERATOR) or is_address(stem)
    return user + _USER_SUFFIX if is_ambiguous else user


def user_named(by: str) -> str:
    """Return the user for whom `name_of_user` gives a name."""
    user = by.removesuffix(_USER_SUFFIX)
    return user if name_of_user(user) == by else by


class CallContext:
    """An external call. `by` is the `name_of_user`, else the client's address or a constant above.

    Policies apply to its `caller`, which is anonymous unless the entry point supplies one.
    """

    checked_passwords: dict[tuple[str, str], bool]
    """Set by the first `check_password`, so that a rerun does not hash again."""

    awaited_user: str | None
    """Set while the call restarts to fetch the revocations of this user."""

    __slots__ = (
        "audience",
        "awaited_user",
        "began",
        "by",
        "caller",
        "cell",
        "checked_passwords",
        "handler",
        "has_old_arguments",
        "has_secrets",
        "in_batches",
        "moves_rows",
        "origin",
        "round_trips",
        "rows_read",
    )

    def __init__(
        self, cell: str, handler: str, by: str = "", caller: CallerIdentity | None = None
    ) -> None:
        self.cell = cell
        self.handler = handler
        self.by = by
        self.caller = caller
        self.origin = caller
        """The caller, even while a handler bypasses policies."""
        self.audience: JobAudience | None = None
        """That of the job that it runs."""
        self.began = perf_counter()
        self.in_batches = False
        """True during the call's `each` steps, after all of which it is counted once."""
        self.has_old_arguments = False
        """Whether it runs a job or loop whose stored values violate the constraint of a field."""
        self.has_secrets = False
        """Whether the call has used an `encrypted` slot."""
        self.moves_rows = False
        """Whether it is an import or a backfill, whose rows may arrive after their states."""
        self.rows_read = self.round_trips = 0
        """The sums over all its transactions and their reruns."""


CAUSE: ContextVar[CallContext | None] = ContextVar("somart_cause", default=None)
"""The context of the current call, or None for the runtime's own work."""
UNDER_TEST: ContextVar[bool] = ContextVar("somart_under_test", default=False)
"""Whether `soma test` is running, which must work without the secrets of a deployment."""
ENTITY: ContextVar[str | None] = ContextVar("somart_entity", default=None)
"""The entity for which the current `after … in STATE` block runs."""


@contextmanager
def call_scope(
    cell: str, handler: str, by: str = "", caller: CallerIdentity | None = None
) -> Iterator[CallContext]:
    """Attribute everything in the block to this call, for metrics, history and logs."""
    cause = CallContext(cell, handler, by, caller)
    token = CAUSE.set(cause)
    try:
        yield cause
    finally:
        CAUSE.reset(token)


@contextmanager
def timer_scope(
    cell: str, block: str, notify: Callable[[SomaError], None], entity: str | None = None
) -> Iterator[None]:
    """Enter a `call_scope` and a new trace for an `every` or `after`, optionally for an `entity`.

    `notify` is called with a SomaError before it propagates, while the log still has its context.
    """
    token = ENTITY.set(entity)
    try:
        with (
            call_scope(cell, block, TIMER, SYSTEM),
            trace_context.start_span(f"{block} [{cell}]", trace_context.INTERNAL, None),
        ):
            try:
                yield
            except SomaError as error:
                notify(error)
                raise
    finally:
        ENTITY.reset(token)
