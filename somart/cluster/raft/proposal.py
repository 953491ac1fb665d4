"""The commands in log entries: transactions with their read and write sets.

See design/consensus.md.
"""

from typing import NamedTuple

import msgspec
from msgspec import Struct

from ...core.base.timer_ticks import Tick
from ...core.model.slot_properties import is_history
from ...core.storage.range_reads import RangeRead

Key = str | int
Row = tuple[str, str, int, int]
"""The encoded value, type, write time and expiry time, as in `storage/value_codec.py`."""

APPENDED = -1
"""The placeholder key of a log record whose number is assigned when it is applied."""


Emitted = tuple[str, str, bool]
"""An emitted event: its name, its arguments (a JSON list), and whether it was only published."""


class TransactionId(NamedTuple):
    """The id of a proposal: its `number` within one run (`session`) of a node."""

    node: str
    session: int
    number: int


Steps = tuple[str, str, int]
"""A state table's name, history lines for its entities, and the largest mark in those lines."""


class TurnRequest(NamedTuple):
    """A node `passes` its turn on or `wants` one, and names newly contended `tables`."""

    passes: bool
    wants: bool
    tables: tuple[str, ...]


class _ProposalExtras(Struct, frozen=True, array_like=True, kw_only=True):
    """Keyword-only fields, which are encoded last in every proposal type."""

    steps: tuple[Steps, ...] = ()
    turn: TurnRequest | None = None


class Proposal(_ProposalExtras, frozen=True, array_like=True, tag="TX"):
    """A transaction, applied only if nothing it read has changed after revision `at`.

    Its read set consists of the individual `keys`, the key sets of the tables in `shapes`, and the
    full contents of `tables`. `oldest` is the lowest proposal number that this session may still
    send.
    """

    id: TransactionId
    oldest: int
    at: int
    keys: tuple[tuple[str, Key], ...]
    shapes: tuple[str, ...]
    tables: tuple[str, ...]
    writes: tuple[tuple[str, Key, Row | None], ...]
    due: Tick | None = None
    events: tuple[Emitted, ...] = ()


class RangeProposal(Proposal, frozen=True, array_like=True, tag="TXS"):
    """A transaction that has range reads, or writes so much that the conflict window may have to
    shrink.

    Only this type shrinks the window, so Soma 0.9.0 and a replay of a stored log decide alike.
    """

    spans: tuple[RangeRead, ...] = ()


class IdRange(Struct, frozen=True, array_like=True, tag="IDS"):
    """A command that reserves the next `count` ids of a counter for the proposing node."""

    id: TransactionId
    oldest: int
    counter: str
    count: int


Command = Proposal | RangeProposal | IdRange

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(tuple[Command, ...])


def pack(commands: tuple[Command, ...]) -> bytes:
    """Encode commands as the data of an entry. They are applied in order."""
    return _encoder.encode(commands)


def size_without_history(command: Command) -> int:
    """Return the size that a command would have without deletions, if no slot were `versioned`."""
    if isinstance(command, Proposal):
        writes = tuple(
            (name, key, row) for name, key, row in command.writes if row and not is_history(name)
        )
        command = msgspec.structs.replace(command, writes=writes)
    return len(pack((command,)))


def unpack(data: bytes) -> tuple[Command, ...]:
    """Decode the commands in an entry's data. Raises msgspec.DecodeError for invalid data."""
    return _decoder.decode(data)
