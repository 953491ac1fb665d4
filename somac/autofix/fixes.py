"""Fixes for misspelt types, missing face handlers, conflicting properties and duplicate signals.

Each fix is a message and a set of source edits. Only the main file is edited; an imported file must
be fixed separately.
"""

from collections.abc import Iterator

from somart.core.base.lazy_dataclass import Frozen

from ..check.names.duplicate_declarations import signatures
from ..check.types.declared_types import misspellings
from ..frontend import nodes as n
from ..frontend.program import Program, handlers_of, sections
from ..frontend.syntax.lexer import ScanResult, Token, scan
from ..frontend.syntax.printer import params_text
from ..frontend.text_edits import Edit
from ..resolve.annotations.slot_properties import excludes


class Fix(Frozen):
    """One fix. `message` describes it in the past tense; `kind` is the JSON kind from `check`."""

    kind: str
    message: str
    line: int
    edits: tuple[Edit, ...]


def find_fixes(program: Program) -> tuple[Fix, ...]:
    """Return all fixes for the program's main file: misspelt types first, then cell by cell."""
    scanned = scan(program.source.text)
    found = list(_misspelt_types(program))
    for cell in program.all_cells:
        if cell.kind == "cell" and cell.span.source is program.source:
            found.extend(_duplicate_signals(cell, scanned))
            found.extend(_contradictions(cell, scanned))
            found.extend(_missing_handlers(cell))
    return tuple(found)


def _misspelt_types(program: Program) -> Iterator[Fix]:
    for ref, suggestion in misspellings(program):
        # A `number` may be an Int, a Float or a Decimal, so the author has to choose.
        if ref.span.source is program.source and ref.name.lower() != "number":
            start = ref.span.start
            message = f"corrected type: {ref.name} to {suggestion}"
            edit = Edit(start, start + len(ref.name), suggestion)
            yield Fix("misspelt_type", message, ref.span.line, (edit,))


# --- Missing face handlers ------------------------------------------------------------------------


def _missing_handlers(cell: n.Cell) -> Iterator[Fix]:
    known = set(handlers_of(cell))
    layout = CellLayout(cell)
    for declared in signatures(cell, "signal"):
        if declared.name in known:
            continue
        known.add(declared.name)
        params = params_text(declared.params)
        head = f"on {declared.name}({params})"
        yield Fix(
            "missing_handler",
            f"added handler: {head} {{ ... }}",
            declared.span.line,
            (layout.section(head, 'fail(501, "not implemented")'),),
        )


# --- Duplicate signals ----------------------------------------------------------------------------


def _duplicate_signals(cell: n.Cell, scanned: ScanResult) -> Iterator[Fix]:
    seen: set[str] = set()
    for declared in signatures(cell, "signal", "await"):
        if declared.name in seen:
            yield Fix(
                "duplicate_signal",
                f"removed duplicate {declared.kind}: {declared.name}",
                declared.span.line,
                (_without_line(scanned.text, declared.span.start, declared.span.end),),
            )
        seen.add(declared.name)


def _without_line(text: str, start: int, end: int) -> Edit:
    """Return an edit that deletes a declaration, and its line if the line is otherwise empty."""
    line_start = text.rfind("\n", 0, start) + 1
    line_end = text.find("\n", end)
    line_end = len(text) if line_end < 0 else line_end + 1
    before, after = text[line_start:start], text[end:line_end]
    if not before.strip() and not after.strip():
        return Edit(line_start, line_end)
    if not after.strip():  # Code precedes it, so also delete the space between them.
        return Edit(line_start + len(before.rstrip()), end)
    return Edit(start, end + len(after) - len(after.lstrip(" \t")))


# --- Conflicting slot properties ------------------------------------------------------------------


def _contradictions(cell: n.Cell, scanned: ScanResult) -> Iterator[Fix]:
    for memory in sections(cell, n.Memory):
        for slot in memory.slots:
            dropped = _to_drop(slot)
            remaining = next((p for p in slot.properties if all(p is not d for d in dropped)), None)
            for prop in dropped:
                leading = remaining is not None and prop.span.start < remaining.span.start
                yield Fix(
                    "property_contradiction",
                    f"removed property: {prop.name} from slot '{slot.name}'",
                    prop.span.line,
                    _without_property(prop, leading, scanned),
                )


def _to_drop(slot: n.Slot) -> list[n.Property]:
    """Return an `ephemeral` that contradicts another property.

    Of other pairs, either may be the one that protects the data, so the author has to choose.
    """
    is_contradicted = any(excludes("ephemeral", prop.name) for prop in slot.properties)
    return [prop for prop in slot.properties if prop.name == "ephemeral" and is_contradicted]


def _without_property(prop: n.Property, leading: bool, scanned: ScanResult) -> tuple[Edit, ...]:
    """Return edits that delete a property and its separating comma but preserve comments."""
    text, tokens = scanned.text, scanned.tokens
    start, end = prop.span.start, prop.span.end
    beside = scanned.token_at(end) if leading else scanned.token_at(start) - 1
    if scanned.word(beside) != ",":
        return (Edit(start, end),)
    comma = tokens[beside]
    if not leading:
        joined = not text[comma.end : start].strip()
        return (Edit(comma.start, end),) if joined else (_only(comma), Edit(start, end))
    if text[end : comma.start].strip():
        return Edit(start, end), _only(comma)
    rest = text[comma.end :]
    return (Edit(start, comma.end + len(rest) - len(rest.lstrip(" \t"))),)


def _only(token: Token) -> Edit:
    return Edit(token.start, token.end)


# --- Layout of an added section -------------------------------------------------------------------

INDENT = "    "


class CellLayout:
    """A cell's line endings, its indentation and the position of its closing brace."""

    def __init__(self, cell: n.Cell) -> None:
        self.text = cell.span.source.text
        self.newline = "\r\n" if "\r\n" in self.text else "\n"
        self.outer = self._indentation(cell.span.start)
        inner = (self._own_line(s) for s in cell.sections)
        self.inner = next((i for i in inner if i is not None), self.outer + INDENT)
        step = self.inner.removeprefix(self.outer)
        self.step = step if step and self.inner.startswith(self.outer) else INDENT
        self.brace = cell.span.end - 1
        self.line_start = self.text.rfind("\n", 0, self.brace) + 1
        self.apart = bool(cell.sections)

    def section(self, head: str, statement: str) -> Edit:
        """Return an edit that appends `head { statement }`. A one-line cell stays on one line."""
        if self.text[self.line_start : self.brace].strip():
            blank = "" if self.text[self.brace - 1].isspace() else " "
            return Edit(self.brace, self.brace, f"{blank}{head} {{ {statement} }} ")
        lines = [f"{self.inner}{head} {{", f"{self.inner}{self.step}{statement}", f"{self.inner}}}"]
        if self.apart:
            lines.insert(0, "")
        added = "".join(line + self.newline for line in lines)
        return Edit(self.line_start, self.line_start, added)

    def _indentation(self, offset: int) -> str:
        line = self.text[self.text.rfind("\n", 0, offset) + 1 : offset]
        return line[: len(line) - len(line.lstrip(" \t"))]

    def _own_line(self, section: n.Section) -> str | None:
        """Return the section's indentation, or None if it does not start its line."""
        start = self.text.rfind("\n", 0, section.span.start) + 1
        before = self.text[start : section.span.start]
        return before if not before.strip() else None
