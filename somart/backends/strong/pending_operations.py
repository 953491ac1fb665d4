"""Operations that are waiting for consensus, and the errors that they can end in."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from ...base import limits
from ...errors import NO_QUORUM, UNKNOWN, SomaError, too_large, too_many_bytes
from ...protocols.raft.service import ConsensusFailure, ProposalTooLarge
from ...storage.interface import DURABLE, Busy
from ...storage.rows import Key
from ...txn.transaction import Transaction
from ..tables.table import Table


@dataclass(slots=True)
class PendingOperation:
    """The consensus operation behind a negative ticket."""

    follow: int = DURABLE
    """A commit of this node's own that must be durable, too."""
    again: bool = False
    """Something has changed: run the handler again."""
    blocker: PendingOperation | None = None
    """Another operation of this node that was in the way."""
    error: SomaError | None = None
    done: bool = False
    abandoned: bool = False
    tell: list[Callable[[], object]] = field(default_factory=list)
    """Those who wait until it is over."""
    local: Transaction | None = None
    keys: list[tuple[Table, Key]] = field(default_factory=list)


def too_many_rows(count: str) -> SomaError:
    """The error of a transaction on strong memory that writes so many, `count` with its unit."""
    return too_large(count, f"{limits.STRONG_ROWS:,}")


def after(blocker: PendingOperation) -> Exception:
    """What becomes of a transaction that has waited for another one to end: if that one has waited
    in vain for a quorum, it is not the time to wait once more."""
    if blocker.error is not None and blocker.error.kind in (NO_QUORUM, UNKNOWN):
        return SomaError("no quorum: nothing was tried", NO_QUORUM)
    return Busy()


def error_of(failure: ConsensusFailure) -> SomaError:
    """What a program sees of a failure of the group."""
    if isinstance(failure, ProposalTooLarge):
        return too_many_bytes(failure.size, limits.STRONG_BYTES)
    if failure.definite:
        return SomaError(str(failure), NO_QUORUM)
    return SomaError(str(failure), UNKNOWN)
