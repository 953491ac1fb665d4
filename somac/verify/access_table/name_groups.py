"""Writes the names of one cell's handlers as a group, and reads them back.

`Orgs.accept`, `Orgs.invite` and `Mail.send` are written as `Mail.send, Orgs.{accept, invite}`.
"""

import re
from collections.abc import Iterable, Iterator
from textwrap import wrap

_QUALIFIED = re.compile(r"(\w+)\.(\w+)")
_GROUP = re.compile(r"(\w+)\.\{(\w+(?:, \w+)+)\}")
_LISTED = re.compile(rf"{_GROUP.pattern}|[^ ,]+")


def grouped(names: Iterable[str], width: int) -> Iterator[str]:
    """Yield groups of about `width` characters at most. The name of a timer stays by itself."""
    by_cell: dict[str, list[str]] = {}
    for name in sorted(names):
        if parts := _QUALIFIED.fullmatch(name):
            by_cell.setdefault(parts[1], []).append(parts[2])
        else:
            yield name
    for cell, handlers in by_cell.items():
        room = max(width - len(f"{cell}.{{}}"), 1)
        for listed in wrap(", ".join(handlers), room, break_long_words=False):
            members = listed.removesuffix(",")
            yield f"{cell}.{{{members}}}" if ", " in members else f"{cell}.{members}"


def members_of(group: str) -> list[str]:
    """Return the names in a group, or else the one name that it is."""
    parts = _GROUP.fullmatch(group)
    return [f"{parts[1]}.{name}" for name in parts[2].split(", ")] if parts else [group]


def names_in(groups: str) -> list[str]:
    """Return the names in some groups that commas separate."""
    return [*members_of(group[0]) for group in _LISTED.finditer(groups)]
