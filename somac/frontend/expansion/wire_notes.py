"""Separates notes such as `wire("$ref")` and `header` from the constraints of a type.

A type's `camel_case` and `omit_null` become notes of its fields, which a spread then copies.
"""

import re
from dataclasses import replace

from somart.core.model.parameter_sources import BODY, COOKIE, HEADER, QUERY
from somart.core.model.stored_types import in_words

from .. import nodes as n
from ..ast_walk import walk
from ..catalogue.annotations import Target, annotations_of
from ..diagnostics import Diagnostic, Severity
from ..program import Program

WIRE, OMIT_NULL, CAMEL_CASE, IGNORE_UNKNOWN = "wire", "omit_null", "camel_case", "ignore_unknown"
TAG, OTHER = "tag", "other"
NOT_SECRET, LABEL, MULTILINE = "not_secret", "label", "multiline"
HELP, GROUP = "help", "group"
TEXTS = (LABEL, HELP, GROUP)
"""The notes whose argument a page shows."""
CURRENCY = "currency"
"""Its argument is a code such as `EUR`, or a dot and the name of the field that has the code."""
SOURCES = (QUERY, HEADER, COOKIE, BODY)
OF_FIELDS = tuple(annotations_of(Target.FIELD))
OF_PARAMETERS = tuple(annotations_of(Target.PARAMETER))
FILE = "File"
PATCHED = "patched"
"""The note with the record that a field had before `Patch` made it a patch too."""

_MENTIONED = re.compile(rf"\b(?:{'|'.join((*OF_FIELDS, *SOURCES))})\b(?![.:])")
_INNER_UNDERSCORE = re.compile(r"(?<=[^_])_+([^_])")


def note_of(declared: n.TypeRef, word: str) -> str | None:
    """Return the argument of a note, "" if it has none, or None if the note is absent."""
    return dict(declared.notes).get(word)


def label_of(param: n.Param) -> str:
    """Return the name of a field or a parameter on a page, before or after `with_notes`."""
    written = (_argument(note) for note in param.type.constraints if note.name == LABEL)
    return note_of(param.type, LABEL) or next(written, "") or in_words(param.name)


def transport_notes(declared: n.TypeRef) -> list[tuple[str, str]]:
    """Return the notes that say where a parameter is sent, and under which name."""
    return [note for note in declared.notes if note[0] not in (*TEXTS, MULTILINE, CURRENCY)]


def option_of(cell: n.Cell, word: str) -> str | None:
    """Return the argument of a type's option, like `note_of`."""
    return next(("".join(note.names[:1]) for note in cell.annotations if note.word == word), None)


def with_options(cell: n.Cell, name: str, declared: n.TypeRef) -> n.TypeRef:
    """Return the type of a field with the notes that follow from the options of `cell`."""
    notes = dict(declared.notes)
    if option_of(cell, CAMEL_CASE) is not None:
        notes.setdefault(WIRE, _INNER_UNDERSCORE.sub(lambda match: match[1].upper(), name))
    if option_of(cell, OMIT_NULL) is not None:
        notes[OMIT_NULL] = ""
    return replace(declared, notes=tuple(notes.items())) if notes else declared


def with_notes(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with its notes, and the errors. A misplaced one stays a constraint."""
    if not any(_MENTIONED.search(source.text) for source in program.sources):
        return program, []
    errors: list[Diagnostic] = []

    def noted(declared: n.TypeRef, words: tuple[str, ...]) -> n.TypeRef:
        written = [note for note in declared.constraints if note.name in words]
        if not written:
            return declared
        for at, note in enumerate(written):
            problem = _problem(declared, note, written[:at])
            if problem := problem or _lacks_control(program, declared, note):
                message, fix = problem
                errors.append(Diagnostic("E462", Severity.ERROR, message, note.span, fix=fix))
        return replace(
            declared,
            constraints=tuple(note for note in declared.constraints if note.name not in words),
            notes=tuple((note.name, _argument(note)) for note in written),
        )

    def members(params: tuple[n.Param, ...], words: tuple[str, ...]) -> tuple[n.Param, ...]:
        return tuple(replace(param, type=noted(param.type, words)) for param in params)

    def section(node: n.Section) -> n.Section:
        if isinstance(node, n.Handler) and node.returns:  # A page may show it as a figure.
            node = replace(node, returns=noted(node.returns, (CURRENCY,)))
        match node:
            case n.Handler(params=params) if node.routes:
                return replace(node, params=members(params, OF_PARAMETERS))
            case n.Handler(params=params) if "authenticate" in node.annotations:
                return replace(node, params=members(params, (HEADER, COOKIE)))
            case n.RecordFields(fields):
                return replace(node, fields=members(fields, OF_FIELDS))
            case n.Variants(variants):
                return replace(node, variants=tuple(map(variant, variants)))
        return node

    def variant(node: n.VariantDecl) -> n.VariantDecl:
        fields = tuple((name, noted(declared, OF_FIELDS)) for name, declared in node.fields)
        return replace(node, fields=fields)

    cells = (replace(cell, sections=tuple(map(section, cell.sections))) for cell in program.cells)
    return program.with_cells(tuple(cells)), errors


def currency_field(note: n.Property) -> str | None:
    """Return the name of the field in `currency(field)`, or None for any other note."""
    argument = _argument(note) if note.name == CURRENCY else ""
    return argument[1:] if argument.startswith(".") else None


def _argument(note: n.Property) -> str:
    """Return the string in a note. An unknown constant has no parts, and gives ""."""
    match note:
        case n.Property(word, (n.Str(field, ()),)) if word == CURRENCY and field[:1].islower():
            return f".{field}"
    return "".join(arg.value for arg in note.args if isinstance(arg, n.Str) and arg.parts)


def _problem(
    declared: n.TypeRef, note: n.Property, earlier: list[n.Property]
) -> tuple[str, str] | None:
    word = note.name
    if word in (OMIT_NULL, NOT_SECRET, MULTILINE, BODY) and note.args:
        return f"`{word}` takes no argument", f"write `{word}`"
    if word == CURRENCY and declared.name != "Decimal":
        return f"`{word}` does not apply to {declared.name}", "use it on a Decimal"
    if word == CURRENCY and not re.fullmatch(r"[A-Z]{3}|\.\w+", _argument(note)):
        fix = f'write `{word}("EUR")`, or `{word}(field)` for a field that has the code'
        return f"`{word}` takes a code of three capital letters, or a field", fix
    if (note.args or word in (WIRE, *TEXTS)) and not _argument(note):
        return f"`{word}` takes a name as a string", f'write `{word}("name")`'
    if word == MULTILINE and declared.name != "String":
        return f"`{word}` does not apply to {declared.name}", "use it on a String"
    for other in earlier:
        are_wire_names = (
            other.args and note.args and {*TEXTS, CURRENCY}.isdisjoint((other.name, word))
        )
        if other.name == word or {other.name, word} <= set(SOURCES) or are_wire_names:
            return f"`{word}` contradicts the `{other.name}` before it", "remove one of the two"
    return None


def _lacks_control(
    program: Program, declared: n.TypeRef, note: n.Property
) -> tuple[str, str] | None:
    """Reject a note about a control on a record, which a form draws as a group of its own."""
    item = declared.args[0] if declared.name == "List" and declared.args else declared
    if note.name not in (HELP, GROUP) or item.name == FILE or item.name not in program.records:
        return None
    message = f"`{note.name}` does not apply to a record, which has no control of its own"
    return message, f"put it on a field of {item.name}"


def with_file_type(program: Program) -> Program:
    """Return the program with `File` and `FileInfo`, if it uses them without declaring them."""
    described = {"name": "String", "content_type": "String"}
    program = _with_record(program, FILE, {**described, "content": "Bytes"})
    return _with_record(program, "FileInfo", {**described, "size": "Int"})


def _with_record(program: Program, name: str, types: dict[str, str]) -> Program:
    is_named = any(re.search(rf"\b{name}\b", source.text) for source in program.sources)
    is_declared = any(cell.name == name for cell in program.all_cells)
    if is_declared or not is_named:
        return program
    refs = (node for cell in program.cells for node in walk(cell) if isinstance(node, n.TypeRef))
    if (span := next((ref.span for ref in refs if ref.name == name), None)) is None:
        return program
    fields = (n.Param(key, n.TypeRef(kind, span=span), span=span) for key, kind in types.items())
    record = n.RecordFields(tuple(fields), span=span)
    return program.with_cells(
        (*program.cells, n.Cell("type", name, (record,), name_span=span, span=span))
    )


def is_file_type(cell: n.Cell, written: str | None = None) -> bool:
    """Return whether a cell is the built-in `File`, which has the span of its first use.

    A type of a migration file is linked under another name than the `written` one.
    """
    return (written or cell.name) == FILE and cell.name_span == cell.span
