"""What a stored schema declares about the tables of an export."""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from somart.core.model.rule_spec import FOREIGN_KEY
from somart.core.model.stored_types import TypeName, parse_type
from somart.core.schema.model import SLOT, Schema, Table

from ...frontend.declarations.foreign_keys import ARROW, CASCADE, REFERENCES, SET_NULL
from ..field_changes import current_field

_STRING, _TIME = TypeName("String"), TypeName("DateTime")
_OPTIONAL = _STRING._replace(optional=True)
STATE_COLUMNS = {"id": _STRING, "state": _STRING, "since": _TIME._replace(optional=True)}
HISTORY_COLUMNS = {"id": _STRING, "at": _TIME, "state": _STRING}
HISTORY_COLUMNS |= dict.fromkeys(("handler", "caller", "node"), _OPTIONAL)

_ACTIONS = {CASCADE: "CASCADE", SET_NULL: "SET NULL"}
_EXPORTED = ("unique(", "foreign key")
_RULE = re.compile(r'rule "(\w+): (.+)"')
_TUPLE_REFERENCE = re.compile(r"(\w+)\.has\(\(([\w, ]+)\)\)")
_KEY_FIELDS = re.compile(r"the key is ([\w, ]+)")
"""The titles of the rules that `soma new` writes for a foreign key of several columns, and for the
fields of a primary key. A schema records no more of a rule, so the rows must confirm them.
A title may still have the names that slots and fields had before a rename with `was`.
"""


class Reference(NamedTuple):
    """A foreign key to the `field` of the table `target`, or else to its key."""

    paths: tuple[str, ...]
    target: str
    field: str = ""
    on_delete: str = ""


class DeclaredTable(NamedTuple):
    """A table with its `columns` besides the value, whose type is `row`.

    A table that `is_optional` is left out of an importable export while it is empty, and one that
    `is_unused` out of a plain one. Its `key_fields` are expected to equal the key. The
    ids up to `last_id` may have been used. `unexported` describes what only the program enforces.
    """

    name: str
    columns: Mapping[str, TypeName]
    key: tuple[str, ...] = ()
    row: TypeName | None = None
    is_optional: bool = True
    is_unused: bool = False
    uniques: tuple[tuple[str, ...], ...] = ()
    references: tuple[Reference, ...] = ()
    key_fields: tuple[str, ...] = ("id",)
    last_id: int = 0
    unexported: tuple[str, ...] = ()


def log_table(name: str, declared: TypeName) -> DeclaredTable:
    """Return the table of the records that `append` has added to a slot."""
    columns = {"position": TypeName("Int")}
    return DeclaredTable(name, columns, (), declared.row, is_unused=declared.name != "List")


def slot_table(name: str, declared: TypeName) -> DeclaredTable:
    """Return the table of a slot's keyed rows, without constraints."""
    parts = () if declared.key.name else declared.key.args
    columns = {f"key_{n}": part for n, part in enumerate(parts, 1)} or {"key": declared.key}
    return DeclaredTable(name, columns, (*columns,), declared.row, False, declared.name == "List")


def with_constraints(table: DeclaredTable, schema: Schema, stored: str) -> DeclaredTable:
    """Return the table of a slot with what the schema records. Before 0.4 that is little."""
    if (slot := schema.tables.get(stored)) is None:
        return table
    declaration = (schema.declarations or {}).get(stored)
    uniques, references = [], []
    if declaration:
        for declared in declaration.properties:
            name, _, inside = declared.removesuffix(")").partition("(")
            first, *rest = inside.split(", ")
            if name == "unique" and first:
                uniques.append((first, *rest))
            elif name == REFERENCES and ARROW in first:
                path, _, target = first.partition(ARROW)
                target, _, field = target.partition(".")
                action = _ACTIONS.get("".join(rest), "")
                parent = _table_of(schema, slot, target, f"{FOREIGN_KEY} {slot.name}.{first}")
                references.append(Reference((path,), parent, field, action))
    titles = (_RULE.fullmatch(title) for title, _ in slot.constraints)
    for title in (x for x in titles if x and _table_of(schema, slot, x[1]) == export_name(slot)):
        if match := _TUPLE_REFERENCE.fullmatch(title[2]):
            parent = _table_of(schema, slot, match[1])
            references.append(Reference(_fields(schema, slot, match[2]), parent))
        elif match := _KEY_FIELDS.fullmatch(title[2]):
            table = table._replace(key_fields=_fields(schema, slot, match[1]))
    unexported = tuple(_unexported(schema, stored))
    return table._replace(uniques=(*uniques,), references=(*references,), unexported=unexported)


def _unexported(schema: Schema, stored: str) -> Iterator[str]:
    slot, types = schema.tables[stored], schema.types
    declared = parse_type(slot.constrained or slot.type)
    columns = {"key": declared.key, "value": declared.row}
    if record := types.records.get(declared.row.name):
        columns = {"key": declared.key} | {field.name: field.declared for field in record.fields}
    checked = [
        name
        for name, kind in columns.items()
        if any(part.constraints or types.is_enum(part.name) for part in types.reachable(kind))
    ]
    if checked:
        yield f"the checks of {', '.join(checked)}"
    for title, _ in slot.constraints:
        rule = _RULE.fullmatch(title)
        if rule and _KEY_FIELDS.fullmatch(rule[2]):
            yield "the source's indexes and computed defaults (see --source-tables)"
        elif not (title.startswith(_EXPORTED) or (rule and _TUPLE_REFERENCE.fullmatch(rule[2]))):
            yield title
    if slot.ttl:
        yield "ttl"
    if (declaration := (schema.declarations or {}).get(stored)) and declaration.indexes:
        yield "the indexes of queries"


def _fields(schema: Schema, slot: Table, listed: str) -> tuple[str, ...]:
    row = parse_type(slot.type).row
    return tuple(current_field(schema.types, row, name) for name in listed.split(", "))


def _table_of(schema: Schema, referrer: Table, name: str, title: str = "") -> str:
    """Return the table of the slot that has or had a name in the cell of another, or "".

    Among slots of one name, the parent of a foreign key is the one that also records its `title`.
    """
    slots = [
        table
        for stored, table in schema.tables.items()
        if table.kind == SLOT and name in (table.name, stored.rpartition(".")[2])
    ]
    parents = [x for x in slots if x is not referrer and title in dict(x.constraints)]
    nearest = min(
        parents or slots, key=lambda x: (x.cell != referrer.cell, x.name != name), default=None
    )
    return export_name(nearest) if nearest else ""


def export_name(table: Table) -> str:
    """Return the current name of a slot or a state machine, as in `Shop.orders`."""
    return ".".join([*table.cell.split(".")[:-1], table.cell_name, table.name])
