"""What the entries of the log contain: the writes of transactions, and what these have read
(decision 013)."""

from __future__ import annotations

from typing import NamedTuple

import msgspec
from msgspec import Struct

from ...base.timer_ticks import Tick
from ...storage.range_reads import RangeRead

Key = str | int
Row = tuple[str, str, int, int]
"""Stored value, type, time of the write and time at which it expires, as in
`storage/value_codec.py`."""

APPENDED = -1
"""The key of a log record that gets its number when it is applied."""


Emitted = tuple[str, str, bool]
"""An emitted event: its name, its arguments (a JSON list), and whether it was only published."""


class TransactionId(NamedTuple):
    """Proposal `number` of one run (`session`) of a node."""

    node: str
    session: int
    number: int


Steps = tuple[str, str, int]
"""A table of states, lines for the histories of its entities, and the largest mark in them."""


class _ProposalExtras(Struct, frozen=True, array_like=True, kw_only=True):
    """What is given by name only stands last in all kinds of proposals, where older versions pass
    over it."""

    steps: tuple[Steps, ...] = ()


class Proposal(_ProposalExtras, frozen=True, array_like=True, tag="TX"):
    """A transaction. It is applied only if nothing that it has read has changed after revision
    `at`.

    It has read the single keys `keys`, the set of keys of the tables `shapes`, and all of the
    tables `tables`. `oldest`: no proposal of this session with a smaller number will come any more.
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
    """A transaction that has also read parts of tables, or writes so much that the window of
    changes may have to be shortened. It has a tag of its own: a version that knows neither must
    stop at it, and not apply what the others refuse."""

    spans: tuple[RangeRead, ...] = ()


class IdRange(Struct, frozen=True, array_like=True, tag="IDS"):
    """Takes the next `count` ids of a counter for the node that asks."""

    id: TransactionId
    oldest: int
    counter: str
    count: int


Command = Proposal | RangeProposal | IdRange

_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(tuple[Command, ...])


def pack(commands: tuple[Command, ...]) -> bytes:
    """Commands as the data of an entry. They are applied one after the other."""
    return _encoder.encode(commands)


def unpack(data: bytes) -> tuple[Command, ...]:
    """The commands in the data of an entry. Raises msgspec.DecodeError for anything else."""
    return _decoder.decode(data)
