"""The access file: the table that a project has reviewed and committed.

It has no line numbers and no totals. Its fingerprints come last, so that reviewers can skip them.
"""

import json
import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from somart.core.base.text_decoding import decode_text

from ...input_files import access_path
from .slots import OPERATIONS
from .table import FINGERPRINT_LENGTH, FORMAT, PART, Entry, Input, Table

WRITE_COMMAND = "soma access --write"

_HEADER = f"""\
# Who can do what. `soma verify` and `soma access --check` fail if the program may allow more.
# Written by `{WRITE_COMMAND}`. Review each change, and commit it.
format = {FORMAT}"""
_TITLES = {
    "slots": "The policies of each slot, which must all hold. `tenant(…)` admits only members.",
    "helpers": "The helpers and constants of the policies.",
    "inputs": "What policies and guards read: how long rows last, and fields with their defaults.",
    "routes": "What routes add: guards, bypasses, writes to inputs, and copies for other readers.",
    "shared": "The same for the helpers that routes `call`.",
}
_FINGERPRINTS = "# The code behind the lines above. If only these change, review that code."
_SECTIONS = ("slots", "routes")
_INDENT = "    "
_LIFETIME = "rows: "
_WORD = re.compile(rf"(\S+=)?(?:[0-9a-f]{{{FINGERPRINT_LENGTH}}}[+,]?)*")


class InvalidAccessFile(Exception):
    """The file cannot be read, as after a merge conflict."""


class NewerAccessFile(InvalidAccessFile):
    """A later version of Soma has written the file, so this one must not replace it."""


def recorded_routes(table: Table) -> dict[str, Entry]:
    return {name: x for name, x in table.routes.items() if x.is_recorded}


def table_text(table: Table) -> str:
    """Return the part of the file that is for reviewers."""
    sections = {
        "slots": [_pair(name, entry.text) for name, entry in table.slots.items()],
        "helpers": [_pair(name, text) for name, text in table.helpers.items()],
        "inputs": input_lines(table),
        "routes": [_pair(name, entry.text) for name, entry in recorded_routes(table).items()],
        "shared": [_pair(name, text) for name, text in table.shared.items()],
    }
    return "\n\n".join(
        "\n".join([f"# {_TITLES[name]}", f"[{name}]", *lines])
        for name, lines in sections.items()
        if lines
    )


def input_lines(table: Table) -> list[str]:
    """Return a line such as `notes = ["rows: durable", "draft = true", "owner"]` for each slot."""
    slots: dict[str, list[str]] = {}
    for name, found in table.inputs.items():
        slot, _, path = name.partition(PART)
        item = " = ".join(filter(None, (path, found.text))) if path else _LIFETIME + found.text
        slots.setdefault(slot, []).append(item)
    return [f"{_key(slot)} = {_json(items)}" for slot, items in slots.items()]


def file_text(table: Table) -> str:
    lines = [_FINGERPRINTS]
    for section, entries in zip(_SECTIONS, (table.slots, recorded_routes(table)), strict=True):
        lines.append(f"[fingerprints.{section}]")
        for name, entry in entries.items():  # on one line, which is never merged with another
            named = [f"{key}={x}" for key, words in sorted(entry.named.items()) for x in words]
            groups = ([entry.identity], entry.required, entry.allowed, named)
            lines.append(f"{_key(name)} = {_json(' / '.join(map(' '.join, groups)).strip())}")
    return "\n\n".join([_HEADER, table_text(table), "\n".join(lines)]) + "\n"


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False).replace("\x7f", r"\u007f")


def _key(name: str) -> str:
    return name if re.fullmatch(r"\w+", name, re.ASCII) else _json(name)


def _pair(name: str, text: str) -> str:
    """Return a line of TOML, in which source text needs no escapes if possible."""
    indented = text.replace("\n", "\n" + _INDENT)
    if "'''" in text or re.search(r"[\0-\x08\x0b-\x1f\x7f]", text):
        return f"{_key(name)} = {_json(indented)}"
    if "\n" in text or "'" in text:
        return f"{_key(name)} = '''{indented}'''"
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
        if version not in (2, FORMAT):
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
    version = document["format"]
    texts = _policies_of_format_2(document) if version == 2 else _texts(document, "slots")
    slots = {name: Entry(text) for name, text in texts.items()}
    routes = {name: Entry(text) for name, text in _texts(document, "routes").items()}
    for section, entries in zip(_SECTIONS, (slots, routes), strict=True):
        fingerprints = _strings(_section(document, "fingerprints"), section)
        # Without this, a merge that loses a route's fingerprints would lose its guards too.
        for name in sorted(entries.keys() ^ fingerprints.keys()):
            raise ValueError(f"`{name}` needs both an entry in `{section}` and fingerprints")
        for name, words in fingerprints.items():
            _fill(entries[name], name, f"{words} /" if version == 2 else words, entries is slots)
    helpers, shared = _texts(document, "helpers"), _texts(document, "shared")
    inputs = _inputs(_section(document, "inputs"))
    for name in {*entry.named for entry in routes.values()} - inputs.keys():
        raise ValueError(f"`inputs` lacks `{name.replace(PART, '.')}`")
    return Table(slots, helpers, inputs, routes, shared, version)


def _policies_of_format_2(document: Mapping[str, Any]) -> dict[str, str]:
    """Return the text of each slot, whose table had the annotation of its tenant as a key."""
    texts = {}
    for name in _section(document, "slots"):
        parts = _strings(document["slots"], name)
        texts[name] = f"// {parts.get('tenant', '')}\n{parts.get('policies', '')}"
    return texts


def _inputs(section: Mapping[str, Any]) -> dict[str, Input]:
    inputs = {}
    for slot, items in section.items():
        if not (isinstance(items, list) and all(isinstance(item, str) for item in items)):
            raise ValueError("`inputs` must have only lists of strings")
        for item in items:
            if item.startswith(_LIFETIME):
                inputs[slot] = Input(item.removeprefix(_LIFETIME))
            else:
                path, _, default = item.partition(" = ")
                inputs[f"{slot}{PART}{path}"] = Input(default)
    return inputs


def _fill(entry: Entry, name: str, words: str, is_slot: bool) -> None:
    groups = [group.split() for group in words.split("/")]
    is_complete = len(groups) == 4 and not (is_slot and len(groups[1]) != len(OPERATIONS))
    if not (is_complete and all(_WORD.fullmatch(word) for group in groups for word in group)):
        raise ValueError(f"the fingerprints of `{name}` are damaged")
    entry.identity = "".join(groups[0])
    entry.required, entry.allowed = groups[1:3]
    for word in groups[3]:
        key, _, digests = word.rpartition("=")
        entry.named.setdefault(key, []).append(digests)


def _section(document: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    if not isinstance(section := document.get(name, {}), dict):
        raise ValueError(f"`{name}` must be a table")
    return section


def _texts(document: Mapping[str, Any], name: str) -> dict[str, str]:
    """Return the strings of a section, without the indentation of their further lines."""
    indent = _INDENT if document["format"] == FORMAT else ""
    return {key: x.replace("\n" + indent, "\n") for key, x in _strings(document, name).items()}


def _strings(document: Mapping[str, Any], name: str) -> dict[str, str]:
    section = _section(document, name)
    if not all(isinstance(text, str) for text in section.values()):
        raise ValueError(f"`{name}` must have only strings")
    return {key: text.removesuffix("\n") for key, text in section.items()}
