"""Gives each owner its own `unique` job keys (design/serving.md).

The first owner of a key stores its job under the key itself, as Soma 0.3 stored all. Others
get derived keys. Each has an owner's row in the status table, whose name begins with the digest of
the program's key: `@u…` follows for a job that only one user sees, and `@s…` for any other.
If a namesake with other claims has that row, a digest of the claims is appended to its name.
"""

from dataclasses import replace
from typing import NamedTuple

from ..base.key_digest import key_digest
from ..context.call_context import JobAudience
from ..errors import invalid_value
from ..storage.interface import KeyRange
from ..txn.outbox.job_outbox import Job, job_id_of
from ..txn.outbox.job_status import (
    RUNNING,
    SCOPED,
    WAITING,
    is_key_taken,
    latest_job,
    owner_row,
    status_of,
)
from ..txn.owner import StorageHost
from ..txn.transaction import CURRENT
from ..values import Value
from .job_owners import JobOwners, have_same_user
from .rights import current_caller, is_restricted


class _Use(NamedTuple):
    """The latest job under a stored key. `owner` is None if version 0.3 has recorded none."""

    unique: str
    owner: JobAudience | None
    made: int = 0


class OwnedKeys:
    """The `unique` keys of an app. Methods may raise `NotFetched`."""

    def __init__(self, app: StorageHost, owners: JobOwners) -> None:
        self._app, self._owners = app, owners

    def claim(self, job: Job, owner: JobAudience) -> Job | None:
        """Return a new job with its stored key, or None if a pending job excludes it."""
        uses = self._uses(job.unique, self._owners.current_user())
        first = latest_job(self._app, job.unique)
        if first and not first.audience and first.args == job.args and owner.table:
            uses.append(_Use(job.unique, None))  # version 0.3 has recorded no row
        for use in uses:
            if _competes(use.owner, owner) and is_key_taken(
                self._app, replace(job, unique=use.unique)
            ):
                return None
        own = (use.unique for use in uses if use.owner and _is_same(use.owner, owner))
        is_free = all(use.unique != job.unique for use in uses) and not is_key_taken(self._app, job)
        unused = job.unique if is_free else f"{SCOPED}{key_digest(job.unique)}@{_scope(owner)}"
        if any(use.unique == unused for use in uses):
            unused += f".{key_digest(owner.claims)}"
        job = replace(job, unique=next(own, unused))
        return None if is_key_taken(self._app, job) else job

    def status(self, key: str, hides_rows: bool) -> tuple[Value, JobAudience | None]:
        """Return the status and the owner of the latest job that the caller may know of."""
        caller, user, ranked = current_caller(), self._owners.current_user(), []
        for use in self._uses(key, user, of_all=not is_restricted(caller)):
            owner = use.owner or JobAudience(public=not hides_rows)
            is_whole = self._owners.may_see(caller, owner)
            is_known = is_whole or use.owner is None
            may_be_known = is_known or self._owners.shares_row(owner)
            status = status_of(self._app, use.unique) if may_be_known else None
            is_pending = status is not None and status["state"] in (WAITING, RUNNING)
            if is_pending or (status and is_known):  # a pending job takes the key of its row
                is_own = is_whole if is_restricted(caller) else have_same_user(owner, user)
                rank = is_own, is_pending, use.made
                ranked.append((rank, status if is_whole else _without_outcome(status), owner))
        return max(ranked, key=lambda item: item[0])[1:] if ranked else (None, None)

    def _uses(self, key: str, user: JobAudience, of_all: bool = False) -> list[_Use]:
        """Return the uses of a key. Unless `of_all`, other users' private ones may be missing."""
        if key.startswith(SCOPED):
            raise invalid_value("the key of a job cannot begin with a control character")
        transaction, prefix = CURRENT.get(), f"{key_digest(key)}@"
        rows: dict[str, Value] = {}
        own = prefix + _scope(user)
        for table in self._app.status_tables.values():
            rows.update(
                transaction.scan(table, KeyRange(prefix, prefix + ("v" if of_all else "t")))
            )
            if user.claims:  # the row of this name, and those of namesakes
                rows.update(transaction.scan(table, KeyRange(own[:-1], f"{own}/")))
            elif (entry := transaction.get(table, own)) is not None:
                rows[own] = entry
        first = rows.pop(owner_row(key), None)
        uses = [_use(SCOPED + name, entry.value) for name, entry in rows.items()]
        if (status := status_of(self._app, key)) is None:
            return uses
        if first is not None and job_id_of(first.value["job"]) == status["id"]:
            return [_use(key, first.value), *uses]
        job = latest_job(self._app, key)
        return [_Use(key, job.owner if job else None), *uses]


def _use(unique: str, row: Value) -> _Use:
    return _Use(unique, JobAudience(*row["owner"]), row["made"])


def _scope(owner: JobAudience) -> str:
    """Return the end of the name of an owner's row."""
    if owner.public:
        return "sp"
    parts = owner.table, owner.key, owner.token, None if owner.token else owner.user
    return ("s" if owner.table else "u") + key_digest(ascii(parts))


def _is_same(first: JobAudience, second: JobAudience) -> bool:
    is_shared = first.public or bool(first.token)
    return _scope(first) == _scope(second) and (is_shared or have_same_user(first, second))


def _competes(earlier: JobAudience | None, new: JobAudience) -> bool:
    """Return whether two owners share a key.

    Without named audiences, two users must still not charge one order twice.
    """
    if earlier is None or _is_same(earlier, new):
        return True
    if earlier.token and new.token:
        return False
    is_same_row = bool(new.table) and (earlier.table, earlier.key) == (new.table, new.key)
    return is_same_row or have_same_user(earlier, new)


def _without_outcome(status: Value) -> Value:
    if status["result"] is None and status["error"] is None:
        return status
    return {**status, "result": None, "error": "the result is only for the job's owner"}
