"""Finds the records with wire names in a type. `core/model/wire_form.py` describes layouts."""

from somart.core.model.stored_types import NO_OPTIONS
from somart.core.model.wire_form import EITHER, FIELDS, ITEMS, PARTS, Layout

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program
from ..resolve.annotations.wire_options import wire_options
from .model import Type


class Layouts:
    """The layouts of one program. `renamed` are the records that have wire names at any depth."""

    def __init__(self, program: Program) -> None:
        self._records, self._options = program.records, wire_options(program)
        self.renamed: set[str] = set()
        added = {name for name, own in self._options.items() if own.names or own.omitted}
        while added := added.intersection(self._records) - self.renamed:
            self.renamed |= added
            added = {
                name
                for name, record in self._records.items()
                if any(isinstance(ref, n.TypeRef) and ref.name in added for ref in walk(record))
            }

    def field(self, shape: Type, name: str) -> tuple[str, bool]:
        """Return the wire name of a field of a Shape, and whether it is omitted if it is `()`."""
        owner = (shape.fields or {})[name].owner or shape.name
        options = self._options.get(owner, NO_OPTIONS)
        return options.names.get(name, name), name in options.omitted

    def wire_name(self, kind: Type, name: str) -> str:
        """Return the wire name of a field of a Record or a Shape."""
        if kind.kind == "Record":
            return self._options.get(kind.name, NO_OPTIONS).names.get(name, name)
        return self.field(kind, name)[0]

    def of(self, kind: Type) -> Layout:
        """Return the layout of a type, or "" if its values are sent as they are."""
        if not self.renamed or kind.is_response:
            return ""
        if kind.members:
            members = [member for member in kind.members if not member.is_response]
            layouts = [self.of(member) or self._fields(member) for member in members]
            return (EITHER, *layouts) if any(map(self.of, members)) else ""
        if kind.kind == "Record":
            return kind.name if kind.name in self.renamed else ""
        if kind.fields:
            layout = self._fields(kind)
            is_plain = all(field == (name, False, "") for name, field in layout[1].items())
            return "" if is_plain else layout
        if kind.parts:
            parts = [self.of(part) for part in kind.parts]
            return (PARTS, *parts) if any(parts) else ""
        return (ITEMS, item) if kind.item and (item := self.of(kind.item)) else ""

    def renamings(self, layout: Layout) -> set[tuple[str, str, bool]]:
        """Return each field that a layout renames or omits, whether it names or lists a record."""
        renamings: set[tuple[str, str, bool]] = set()
        pending, seen = [layout], set[str]()
        while pending:
            part = pending.pop()
            if isinstance(part, dict):
                renamings |= {(name, wire, omitted) for name, (wire, omitted, _) in part.items()}
                pending += [inner for _, _, inner in part.values()]
            elif isinstance(part, tuple):
                pending += part
            elif part in self.renamed and part not in seen:
                seen.add(part)
                record, own = self._records[part], self._options.get(part, NO_OPTIONS)
                names = (field.name for field in record.fields)
                renamings |= {(x, own.names.get(x, x), x in own.omitted) for x in names}
                pending += [ref.name for ref in walk(record) if isinstance(ref, n.TypeRef)]
        return {
            (name, wire, omitted) for name, wire, omitted in renamings if wire != name or omitted
        }

    def _fields(self, kind: Type) -> Layout:
        """Return all fields of a Map, by which the members of a union are told apart."""
        if kind.kind == "Record":
            names = (field.name for field in self._records[kind.name].fields)
            return FIELDS, {name: (name, False, "") for name in names}
        fields = (kind.fields or {}).items()
        return FIELDS, {name: (*self.field(kind, name), self.of(field)) for name, field in fields}
