"""Makes a forwarded call take effect at most once, although its response can be lost.

The commit of such a call stores its response, and requires that the fence row of its link is
absent. The node at the other end gives up the link by writing that row. After that, each call has
either left its receipt or can never commit (design/postgres.md).

A receipt is in the database that decides its transaction, so it adds no shard to it. Calls reuse
the rows of finished ones.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass

from ...core.base import limits
from ...core.errors import UNAVAILABLE, SomaError
from ...core.storage.rows import TableEntry
from .administration.catalog import RECEIPTS as RECEIPTS
from .batches.member import Member, Outcome
from .batches.turns import Queued
from .layout.table import Write
lazy from .database import Database

_DAY_MS = 86_400_000
_RETENTION_DAYS = 31
"""Longer than a paused process stays in soma.committers, without which it cannot commit."""


class Declined(BaseException):
    """Returns a forwarded call to its node. It has not failed, so this is no `Exception`."""


@dataclass(slots=True)
class Receipt:
    """The `content` to commit with a call, if any. Its node will look only in the `databases`."""

    link: str
    slot: int
    databases: Sequence[str]
    content: bytes = b""


RECEIPT: ContextVar[Receipt | None] = ContextVar("somart_receipt", default=None)


def add_receipt(database: Database, member: Member) -> None:
    """Add the current call's receipt, if any, to the member that decides it. Raises Declined."""
    receipt = RECEIPT.get()
    if receipt is None or not receipt.content:
        return
    if database.name not in receipt.databases:
        raise Declined
    member.reads[database.tables[RECEIPTS], _key(receipt.link)] = 0
    key = _key(receipt.link, receipt.slot)
    member.writes.append(_write(database, key, receipt.content, member.version))
    receipt.content = b""


@dataclass(frozen=True)
class Receipts:
    """The receipts in a store. `database` returns one of those `available`, or raises SomaError."""

    available: Callable[[], list[str]]
    database: Callable[[str], Database]

    async def fence(self, name: str, link: str, slots: Sequence[int]) -> list[bytes]:
        """End a link's commits in a database, and return its receipts there. Raises SomaError."""
        database = self.database(name)
        for _ in range(limits.POSTGRES_COMMIT_ATTEMPTS):
            member = Member({}, (), Outcome(), version=database.node.new_version())
            member.writes.append(_write(database, _key(link), b"", member.version))
            database.committer.add(member)
            await member.outcome.wait()
            if not isinstance(member.outcome.failure, Queued):
                break
            # A forwarded call reads this row, so its turn can cover it.
            await database.committer.turns.wait(member.outcome.failure)
        if member.outcome.failure is not None:
            raise SomaError(f"the link was not fenced: {member.outcome.failure}", UNAVAILABLE)
        rows = [(database.tables[RECEIPTS], _key(link, slot)) for slot in slots]
        found = (await database.fetcher.fetch(rows, ())).entries
        return [b64decode(entry.value) for row in rows if (entry := found[row]) is not None]


def _key(link: str, slot: int | str = "fence") -> str:
    return f"__{link}.{slot}"  # reserved keys are not counted


def _write(database: Database, key: str, content: bytes, version: int) -> Write:
    # The expiry is indexed, so an update is cheaper if it stays the same.
    expires = (database.node.clock() // _DAY_MS + 1 + _RETENTION_DAYS) * _DAY_MS
    entry = TableEntry(b64encode(content).decode(), 0, expires, version)
    return Write(database.tables[RECEIPTS], key, entry, None)
