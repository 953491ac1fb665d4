"""The Python types of a program: its `types` module, and the annotations that refer to it."""

import keyword
import re
from collections.abc import Iterable

from somart.core.values.scalars import JSON_NATIVE, PRIMITIVES, SCALARS

from ...frontend import nodes as n
from ...frontend.program import sections
from ...typecheck import infer
from ...typecheck.model import Type
from ..naming.routines import Routine, Routines
from .templates import render

MODULE = "types"
_SCALARS: dict[str, str] = {name: SCALARS[name].representation.__name__ for name in PRIMITIVES}


def is_plain_type(cell: n.Cell) -> bool:
    """Return whether a cell only declares a type, and so needs no class or module."""
    is_data = all(isinstance(one, n.RecordFields | n.Variants | n.Setting) for one in cell.sections)
    return cell.kind == "type" and is_data


class PythonTypes:
    """Renders the checker's types as annotations."""

    def __init__(self, routines: Routines) -> None:
        self._routines, self._types = routines, infer(routines.program)
        own = (c for c in routines.program.cells if c.name not in routines.program.snapshots)
        self.cells = [c for c in own if is_plain_type(c) and not sections(c, n.Setting)]
        self._classes = {cell.name: routines.names.of(cell).class_name for cell in self.cells}
        # In the body of a cell's class, an attribute would hide the type of the same name.
        taken = {*cell.namer.taken for cell in routines.names.cells.values()}
        self.hidden = taken & {*self._classes.values(), *_SCALARS.values()}

    def of(self, kind: Type) -> str:
        """Return the annotation for a type, which is `Value` if Python has none."""
        found = _SCALARS[kind.kind] if kind.kind in JSON_NATIVE else "Value"
        if kind.kind in ("List", "Map", "Shape"):
            item = self.of(kind.element)
            found = f"list[{item}]" if kind.kind == "List" else f"dict[str, {item}]"
        else:
            is_named = kind.kind in ("Record", "Variant")
            found = (
                self._classes.get(kind.name, found) if is_named else _SCALARS.get(kind.kind, found)
            )
        if found == "Value" or found in self.hidden:
            return "Value"
        return f"{found} | None" if kind.absence else found

    def result(self, routine: Routine) -> str:
        """Return the annotation for the declared result of a routine's method."""
        if routine.in_steps:
            return "Value"
        return self.of(self._types.declarations.result(routine.source))

    def imports(self, annotations: Iterable[str]) -> tuple[list[str], bool]:
        """Return the program's types that annotations name, and whether they name `Decimal`."""
        words = set(re.findall(r"\w+", " ".join(annotations)))
        own = words.intersection(self._classes.values())
        return (
            sorted(own, key=lambda name: (not name.isupper() or len(name) < 2, name.lower())),
            "Decimal" in words - own,
        )

    def module(self, source: str, runtime: str) -> str:
        """Render the module with a `TypedDict` for each record and an alias for each other type."""
        records, aliases, names = [], {}, self._routines.names
        for cell in self.cells:
            for record in sections(cell, n.RecordFields):
                fields = {field.name: self._field(field, record) for field in record.fields}
                used = set(re.findall(r"\w+", " ".join(fields.values())))
                is_class = not any(
                    keyword.iskeyword(f) or f.startswith("__") or f in used for f in fields
                )
                records.append((names.of(cell).class_name, cell, fields, is_class))
            if not sections(cell, n.RecordFields):
                aliases[names.of(cell).class_name] = "Variant" if cell.sections else "Value"
        texts = [*aliases.values(), *(*one[2].values() for one in records)]
        return render(
            "types.py.j2",
            source=source,
            runtime=runtime,
            records=records,
            aliases=aliases,
            imports=sorted(set(re.findall(r"\b(?:Value|Variant)\b", " ".join(texts)))),
            omissible=any(text.startswith("NotRequired[") for text in texts),
            decimals=self.imports(texts)[1],
        )

    def _field(self, field: n.Param, record: n.RecordFields) -> str:
        found = self.of(self._types.declarations.type(field.type))
        is_omissible = record.partial or (field.type.optional and field.default is None)
        return f"NotRequired[{found}]" if is_omissible else found
