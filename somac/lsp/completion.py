"""Code completion.

The document need not parse. The context is read from the text around the cursor, and the names come
from the last version that parsed.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from somart.core.values.scalars import SCALARS

from ..frontend import nodes as n
from ..frontend.catalogue.annotations import HIDDEN_ANNOTATIONS
from ..frontend.catalogue.builtins import BUILTINS
from ..frontend.catalogue.slot_operations import OPERATIONS
from ..frontend.expansion.derived_records import PATCH
from ..frontend.expansion.form_records import FORM, FORM_FIELD
from ..frontend.expansion.wire_notes import FILE
from ..frontend.program import Program, sections
from ..frontend.syntax.printer import type_text
from ..reference.entries import entries
from .annotation_context import annotations_at
from .documents import Document
from .form_members import form_members
from .symbol_index import Symbol, SymbolIndex, SymbolKind

LOOK_BACK = 4000
"""The number of characters before the cursor that are examined to determine the context."""
TYPES = (*SCALARS, "Map", "List", "Any", "Request", FILE, PATCH, FORM, FORM_FIELD)
SECTIONS = {
    "on": "a handler: one transaction",
    "memory": "the cell's slots",
    "state": "a state machine",
    "workflow": "a long process, as a sequence of steps",
    "page": "an HTML page with tables, forms and buttons",
    "lookup": "the choices and labels of a field on this cell's pages",
    "face": "the cell's public interface",
    "scale": "replication and sharding settings",
    "every": "a periodic timer",
    "after": "a one-time timer or a state timeout",
    "policy": "who may read and write the rows of a slot",
    "tenant": "the slot of the tenants, and the role of a caller in one",
    "migrate": "a numbered migration of its slots",
    "interior": "nested cells",
    "rule": "a property of its data, which `soma verify` checks",
}
STATEMENTS = (
    "let",
    "if",
    "for",
    "while",
    "match",
    "return",
    "require",
    "emit",
    "later",
    "try",
    "fail",
)
_FURTHER_WORDS = {
    "workflow": ("step", "until", "undo", "abort", "end"),
    "page": ("title", "heading", "show", "history", "figure", "chart", "table", "button", "form"),
}
_STEP = re.compile(r"\bstep\s+\w+\s*:\s*\w*$")
_STATE = re.compile(
    r'transition\((?:[^()"]|"[^"]*"|\([^()]*\))*,\s*"(\w*)$|get_status\([^()]*\)\s*[=!]=\s*"(\w*)$'
)
_MEMBER = re.compile(r"(?<![\w.])([A-Z]\w*\.)?(\w+)\??\.\w*$")
_PATTERN = re.compile(r"\b(?:let|for)\s*([(\[{][^=]*?[)\]}])\s*(?:[=:]|in\b)")
_RULE_RANGES = re.compile(r'\brule\s*"[^"]*"[^"{]*?\bfor\b([^{]*?)(?:\bwhere\b|\{)')
_TYPE = re.compile(r"\w+\s*:\s*(?:\w+<(?:\w+,\s*)?)?(\w*)$")
_WORD = re.compile(r"\w*$")
_CELL = re.compile(r"^cell\s+(?:(\w+)\s+)?(\w+)", re.MULTILINE)
_HANDLER = re.compile(r"^\s*(?:on|workflow|page)\s+\w+\s*\(([^()]*)\)", re.MULTILINE)
_BOUND = re.compile(
    r"\b(?:let|for|each\s+\w+)\s+(\w+)|\b(\w+)\s*=>|^\s*(\w+)\s*=[^=>]", re.MULTILINE
)


@dataclass(frozen=True)
class CompletionCandidate:
    """A word to insert. `kind` is a symbol kind, keyword, builtin, operation or property."""

    word: str
    kind: str
    detail: str = ""
    text: str = ""


def complete_at(document: Document, offset: int) -> list[CompletionCandidate]:
    """Return the completions at `offset`, innermost scope first."""
    before = document.text[max(0, offset - LOOK_BACK) : offset]
    line = before.rpartition("\n")[2]
    found = document.understood
    symbol_index = SymbolIndex() if found is None else found.symbol_index
    program = None if found is None else found.program
    start = _start_of_cell(document.text, offset)
    if _STATE.search(before):
        return _symbols(symbol_index, SymbolKind.STATE)
    if fields := form_members(program, document.text[start:offset]):
        return [CompletionCandidate(field.name, "field", type_text(field.type)) for field in fields]
    if member := _MEMBER.search(line):
        qualifier, name = member.groups()
        scope = "" if qualifier else document.text[start:offset]  # no variable hides `Cell.slot`
        return _imported(program, symbol_index, name) + _members(program, symbol_index, scope, name)
    if applicable := annotations_at(before):
        return [
            CompletionCandidate(name, "property", info.summary, f"`{info.example}`")
            for name, info in applicable.items()
            if name not in HIDDEN_ANNOTATIONS
        ]
    if _TYPE.search(line) and not (_within_call(line) or _STEP.search(line)):
        types = [CompletionCandidate(name, "type") for name in TYPES]
        return [*_symbols(symbol_index, SymbolKind.TYPE), *types]
    if _depth(document.text[start:offset]) <= 1:
        return [CompletionCandidate(word, "keyword", what) for word, what in SECTIONS.items()]
    return _names(symbol_index, document.text[start:offset], piped=line.rstrip(" ").endswith("|>"))


def _names(symbol_index: SymbolIndex, cell: str, piped: bool) -> list[CompletionCandidate]:
    functions = [*_symbols(symbol_index, SymbolKind.HANDLER), *_builtins(piped)]
    if piped:
        return functions
    kind = ["on", *re.findall(r"\b(on|workflow|page)\s+\w+\s*\(", cell)][-1]
    keywords = (*STATEMENTS, *_FURTHER_WORDS.get(kind, ()))
    words = [CompletionCandidate(word, "keyword") for word in keywords]
    variables = [CompletionCandidate(name, "variable") for name in _variables(cell)]
    return [
        *variables,
        *_symbols(symbol_index, SymbolKind.SLOT, SymbolKind.SETTING, SymbolKind.VARIANT),
        *functions,
        *_symbols(symbol_index, SymbolKind.CELL),
        *words,
    ]


def _builtins(piped: bool) -> Iterator[CompletionCandidate]:
    for name, entry in entries().items():
        if entry.is_hidden:
            continue
        builtin = BUILTINS.get(name)
        if builtin is not None and (builtin.pipe or not piped):
            yield CompletionCandidate(name, "builtin", entry.signatures[0], entry.text)


def _symbols(symbol_index: SymbolIndex, *kinds: SymbolKind) -> list[CompletionCandidate]:
    found: dict[str, Symbol] = {}
    for symbol in symbol_index.mentions:
        if symbol.kind in kinds:
            found.setdefault(symbol.name, symbol)
    return [
        CompletionCandidate(s.name, s.kind.value, s.declaration, s.owner) for s in found.values()
    ]


def _imported(
    program: Program | None, index: SymbolIndex, module: str
) -> list[CompletionCandidate]:
    """Return the types and cells of the file that is imported as `module`."""
    files = program.imports.files.get(program.source, {}).get(module, ()) if program else ()
    if not files:
        return []
    return [
        CompletionCandidate(symbol.name, symbol.kind.value, symbol.declaration)
        for symbol in index.mentions
        if symbol.kind in (SymbolKind.TYPE, SymbolKind.CELL)
        and (declared := index.declaration(symbol))
        and declared.source in files
    ]


def _members(
    program: Program | None, symbol_index: SymbolIndex, cell: str, name: str
) -> list[CompletionCandidate]:
    """Return the members of a slot, cell or enum, or else the fields of one record or of all."""
    if name not in _variables(cell) and symbol_index.named(name, [SymbolKind.SLOT]):
        operations = {operation.name: operation for operation in OPERATIONS.values()}
        return [
            CompletionCandidate(
                word, "operation", f"{word}({', '.join('…' * operation.arguments)})"
            )
            for word, operation in operations.items()
        ]
    kinds = (SymbolKind.HANDLER, SymbolKind.SLOT, SymbolKind.VARIANT)
    owned = [one for one in symbol_index.mentions if one.owner == name and one.kind in kinds]
    cells = () if program is None else program.declared_cells
    if named := [one for one in cells if one.name == name]:
        modules = program.modules if program else ()
        written = (*module.cells for module in modules)
        constants = (*sections(c, n.Const) for c in written if c.span == named[0].span)
        return [
            *(CompletionCandidate(one.name, one.kind.value, one.declaration) for one in owned),
            *(CompletionCandidate(one.name, "constant", one.span.text) for one in constants),
        ]
    declared = re.search(rf"\b{re.escape(name)}\s*:\s*(?:{PATCH}<)?(\w+)", cell)
    records = {one.name: record for one in cells for record in sections(one, n.RecordFields)}
    own = [records[declared[1]]] if declared and declared[1] in records else records.values()
    fields = {f.name: type_text(f.type) for one in own for f in one.fields if f.name != n.SHARED}
    return [CompletionCandidate(word, "field", kind) for word, kind in fields.items()]


# --- Cursor context -------------------------------------------------------------------------------


def _start_of_cell(text: str, offset: int) -> int:
    """Return the start of the enclosing top-level cell, assuming that it begins in column 0."""
    start = text.rfind("\ncell ", 0, offset) + 1
    return start if start or text.startswith("cell ") else 0


def _variables(cell: str) -> list[str]:
    """Return the names bound so far by the handler or rule in which `cell` ends, latest first."""
    handlers = list(_HANDLER.finditer(cell))
    if ranges := _RULE_RANGES.findall(cell, handlers[-1].end() if handlers else 0):
        return re.findall(r"\w+", re.sub(r"\bin\s+[\w.]+", "", ranges[-1]))[::-1]
    if not handlers:
        return []
    head = handlers[-1]
    names = [param.partition(":")[0].strip() for param in head[1].split(",")]
    for found in _BOUND.finditer(cell, head.end()):
        names.append(found[1] or found[2] or found[3])
    for found in _PATTERN.finditer(cell, head.end()):
        names += re.findall(r"\b\w+\b(?!\s*:)", found[1])
    return list(dict.fromkeys(name for name in reversed(names) if name))


def _depth(text: str) -> int:
    """Return the number of open braces, ignoring strings and comments."""
    bare = re.sub(r'"(?:[^"\\\n]|\\.)*"|//[^\n]*', "", text)
    return bare.count("{") - bare.count("}")


def _within_call(line: str) -> bool:
    """Return whether the line ends inside a call, where a colon does not introduce a type."""
    return "on " not in line and line.count("(") > line.count(")")


def filter_candidates(
    proposals: Iterable[CompletionCandidate], word: str
) -> list[CompletionCandidate]:
    """Return the candidates that contain the letters of `word` in order, ignoring case."""
    lower = word.lower()
    pattern = re.compile(".*".join(map(re.escape, lower)))
    return [found for found in proposals if pattern.search(found.word.lower())]


def typed_word(text: str, offset: int) -> str:
    """Return the partial word before the cursor."""
    found = _WORD.search(text[max(0, offset - 100) : offset])
    return found[0] if found else ""
