"""The I/O actions that the sans-I/O cluster components request from their driver."""

from typing import NamedTuple

from .messages import Message


class Send(NamedTuple):
    """Send a message to a peer. If there is no link, it is dropped, as any message may be."""

    to: str
    message: Message


class Dial(NamedTuple):
    """Keep trying to connect to this bus address until `Undial`. The driver handles backoff."""

    address: str


class Undial(NamedTuple):
    """Stop dialling this address."""

    address: str


class DropLink(NamedTuple):
    """Close the link to a peer."""

    peer: str
    reason: str


class LogLine(NamedTuple):
    """Write a line to the node's log."""

    text: str


Output = Send | Dial | Undial | DropLink | LogLine
