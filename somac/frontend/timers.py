"""The nodes of what runs by the clock, as part of `nodes`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .ast_base import Node

if TYPE_CHECKING:
    from .nodes import Block

LAST_DAY = -1


class Calendar(Node):
    """Times of the day on all days, on `weekdays`, or on a `day` of each month."""

    times: tuple[str, ...]
    weekdays: tuple[str, ...] = ()
    day: int = 0
    zone: str = "UTC"


class Every(Node):
    """With a `calendar` the interval counts nothing and is 0."""

    milliseconds: int
    body: Block
    calendar: Calendar | None = None


class After(Node):
    """With a `state` for each entity that has been in it for so long."""

    milliseconds: int
    body: Block
    state: str | None = None
