"""The schema file: what a program stores, as `soma migrate --write` has last seen it.

    cell type Order { cents: Int }            [cells.Shop.slots.orders]
    cell Shop { memory {                      type = "Map<Int, Order>"
        orders: Map<Int, Order> [persistent]
    } }                                       [cells.Shop.slots.orders.types.Order.fields]
                                              cents = "Int"

Each field has a line, in the order of the source, and no line sums up others. Git therefore merges
the file much as it merges the source.
"""

import json
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from somart.core.errors import SomaError

from .missing_migrations import History
from .schema_entries import CellEntry, schema_from

FORMAT = 1
_HEADER = (
    "# Written by `soma migrate --write`. Commit it, and run that command after a merge conflict."
)
_DEPTH_OF_TYPES = 7
"""The length of a path such as `cells.Shop.slots.orders.types.Order.fields`."""
_DIGESTS = "digests"
DRAFT = "draft"
"""Stands for the digest of a migration that had a `todo` when it was recorded."""

Digests = dict[str, dict[str, str]]
"""The digest of each migration, by the stored path of its cell and by its number."""


class NewerFormat(SomaError):
    """A later version of Soma has written the file, so this one must not replace it."""


class SchemaFile(msgspec.Struct, frozen=True):
    """The content of a file. `removed` has the kind of each acknowledged removal, by its name."""

    cells: dict[str, CellEntry] = {}
    removed: dict[str, str] = {}
    digests: Digests = {}
    """In the file, they follow each cell's `migrations`, and so merge as that line does."""

    def lacking_migration(self, history: History) -> str:
        """Return the title of a recorded migration that a program lacks, or "".

        One that was emptied, or deleted below the last one, has run everywhere and is not needed.
        """
        for path, cell in self.cells.items():
            if cell.migrations > history.numbers.get(path, 0):
                return f"migration {cell.migrations} of {path}"
            for name, number in cell.migrated(path):
                # Another branch's migration has the same number, but changes other tables.
                if (subjects := history.subjects.get((path, number))) and name not in subjects:
                    return f"migration {number} of {path}"
        return ""

    def with_entries_of(self, other: SchemaFile) -> SchemaFile:
        """Return this side of a merge, with the cells, slots and jobs that only the other has."""
        cells = other.cells | self.cells
        for path in self.cells.keys() & other.cells.keys():
            ours, theirs = self.cells[path], other.cells[path]
            slots, jobs = theirs.slots | ours.slots, theirs.jobs | ours.jobs
            cells[path] = msgspec.structs.replace(ours, slots=slots, jobs=jobs)
        return SchemaFile(cells, other.removed | self.removed)

    def text(self) -> str:
        """Return the file as TOML."""
        cells = msgspec.to_builtins(self.cells)
        for path, digests in self.digests.items():
            cells[path][_DIGESTS] = digests
        sections = _sections(("cells",), cells)
        removed = ["[removed]", *(_line(*pair) for pair in sorted(self.removed.items()))]
        return "\n\n".join([f"{_HEADER}\nformat = {FORMAT}", *sections, "\n".join(removed)]) + "\n"


def schema_path(program: str | Path) -> Path:
    """Return the path of a program's schema file. Several programs may share a directory."""
    return Path(program).with_suffix(".schema.toml")


def parse_schema_file(text: str) -> SchemaFile | None:
    """Return the content of a file, or None if it is invalid, as after a merge conflict.

    Raises NewerFormat.
    """
    try:
        document = tomllib.loads(text)
        if document["format"] > FORMAT:
            raise NewerFormat(f"the schema file has format {document['format']}: upgrade Soma")
        cells = dict(document.get("cells", {})).items()
        document[_DIGESTS] = {path: cell[_DIGESTS] for path, cell in cells if _DIGESTS in cell}
        content = msgspec.convert(document, SchemaFile)
        schema_from(content.cells)  # it parses the types
    except ValueError, LookupError, TypeError, msgspec.ValidationError:
        return None
    return content


def read_schema_file(program: str | Path) -> SchemaFile | None:
    """Return a program's file, or None if it is missing or invalid. Raises NewerFormat, OSError."""
    path = schema_path(program)
    return parse_schema_file(path.read_text("utf-8-sig", "replace")) if path.exists() else None


def acknowledged_removals(program: str) -> dict[str, str]:
    """Return the `removed` of a program's file. One that cannot be read acknowledges nothing."""
    try:
        content = read_schema_file(program)
    except NewerFormat, OSError:
        return {}
    return content.removed if content else {}


def _sections(path: tuple[str, ...], table: dict[str, Any]) -> Iterator[str]:
    """Yield a TOML table and those inside it. One without values of its own needs no header."""
    is_innermost = len(path) == _DEPTH_OF_TYPES
    inner = {key: x for key, x in table.items() if isinstance(x, dict) and not is_innermost}
    if path[:-1] == ("cells",):
        inner.pop(_DIGESTS, None)
    lines = [_line(key, value) for key, value in table.items() if key not in inner]
    if lines or not inner:
        yield "\n".join([f"[{'.'.join(map(_key, path))}]", *lines])
    for key, value in inner.items():
        yield from _sections((*path, key), value)


def _line(key: str, value: object) -> str:
    return f"{_key(key)} = {_value(value)}"


def _key(key: str) -> str:
    return key if re.fullmatch(r"\w+", key, re.ASCII) else _value(key)


def _value(value: object) -> str:
    if isinstance(value, dict):
        return f"{{ {', '.join(_line(*pair) for pair in value.items())} }}" if value else "{}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_value, value))}]"
    if isinstance(value, str) and '"' in value and "'" not in value and value.isprintable():
        return f"'{value}'"
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
