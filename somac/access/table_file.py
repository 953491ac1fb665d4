"""The access file: the table that a project has reviewed and committed.

It has no line numbers and no totals. Its fingerprints come last, so that reviewers can skip them.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from textwrap import wrap
from typing import Any

from somart.core.base.text_decoding import decode_text

from ..input_files import access_path
from .slots import OPERATIONS
from .table import FINGERPRINT_LENGTH, Entry, Table

FORMAT = 2
WRITE_COMMAND = "soma access --write"

_HEADER = f"""\
# Who can do what. `soma verify` and `soma access --check` fail if the program may allow more.
# Written by `{WRITE_COMMAND}`. Review each change, and commit it.
format = {FORMAT}"""
_SLOTS = "# The policies of each slot. All that apply to an operation must hold."
_HELPERS = "# The helpers and constants of the policies.\n[helpers]"
_ROUTES = """\
# What routes add to the policies: their own guards, what they do under a bypass, and which
# protected fields they copy to where others may read them.
[routes]"""
_FINGERPRINTS = "# The code behind the lines above. If only these change, review that code."
_SECTIONS = ("slots", "routes")
_GROUPS = re.compile(rf"(?:[0-9a-f]{{{FINGERPRINT_LENGTH}}}|[/\s])*")


class InvalidAccessFile(Exception):
    """The file cannot be read, as after a merge conflict."""


class NewerAccessFile(InvalidAccessFile):
    """A later version of Soma has written the file, so this one must not replace it."""


def recorded_routes(table: Table) -> dict[str, Entry]:
    return {name: x for name, x in table.routes.items() if x.is_recorded}


def table_text(table: Table) -> str:
    """Return the part of the file that is for reviewers."""
    slots = []
    for name, entry in table.slots.items():
        tenant = [_pair("tenant", entry.tenant)] if entry.tenant else []
        slots.append("\n".join([f"[slots.{_key(name)}]", *tenant, _pair("policies", entry.text)]))
    helpers = [_pair(name, text) for name, text in table.helpers.items()]
    routes = [_pair(name, entry.text) for name, entry in recorded_routes(table).items()]
    parts = [_SLOTS + "\n" + "\n\n".join(slots), "\n".join([_HELPERS, *helpers])]
    return "\n\n".join([*parts, _ROUTES + "\n" + "\n\n".join(routes)]).strip()


def file_text(table: Table) -> str:
    lines = [_FINGERPRINTS]
    for section, entries in zip(_SECTIONS, (table.slots, recorded_routes(table)), strict=True):
        lines.append(f"[fingerprints.{section}]")
        for name, entry in entries.items():
            words = " ".join([entry.identity, "/", *entry.required, "/", *entry.allowed]).strip()
            lines.append(_pair(name, "\n".join(wrap(words, 96))))
    return "\n\n".join([_HEADER, table_text(table), "\n".join(lines)]) + "\n"


def _key(name: str) -> str:
    return name if re.fullmatch(r"\w+", name, re.ASCII) else json.dumps(name, ensure_ascii=False)


def _pair(name: str, text: str) -> str:
    """Return a line of TOML, in which source text needs no escapes if possible."""
    if "'''" in text or re.search(r"[\0-\x08\x0b-\x1f\x7f]", text):
        return f"{_key(name)} = {json.dumps(text, ensure_ascii=False)}".replace("\x7f", r"\u007f")
    if "\n" in text or "'" in text or len(name + text) > 94:
        return f"{_key(name)} = '''\n{text}\n'''"
    return f"{_key(name)} = '{text}'"


def read_access_file(program: str | Path) -> Table | None:
    """Return a program's recorded table, or None if it has no file. Raises InvalidAccessFile."""
    path = access_path(program)
    try:
        text = decode_text(path.read_bytes())
        if re.search(r"(?m)^(<{7}|>{7}) ", text):  # Inside a string, they would be valid TOML.
            raise ValueError("it has the markers of a merge conflict")
        document = tomllib.loads(text)
        version = document.get("format")
        if isinstance(version, int) and version > FORMAT:
            raise NewerAccessFile(f"{path} has format {version}; upgrade Soma")
        if version == 1:
            raise InvalidAccessFile(
                f"{path} has format 1, which is no longer checked; run `{WRITE_COMMAND}` and review"
                " the result"
            )
        if version != FORMAT:
            raise ValueError(f"it lacks the line `format = {FORMAT}`")
        return _table(document)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise InvalidAccessFile(f"cannot read {path}: {error.strerror}") from error
    except ValueError as error:
        fix = f"run `{WRITE_COMMAND}` and review the result"
        raise InvalidAccessFile(f"{path} is invalid: {error}; {fix}") from error


def _table(document: Mapping[str, Any]) -> Table:
    slots = {}
    for name in _section(document, "slots"):
        parts = _strings(document["slots"], name)
        slots[name] = Entry(parts.get("policies", ""), tenant=parts.get("tenant", ""))
    routes = {name: Entry(text) for name, text in _strings(document, "routes").items()}
    for section, entries in zip(_SECTIONS, (slots, routes), strict=True):
        fingerprints = _strings(_section(document, "fingerprints"), section)
        # Without this, a merge that loses a route's fingerprints would lose its guards too.
        for name in sorted(entries.keys() ^ fingerprints.keys()):
            raise ValueError(f"`{name}` needs both an entry in `{section}` and fingerprints")
        for name, words in fingerprints.items():
            _fill(entries[name], name, words, is_slot=entries is slots)
    return Table(slots, _strings(document, "helpers"), routes)


def _fill(entry: Entry, name: str, words: str, is_slot: bool) -> None:
    groups = [group.split() for group in words.split("/")]
    is_complete = len(groups) == 3 and not (is_slot and len(groups[1]) != len(OPERATIONS))
    if not (is_complete and _GROUPS.fullmatch(words)):
        raise ValueError(f"the fingerprints of `{name}` are damaged")
    entry.identity = "".join(groups[0])
    entry.required, entry.allowed = groups[1:]


def _section(document: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    if not isinstance(section := document.get(name, {}), dict):
        raise ValueError(f"`{name}` must be a table")
    return section


def _strings(document: Mapping[str, Any], name: str) -> dict[str, str]:
    section = _section(document, name)
    if not all(isinstance(text, str) for text in section.values()):
        raise ValueError(f"`{name}` must have only strings")
    return {key: text.removesuffix("\n") for key, text in section.items()}
