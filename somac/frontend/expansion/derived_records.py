"""Expands `...Base`, `Page<Ticket>`, `Patch<Draft>` and `Form<Draft>` into plain record types.

See design/compiler.md.
"""

import re
from dataclasses import replace

from .. import nodes as n
from ..ast_walk import rewrite
from ..base import limits
from ..diagnostics import Diagnostic, Severity
from ..program import Program, sections
from ..source import Span
from .form_records import (
    BUILT_IN_FORM,
    FORM,
    FORM_CHOICE,
    FORM_FIELD,
    FORM_ROUTE,
    NEW_FORM,
    FormRecords,
    RecursiveForm,
)
from .type_forms import refined
from .variant_names import with_omitted_fields
from .wire_notes import PATCHED, is_file_type, with_file_type, with_notes, with_options

PATCH = "Patch"
_NAMES_FORM = re.compile(rf"\b(?:{FORM}|{FORM_FIELD}|{FORM_CHOICE}|{NEW_FORM})\b")


class _InvalidRecord(Exception):
    def __init__(self, message: str, node: n.Node, fix: str) -> None:
        self.diagnostic = Diagnostic("E051", Severity.ERROR, message, node.span, fix=fix)


def with_derived_records(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with a record for each use of a generic one, and the errors."""
    program, errors = with_notes(with_file_type(with_omitted_fields(program)))
    expander = _Expander(program)
    try:
        return (expander.expanded() if expander.is_needed else program), errors
    except _InvalidRecord as error:
        return program, [error.diagnostic]


class _Expander:
    def __init__(self, program: Program) -> None:
        self._program = program
        self._records = {c.name: c for c in program.all_cells if sections(c, n.RecordFields)}
        self._generic = {name for name, cell in self._records.items() if cell.type_params}
        self._taken = {cell.name for cell in program.all_cells}
        self._has_patch = PATCH not in self._taken
        self._names: dict[n.TypeRef, str] = {}
        self._uses: dict[str, n.TypeRef] = {}
        self._derived: list[n.Cell] = []
        self._depth = self._expansions = 0
        self._forms = FormRecords(self._form_fields, self._declare)
        own = program.type_names | self._records.keys()
        self._form_names = {BUILT_IN_FORM, FORM, FORM_FIELD, FORM_CHOICE} - own

    @property
    def is_needed(self) -> bool:
        """Whether the program may have anything to expand."""
        program = self._program
        shares = any(f.name == n.SHARED for one in program.records.values() for f in one.fields)
        patches = any(PATCH in one.text or "PATCH" in one.text for one in program.sources)
        forms = self._form_names and any(_NAMES_FORM.search(each.text) for each in program.sources)
        return bool(self._generic or shares or forms or (patches and self._records))

    def expanded(self) -> Program:
        plain = [cell for cell in self._program.cells if cell.name not in self._generic]
        cells = [rewrite(cell, self._node) for cell in plain]
        return self._program.with_cells((*cells, *self._derived))

    def _node(self, node: n.Node) -> n.Node:
        match node:
            case n.TypeRef():
                return self._plain(node)
            case n.RecordFields(fields) if any(field.name == n.SHARED for field in fields):
                return replace(node, fields=self._flattened(fields))
            case n.Record(name) if name in self._generic:
                message = f"a literal cannot name the generic record '{name}'"
                raise _InvalidRecord(message, node, f"remove `{name}` before the `{{`")
            case n.Handler(routes=(route, *_)) if self._forms.has_form(node):
                if route.method != "GET" and FORM_ROUTE not in node.annotations:
                    return replace(node, annotations=(*node.annotations, FORM_ROUTE))
            case n.Handler(routes=routes) if self._has_patch:
                if {route.method for route in routes} == {"PATCH"}:
                    return replace(node, params=tuple(map(self._as_patch, node.params)))
        return node

    def _as_patch(self, param: n.Param) -> n.Param:
        """Make a record of optional fields a patch, so that omitted fields stay absent."""
        declared = param.type
        if declared.name not in self._records:
            return param
        if not all(f.type.optional and f.default is None for f in self._fields(declared)):
            return param
        patch = replace(declared, name=PATCH, args=(replace(declared, optional=False),))
        return replace(param, type=self._plain(patch))

    def _plain(self, ref: n.TypeRef) -> n.TypeRef:
        """Return a type whose arguments are already plain, declaring its record on first use."""
        if ref.name in self._form_names:
            return replace(ref, name=self._form(ref), args=())
        is_patch = self._has_patch and ref.name == PATCH and bool(ref.args)
        if not (is_patch or ref.name in self._generic):
            return ref
        wanted = 1 if is_patch else len(self._records[ref.name].type_params)
        if len(ref.args) != wanted:
            message = f"wrong number of type arguments for '{ref.name}': expected {wanted}"
            raise _InvalidRecord(message, ref, f"write `{ref.name}<{', '.join('…' * wanted)}>`")
        use = n.TypeRef(ref.name, ref.args, span=ref.span)
        if use not in self._names:
            name = self._names[use] = self._unused(_name_of(use))
            self._uses[name] = use
            fields = n.RecordFields(self._fields(use), is_patch, span=ref.span)
            cell = n.Cell("type", name, (fields,), name_span=ref.span, span=ref.span)
            self._derived.append(replace(cell, annotations=self._origin(use).annotations))
        return replace(ref, name=self._names[use], args=())

    def _form(self, ref: n.TypeRef) -> str:
        """Return the name of the record for `Form<T>`, `FormField` or `FormChoice`."""
        if ref.name == FORM_CHOICE:
            return self._forms.choice(ref.span)
        if ref.name == FORM_FIELD:
            return self._forms.field(ref.span)
        try:
            name = self._forms.form(ref.args[0], ref.span) if len(ref.args) == 1 else None
        except RecursiveForm as error:
            message = f"a form cannot have the record '{error}', which contains itself"
            raise _InvalidRecord(message, ref, "declare a record for the form alone") from None
        if name is None:
            fix = f"name a `cell type` that has fields, as in `{FORM}<Draft>`"
            raise _InvalidRecord("a form takes one record type", ref, fix)
        return name

    def _form_fields(self, ref: n.TypeRef) -> tuple[n.Param, ...] | None:
        record = self._records.get(ref.name)
        has_fields = ref.name in self._uses or (record is not None and not is_file_type(record))
        return self._fields(ref) if has_fields else None

    def _declare(self, wanted: str, fields: tuple[n.Param, ...], span: Span) -> str:
        name, record = self._unused(wanted), n.RecordFields(fields, span=span)
        self._derived.append(n.Cell("type", name, (record,), name_span=span, span=span))
        return name

    def _origin(self, ref: n.TypeRef) -> n.Cell:
        """Return the declared record that a record type is derived from."""
        use = self._uses.get(ref.name, ref)
        return self._records.get(use.name) or self._origin(use.args[0])

    def _unused(self, name: str) -> str:
        name = name[: limits.DERIVED_NAME]
        while name in self._taken:
            name += "_"
        self._taken.add(name)
        return name

    def _fields(self, ref: n.TypeRef) -> tuple[n.Param, ...]:
        """Return copies of the fields of a record, with plain types."""
        self._depth += 1
        self._expansions += 1
        if self._depth > limits.RECORD_DEPTH or self._expansions > limits.RECORD_EXPANSIONS:
            message = "this record type is recursive or too large to expand"
            raise _InvalidRecord(
                message, ref, "refer to the record in a field, with fixed arguments"
            )
        use = self._uses.get(ref.name, ref)
        if use.name in self._records:
            record = self._records[use.name]
            found = tuple(
                replace(field, type=with_options(record, field.name, field.type))
                for field in self._flattened(self._instantiated(record, use.args))
            )
        elif use.name == PATCH and use.args:
            found = tuple(map(self._patched, self._fields(use.args[0])))
        else:
            fix = "name a `cell type` that has fields"
            raise _InvalidRecord(f"'{ref.name}' is not a record type", ref, fix)
        self._depth -= 1
        return found

    def _patched(self, field: n.Param) -> n.Param:
        """Return the field of a patch: without a default, and a patch itself if it is a record."""
        declared = field.type
        record = self._records.get(self._uses.get(declared.name, declared).name)
        if record is not None and not is_file_type(record):
            whole = n.TypeRef(declared.name, span=declared.span)
            notes = (*declared.notes, (PATCHED, whole.name))
            declared = self._plain(replace(declared, name=PATCH, args=(whole,), notes=notes))
        return replace(field, type=declared, default=None)

    def _instantiated(self, record: n.Cell, args: tuple[n.TypeRef, ...]) -> tuple[n.Param, ...]:
        bound = dict(zip(record.type_params, args, strict=False))

        def substitute(node: n.Node) -> n.Node:
            if not isinstance(node, n.TypeRef):
                return replace(node)  # later phases tell nodes apart by identity
            if (given := bound.get(node.name)) is None:
                return self._plain(node)
            return replace(refined(given, node), notes=node.notes)

        return rewrite(sections(record, n.RecordFields)[0], substitute).fields

    def _flattened(self, fields: tuple[n.Param, ...]) -> tuple[n.Param, ...]:
        """Replace each `...Base` with its fields, except those that the record declares."""
        own = {field.name for field in fields}
        found: list[n.Param] = []
        for field in fields:
            if field.name != n.SHARED:
                found.append(field)
                continue
            if self._has_patch and self._uses.get(field.type.name, field.type).name == PATCH:
                fix = "share the fields of the record, and use `Patch<…>` of the result"
                raise _InvalidRecord("the fields of a patch cannot be shared", field, fix)
            found += [f for f in self._fields(field.type) if f.name not in own and f not in found]
        return tuple(found)


def _name_of(ref: n.TypeRef) -> str:
    """Return an identifier for a type, such as `PageOfTicket`. OpenAPI and Python show it."""
    name = ("Optional" if ref.optional else "") + (ref.variable or ref.name).replace(".", "")
    return f"{name}Of{'And'.join(map(_name_of, ref.args))}" if ref.args else name
