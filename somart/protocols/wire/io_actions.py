"""What the sans-I/O parts of the cluster ask of the shell that drives them."""

from __future__ import annotations

from typing import NamedTuple

from .messages import Message


class Send(NamedTuple):
    """Send a message over the link with a peer. Without a link it is lost, as any message may
    be."""

    to: str
    message: Message


class Dial(NamedTuple):
    """Keep trying to get a link with this bus address, until `Undial`. The pauses are up to the
    shell."""

    address: str


class Undial(NamedTuple):
    """Stop dialling this address."""

    address: str


class DropLink(NamedTuple):
    """Close the link with a peer."""

    peer: str
    reason: str


class LogLine(NamedTuple):
    """Write a line to the log of the node."""

    text: str


Output = Send | Dial | Undial | DropLink | LogLine
