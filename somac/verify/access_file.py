"""Reads an access file of format 1, whose entries are labels.

[policies]
"notes: read" = ["admin", "member"]
"notes: insert, update, delete" = ["admin", "member (own author)"]

[routes]
"Orgs.create_org -> orgs: insert" = ["founder"]
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from .access_table import AccessTable, Entry, Grant

_KEY = re.compile(r"(?:(?P<route>.+) -> )?(?P<slot>\S+): (?P<operations>.+)")
_GRANT = re.compile(r"(?P<who>[^()]+?)(?: \((?P<conditions>[^()]+)\))?")


def labelled_table(document: Mapping[str, object]) -> AccessTable:
    """Return the table in a parsed file. Raises ValueError if it is invalid."""
    sections = (document.get(name, {}) for name in ("policies", "routes"))
    return AccessTable(entry for section in sections for entry in _entries(section))


def _entries(section: object) -> Iterator[Entry]:
    if not isinstance(section, dict):
        raise ValueError("`policies` and `routes` must be tables")
    for key, grants in section.items():
        subject = _KEY.fullmatch(key)
        if subject is None or not isinstance(grants, list):
            raise ValueError(f'the line of "{key}" is not of the form "slot: operations" = […]')
        for operation in subject["operations"].split(", "):
            for text in grants:
                yield Entry(subject["route"] or "", subject["slot"], operation, _grant(key, text))


def _grant(key: str, text: object) -> Grant:
    if not (isinstance(text, str) and (grant := _GRANT.fullmatch(text))):
        raise ValueError(f'the line of "{key}" has the unknown entry {text!r}')
    conditions = grant["conditions"].split("; ") if grant["conditions"] else []
    return Grant(grant["who"], tuple(conditions))
