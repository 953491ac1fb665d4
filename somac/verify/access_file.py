"""The access file: the access table that a project has reviewed and committed.

    [policies]
    "notes: read" = ["admin", "member"]
    "notes: insert, update, delete" = ["admin", "member (own author)"]

    [routes]
    "Orgs.create_org -> orgs: insert" = ["founder"]

It has no line numbers and no totals, so only a change of access changes it.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

from somart.core.base.text_decoding import decode_text

from ..input_files import access_path
from .access_table import AccessTable, Entry, Grant, Line

FORMAT = 1
WRITE_COMMAND = "soma access --write"

_HEADER = f"""\
# Who can do what. `soma verify` fails if the program allows more.
# Written by `{WRITE_COMMAND}`. Review each change, and commit it.
format = {FORMAT}"""
_POLICIES = "# What the policies allow, through any route.\n[policies]"
_ROUTES = "# What routes do for callers whom the policies do not admit.\n[routes]"
_KEY = re.compile(r"(?:(?P<route>.+) -> )?(?P<slot>\S+): (?P<operations>.+)")
_GRANT = re.compile(r"(?P<who>[^()]+?)(?: \((?P<conditions>[^()]+)\))?")


class InvalidAccessFile(Exception):
    """The file cannot be read, as after a merge conflict."""


class NewerAccessFile(InvalidAccessFile):
    """A later version of Soma has written the file, so this one must not replace it."""


def file_text(table: AccessTable) -> str:
    return f"{_HEADER}\n\n{table_text(table)}\n"


def table_text(table: AccessTable) -> str:
    lines = table.lines()
    policies = [line_text(line) for line in lines if not line.route]
    routes = [line_text(line) for line in lines if line.route]
    return "\n".join([_POLICIES, *policies, "", _ROUTES, *routes])


def line_text(line: Line) -> str:
    route = f"{line.route} -> " if line.route else ""
    key = f"{route}{line.slot}: {', '.join(line.operations)}"
    grants = [str(grant) for grant in line.grants]
    return f"{json.dumps(key, ensure_ascii=False)} = {json.dumps(grants, ensure_ascii=False)}"


def read_access_file(program: str | Path) -> AccessTable | None:
    """Return a program's recorded table, or None if it has no file. Raises InvalidAccessFile."""
    path = access_path(program)
    try:
        document = tomllib.loads(decode_text(path.read_bytes()))
        version = document.get("format")
        if isinstance(version, int) and version > FORMAT:
            raise NewerAccessFile(f"{path} has format {version}; upgrade Soma")
        if version != FORMAT:
            raise ValueError(f"it lacks the line `format = {FORMAT}`")
        sections = (document.get(name, {}) for name in ("policies", "routes"))
        return AccessTable(entry for section in sections for entry in _entries(section))
    except FileNotFoundError:
        return None
    except OSError as error:
        raise InvalidAccessFile(f"cannot read {path}: {error.strerror}") from error
    except ValueError as error:
        fix = f"run `{WRITE_COMMAND}` and review the result"
        raise InvalidAccessFile(f"{path} is invalid: {error}; {fix}") from error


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
