"""Atomic commit across databases, and the recovery of abandoned commits (design/postgres.md).

The protocol does no I/O of its own, so the simulator runs it on simulated databases.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple, Protocol

from ...core.errors import UNKNOWN, SomaError
from ...core.storage.interface import Conflict


class TransactionId(NamedTuple):
    """A transaction whose outcome is recorded in the database `decider`.

    Others may abort it once a part of it has been prepared for `timeout` seconds.
    """

    token: str
    decider: str
    timeout: int


class Part(Protocol):
    """A transaction's reads and writes in one database. Methods raise Conflict or SomaError."""

    name: str

    async def lock(self) -> None:
        """Take the locks, validate the reads and write. A lost connection undoes all this."""

    async def prepare(self, transaction: TransactionId) -> None:
        """Make the locks and writes outlast any failure, until someone finishes them."""

    async def finish(self, commit: bool) -> None:
        """End what `lock` or `prepare` began. Raises SomaError if the locks may have been lost."""

    async def decide(self, transaction: TransactionId | None, others: Sequence[str]) -> None:
        """Commit at once, and record that a transaction which is prepared in `others` commits.

        Raises Conflict if it has been aborted. Only an `UNKNOWN` error leaves the outcome open.
        """


class Site(Protocol):
    """A database, as recovery sees it. Methods raise SomaError."""

    async def prepared(self) -> Mapping[TransactionId, bool]:
        """Return the prepared transactions, and whether each one's timeout is over."""

    async def verdict(self, transaction: TransactionId) -> bool:
        """Return whether a transaction has committed. If it has not, it never will."""

    async def finish(self, transaction: TransactionId, commit: bool) -> None:
        """Commit or roll back a prepared transaction."""

    async def commits(self) -> Mapping[str, Sequence[str]]:
        """Return the tokens of recorded commits, with the databases that were prepared."""

    async def forget(self, tokens: Collection[str]) -> None:
        """Delete the records of commits."""


async def commit(transaction: TransactionId, parts: Sequence[Part]) -> None:
    """Commit parts that are in the order of their databases. Raises Conflict or SomaError."""
    *others, last = parts
    try:
        for part in others:  # all transactions lock databases in this order, so none deadlocks
            await part.lock()
            await part.prepare(transaction)
    except Conflict, SomaError:
        await _finish(others, commit=False)
        raise
    try:
        # The commit point: the last part and the decision are one local transaction.
        await last.decide(transaction, [part.name for part in others])
    except (Conflict, SomaError) as failure:
        # If the decision may be stored, only recovery, which reads it, may end the other parts.
        if not (isinstance(failure, SomaError) and failure.kind == UNKNOWN):
            await _finish(others, commit=False)
        raise
    await _finish(others, commit=True)


async def validate(parts: Sequence[Part]) -> None:
    """Check that the reads of all parts are current at one moment. Raises Conflict or SomaError."""
    *others, last = parts
    try:
        for part in others:
            await part.lock()
        await last.decide(None, ())
    except Conflict, SomaError:
        await _finish(others, commit=False)
        raise
    for part in others:
        await part.finish(commit=True)


async def _finish(parts: Iterable[Part], commit: bool) -> None:
    for part in parts:
        with suppress(SomaError):  # recovery will do it, and until then the locks hide the part
            await part.finish(commit)


async def recover(
    names: Iterable[str], site: Callable[[str], Site]
) -> dict[str, list[TransactionId]]:
    """Finish abandoned transactions, and forget finished ones. `site` may raise SomaError.

    Return, for each database that has responded, the transactions whose decider has not.
    """
    commits: dict[str, Mapping[str, Sequence[str]]] = {}
    for name in names:  # before the lists, so that each list is later than the last prepare
        with suppress(SomaError):
            commits[name] = await site(name).commits()
    involved = {name for found in commits.values() for others in found.values() for name in others}
    listed: dict[str, set[str]] = {}
    stuck: dict[str, list[TransactionId]] = {}
    for name in sorted({*commits, *involved}):
        with suppress(SomaError):
            prepared = await site(name).prepared()
            listed[name] = {transaction.token for transaction in prepared}
            stuck[name] = await _resolve(site, name, prepared)
    for name, found in commits.items():
        if finished := [token for token in found if _is_finished(token, found[token], listed)]:
            with suppress(SomaError):
                await site(name).forget(finished)
    return stuck


def _is_finished(token: str, others: Sequence[str], listed: Mapping[str, set[str]]) -> bool:
    return all(name in listed and token not in listed[name] for name in others)


async def _resolve(
    site: Callable[[str], Site], name: str, prepared: Mapping[TransactionId, bool]
) -> list[TransactionId]:
    stuck = []
    for transaction, is_abandoned in prepared.items():
        try:
            decider = site(transaction.decider)
            if not is_abandoned:
                continue
            verdict = await decider.verdict(transaction)
        except SomaError:
            stuck.append(transaction)
            continue
        with suppress(SomaError):  # another node may have been faster
            await site(name).finish(transaction, verdict)
    return stuck
