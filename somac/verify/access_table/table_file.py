"""The access file: the table that a project has reviewed and committed.

It has no line numbers and no totals. Its fingerprints come last, so that reviewers can skip them.
The routes of one cell share an entry if they have the same lines, and likewise their fingerprints.
"""

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from somart.core.base.text_decoding import decode_text

from ...input_files import access_path
from .name_groups import grouped, members_of
from .slots import OPERATIONS
from .table import DURABLE, FINGERPRINT_LENGTH, FORMAT, PART, REMARK, Entry, Input, Table

WRITE_COMMAND = "soma access --write"

_HEADER = f"""\
# Who can do what. `soma verify` and `soma access --check` fail if the program may allow more.
# Written by `{WRITE_COMMAND}`. Review each change, and commit it.
format = {FORMAT}"""
_TITLES = {
    "slots": "The policies of each slot, which must all hold. `tenant(…)` admits only members.",
    "helpers": "The helpers and constants of the policies.",
    "inputs": "The lifetimes of rows and the defaults of fields that policies and guards read.",
    "routes": "What routes add to the policies. They are for a user, unless they say otherwise.",
    "shared": "The same for the helpers that routes `call`.",
}
_FINGERPRINTS = "# The code behind the lines above. If only these change, review that code."
_DAMAGED = "the fingerprints of `{}` are damaged"
_LONGEST_GROUP = 80
"""The length of the names that share an entry."""
_LONGEST_LIST = 110
"""The length up to which an entry's lines stand side by side, as a list."""
_INDENT = "    "
_LIFETIME = "rows: "
_ROWS = "*"
"""Among the fields that are inputs, it stands for which rows the slot has."""
_WORD = re.compile(rf"(\S+=)?(?:[0-9a-f]{{{FINGERPRINT_LENGTH}}}[+,]?)*")


class InvalidAccessFile(Exception):
    """The file cannot be read, as after a merge conflict."""


class NewerAccessFile(InvalidAccessFile):
    """A later version of Soma has written the file, so this one must not replace it."""


def recorded_routes(table: Table) -> dict[str, Entry]:
    return {name: x for name, x in table.routes.items() if x.is_recorded}


def table_text(table: Table) -> str:
    """Return the part of the file that is for reviewers."""
    routes = {name: entry.text for name, entry in recorded_routes(table).items() if entry.text}
    inputs = {name: x for name, x in table.inputs.items() if not _is_plain(table, name)}
    sections = {
        "slots": [_pair(name, entry.text) for name, entry in table.slots.items()],
        "helpers": [_pair(name, text) for name, text in table.helpers.items()],
        "inputs": input_lines(inputs),
        "routes": [_pair(group, text) for group, text in _alike(routes)],
        "shared": [_pair(group, text) for group, text in _alike(table.shared)],
    }
    return "\n\n".join(
        "\n".join([f"# {_TITLES[name]}", f"[{name}]", *lines])
        for name, lines in sections.items()
        if lines
    )


def _alike(texts: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return each group of names that have the same text, with that text."""
    names: dict[str, list[str]] = {}
    for name, text in texts.items():
        names.setdefault(text, []).append(name)
    pairs = [(group, text) for text in names for group in grouped(names[text], _LONGEST_GROUP)]
    return sorted(pairs, key=lambda pair: members_of(pair[0]))


def _is_plain(table: Table, name: str) -> bool:
    """Return whether an input has no default or lifetime, so that a reviewer need not see it."""
    slot, _, path = name.partition(PART)
    return slot in table.slots and table.inputs[name].text == ("" if path else DURABLE)


def input_lines(inputs: Mapping[str, Input]) -> list[str]:
    """Return a line such as `notes = ["rows: durable", "draft = true", "owner"]` for each slot."""
    slots: dict[str, list[str]] = {}
    for name, found in inputs.items():
        slot, _, path = name.partition(PART)
        item = " = ".join(filter(None, (path, found.text))) if path else _LIFETIME + found.text
        slots.setdefault(slot, []).append(item)
    return [f"{_key(slot)} = {_json(items)}" for slot, items in slots.items()]


def file_text(table: Table) -> str:
    """Return the file. Fingerprints stay on one line, which a merge never mixes with another."""
    lines = [_FINGERPRINTS, "[fingerprints.slots]"]
    plain = [name.partition(PART) for name in table.inputs if _is_plain(table, name)]
    for name, entry in table.slots.items():
        inputs = " ".join(path or _ROWS for slot, _, path in plain if slot == name)
        lines.append(f"{_key(name)} = {_json(f'{inputs} / {_fingerprints(entry)}'.strip())}")
    lines.append("[fingerprints.routes]")
    routes = recorded_routes(table)
    for group, words in _alike({name: _fingerprints(entry) for name, entry in routes.items()}):
        identities = " ".join(routes[name].identity for name in members_of(group))
        lines.append(f"{_key(group)} = {_json(f'{identities} / {words}'.strip())}")
    return "\n\n".join([_HEADER, table_text(table), "\n".join(lines)]) + "\n"


def _fingerprints(entry: Entry) -> str:
    """Return `required / allowed / named`, in which names with equal fingerprints are joined."""
    names: dict[tuple[str, ...], list[str]] = {}
    for name, words in sorted(entry.named.items()):
        names.setdefault(tuple(words), []).append(name)
    named = [f"{','.join(keys)}={word}" for words, keys in names.items() for word in words]
    return " / ".join(map(" ".join, (entry.required, entry.allowed, named)))


def _json(value: object) -> str:
    return json.dumps(value, ensure_ascii=False).replace("\x7f", r"\u007f")


def _key(name: str) -> str:
    return name if re.fullmatch(r"\w+", name, re.ASCII) else _json(name)


def _pair(name: str, text: str) -> str:
    """Return a line of TOML, in which source text needs no escapes if possible."""
    indented = text.replace("\n", "\n" + _INDENT)
    if "'''" in text or re.search(r"[\0-\x08\x0b-\x1f\x7f]", text):
        return f"{_key(name)} = {_json(indented)}"
    if "\n" in text and "'" not in text:
        listed = ", ".join(f"'{line}'" for line in text.split("\n"))
        if len(line := f"{_key(name)} = [{listed}]") <= _LONGEST_LIST:
            return line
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
        if version not in (2, 3, FORMAT):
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
    slots, inputs = _slots(document)
    inputs |= _inputs(_section(document, "inputs"))
    routes = _routes(document)
    for name in {*entry.named for entry in routes.values()} - inputs.keys():
        raise ValueError(f"`inputs` lacks `{name.replace(PART, '.')}`")
    helpers, shared = _texts(document, "helpers"), dict(_ungrouped(_texts(document, "shared")))
    return Table(slots, helpers, inputs, routes, shared, document["format"])


def _slots(document: Mapping[str, Any]) -> tuple[dict[str, Entry], dict[str, Input]]:
    """Return the slots, and the inputs that stand before their fingerprints."""
    is_format_2 = document["format"] == 2
    texts = _policies_of_format_2(document) if is_format_2 else _texts(document, "slots")
    lines = _fingerprint_lines(document, "slots")
    _check_paired("slots", texts, lines)
    slots, inputs = {}, {}
    for name, line in lines.items():
        paths, _, words = line.partition("/")
        slots[name] = _entry(name, texts[name], words)
        if len(slots[name].required) != len(OPERATIONS):
            raise ValueError(_DAMAGED.format(name))
        for path in paths.split():
            if path == _ROWS:
                inputs[name] = Input(DURABLE)
            else:
                inputs[f"{name}{PART}{path}"] = Input("")
    return slots, inputs


def _routes(document: Mapping[str, Any]) -> dict[str, Entry]:
    lines = _fingerprint_lines(document, "routes")
    texts, recorded = dict(_ungrouped(_texts(document, "routes"))), dict(_ungrouped(lines))
    if document["format"] == FORMAT:  # A route without lines has only its fingerprints.
        texts = dict.fromkeys(recorded, "") | texts
    else:  # Each route began with its heading, which had no mark.
        texts = {name: REMARK + text for name, text in texts.items()}
    _check_paired("routes", texts, recorded)
    routes = {}
    for group, line in lines.items():
        first, _, words = line.partition("/")
        names, identities = members_of(group), first.split() or [""]  # `authentication` has none.
        if len(identities) != len(names) or not all(map(_WORD.fullmatch, identities)):
            raise ValueError(_DAMAGED.format(group))
        for name, identity in zip(names, identities, strict=True):
            routes[name] = _entry(name, texts[name], words)
            routes[name].identity = identity
    return routes


def _fingerprint_lines(document: Mapping[str, Any], section: str) -> dict[str, str]:
    lines = _strings(_section(document, "fingerprints"), section)
    return {name: f"{x} /" for name, x in lines.items()} if document["format"] == 2 else lines


def _check_paired(section: str, texts: Mapping[str, str], lines: Mapping[str, str]) -> None:
    # Without this, a merge that loses a route's fingerprints would lose its guards too.
    for name in sorted(texts.keys() ^ lines.keys()):
        raise ValueError(f"`{name}` needs both an entry in `{section}` and fingerprints")


def _ungrouped(texts: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each name of each group with its text."""
    seen = set[str]()
    for group, text in texts.items():
        for name in members_of(group):
            if name in seen:  # After a merge, the second one may lack a guard of the first.
                raise ValueError(f"`{name}` is recorded twice")
            seen.add(name)
            yield name, text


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


def _entry(name: str, text: str, words: str) -> Entry:
    """Return the entry whose fingerprints are `required / allowed / named`."""
    groups = [group.split() for group in words.split("/")]
    if len(groups) != 3 or not all(_WORD.fullmatch(word) for group in groups for word in group):
        raise ValueError(_DAMAGED.format(name))
    required, allowed, named = groups
    entry = Entry(text, required=required, allowed=allowed)
    for word in named:
        keys, _, digests = word.rpartition("=")
        for key in keys.split(","):
            entry.named.setdefault(key, []).append(digests)
    return entry


def _section(document: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    if not isinstance(section := document.get(name, {}), dict):
        raise ValueError(f"`{name}` must be a table")
    return section


def _texts(document: Mapping[str, Any], name: str) -> dict[str, str]:
    """Return the entries of a section: lists of lines, or strings with indented further lines."""
    indent = _INDENT if document["format"] > 2 else ""
    texts = {}
    for key, text in _section(document, name).items():
        if isinstance(text, str):
            texts[key] = text.removesuffix("\n").replace("\n" + indent, "\n")
        elif isinstance(text, list) and all(isinstance(line, str) for line in text):
            texts[key] = "\n".join(text)
        else:
            raise ValueError(f"`{name}` must have only strings")
    return texts


def _strings(document: Mapping[str, Any], name: str) -> dict[str, str]:
    section = _section(document, name)
    if not all(isinstance(text, str) for text in section.values()):
        raise ValueError(f"`{name}` must have only strings")
    return {key: text.removesuffix("\n") for key, text in section.items()}
