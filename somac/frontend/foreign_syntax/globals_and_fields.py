"""Suggestions for constants, globals and instance fields.

In Soma these become handlers and slots, so each suggestion rewrites the uses as well as the
declaration.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from ..text_edits import Edit
from .block_delimiters import BlockScanner
from .declared_names import declared_names
from .expression_parser import ForeignParseError, ForeignParser
from .keywords import CELLS, FUNCTIONS, RECORDS, SECTIONS
from .tokens import Suggestion
from .type_names import parse_declaration

Declared = tuple[str, str, str]
"""A declaration's name, Soma type and initial value."""

_SLOT = "a slot is `name: Type`, without a value"
_SINGLE = "a slot holds its values under keys, also a single one"
_FIELDS = "what a cell remembers stands in its `memory { name: Type }`"
RECORD = "a record is a `cell type` with its fields: `name: Type`"
_FIRST = {"Int": "0", "Float": "0.0", "String": '""', "Bool": "false"}
_ASSIGNS = ("=", "+=", "-=", "*=", "/=", "++", "--")
_PROPERTIES = re.compile(r"(?<=[\s>])(\[[a-z][^\[\]]*\])\s*\Z")
_PROPERTY_BEFORE = re.compile(
    r"@?(persistent|ephemeral|consistent|eventual|local|immutable|versioned|encrypted)\s+(?=\w)"
)
_INSTANCE = re.compile(r"[ \t]*((?:\w+ )?(\w+) = (?:new )?([A-Z]\w*)\(\))")
_CELL = re.compile(r"\bcell\s+(?!type\b|test\b)\w+\s*\{")


def _uses(lines: BlockScanner, name: str, beside: range) -> Iterator[tuple[int, int]]:
    """Yield the token index and start offset (including `self.`) of each use outside `beside`."""
    hidden = False
    for place, token in enumerate(lines.tokens):
        before, following = lines.word(place - 1), lines.word(place + 1)
        hidden = hidden and not (token.first and token.word in FUNCTIONS | {"on"})
        if token.word != name or token.start in beside:
            continue
        if before == "." and lines.word(place - 2) in ("self", "this"):
            yield place, lines.start(place - 2)
        elif before in ("let", "const", "var", "for") or (before in "(," and following == ":"):
            hidden = True  # shadowed by a variable or parameter
        elif not hidden and before not in (".", "global") and following not in ("(", ":"):
            yield place, token.start


def rename_uses(lines: BlockScanner, name: str, beside: range, text: str) -> Iterator[Edit]:
    """Yield edits that replace each use of `name` with `text`."""
    for place, start in _uses(lines, name, beside):
        yield Edit(start, lines.tokens[place].end, text)
    yield from _in_interpolations(lines, name, text)


def _in_interpolations(lines: BlockScanner, name: str, text: str) -> Iterator[Edit]:
    for token in lines.tokens:
        if token.kind == "text":
            for found in re.finditer(rf"(?<=\{{)(?:self\.|this\.)?{name}(?=\}})", token.word):
                written = text.replace('"', '\\"')
                yield Edit(token.start + found.start(), token.start + found.end(), written)


def _is_assigned(lines: BlockScanner, name: str, beside: range) -> bool:
    return any(lines.word(place + 1) in _ASSIGNS for place, _ in _uses(lines, name, beside))


def _slot_of(lines: BlockScanner, made: Declared, beside: range) -> tuple[str, list[Edit]]:
    """Return a slot's declaration and the edits to its uses. A scalar is stored under a key."""
    name, kind, first = made
    uses = [u for u in _uses(lines, name, beside) if lines.word(u[0] + 1) != "."]
    if kind.partition("<")[0] in ("Map", "List") or not uses:
        return f"{name}: {kind}", []
    first = first.rstrip(";") or _FIRST.get(kind, "()")
    now = f'({name}.get("value") ?? {first})'
    edits = list(_in_interpolations(lines, name, now))
    for place, start in uses:
        sign, end = lines.word(place + 1), lines.tokens[place + 1].end
        if sign not in _ASSIGNS:
            edits.append(Edit(start, lines.tokens[place].end, now))
        elif sign in ("++", "--"):
            edits.append(Edit(start, end, f'{name}.set("value", {now} {sign[0]} 1)'))
        else:
            value = ForeignParser(lines.text, place + 2).expression()
            loose = sign != "=" and value.kind in ("op", "choice")
            begin = f'{name}.set("value", ' + f"{now} {sign[0]} " * (sign != "=") + "(" * loose
            edits += [
                Edit(start, value.start, begin),
                Edit(value.end, value.end, ")" * (1 + loose)),
            ]
    return f"{name}: Map<String, {kind}>", edits


def suggest_slot(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite a field such as `stock: dict[str, int] = {}` in `memory` or a record type."""
    around = lines.around(head)
    section = lines.word(head) in ("invariant", "variants", "}")
    if around not in ("memory", "record", "struct") or section:
        return None
    _, row = lines.row(head)
    properties = _PROPERTIES.search(row.rstrip(",;"))
    bare, said = (row[: properties.start()], properties[1]) if properties else (row, "")
    if found := _PROPERTY_BEFORE.match(bare):
        bare, said = bare[found.end() :], f"[{found[1]}]"
    made = parse_declaration(bare)
    if made is None:
        return None
    start = lines.start(head)
    text, uses = f"{made[0]}: {made[1]}", list[Edit]()
    if around == "memory":
        text, uses = _slot_of(lines, made, range(start, start + len(row)))
    text += f" {said}" * bool(said)
    if text == row or (made[1] == "Any" and ":" in row and "=" not in row):
        return None
    reason = _SINGLE if uses else _SLOT if around == "memory" else RECORD
    return Suggestion(start, start + len(row), reason, (Edit(start, start + len(row), text), *uses))


def suggest_scalar_slot(text: str, position: int) -> Iterator[Suggestion]:
    """Rewrite a scalar slot that is used like a variable, as in `count += 1`, to a Map slot."""
    lines = BlockScanner(text)
    place = lines.at(position)
    name = lines.word(place + 2 * (lines.word(place) in ("self", "this")))
    found = re.search(
        rf"\bmemory\s*\{{[^{{}}]*?\b({re.escape(name)}\s*:\s*(Int|Float|String|Bool))\b", text
    )
    if found is None or not name.isidentifier():
        return
    try:
        made, uses = _slot_of(lines, (name, found[2], ""), range(*found.span(1)))
    except (ForeignParseError, LookupError):
        return
    if uses:
        token = lines.tokens[place]
        yield Suggestion(token.start, token.end, _SINGLE, (Edit(*found.span(1), made), *uses))


def suggest_cell_instance(text: str, position: int) -> Iterator[Suggestion]:
    """Remove `let mailer = new Mailer()`, where `Mailer` is a cell, and its `mailer.` prefixes."""
    start = text.rfind("\n", 0, position) + 1
    found = _INSTANCE.match(text, start)
    if found is None or found[3] not in declared_names(text).cells:
        return
    uses = re.compile(rf"(?<![\w.]){found[2]}\.(?=\w+\()").finditer(text, found.end())
    edits = (Edit(*found.span(1)), *(Edit(*use.span()) for use in uses))
    reason = "a cell is there once, and its handlers are called by their names alone"
    yield Suggestion(*found.span(1), reason, edits)


def suggest_constant(lines: BlockScanner, head: int) -> Suggestion | None:
    """Move a top-level `MAX = 5` or `todos = {}` into the first cell."""
    cell = _CELL.search(lines.text)
    _, row = lines.row(head)
    made = parse_declaration(row)
    if lines.opener(head) >= 0 or cell is None or made is None or not made[2]:
        return None
    if "=>" in row or lines.word(head) in RECORDS | {"type", "enum"}:
        return None
    place = range(lines.start(head), lines.start(head) + len(row))
    text, uses, reason = _replacement_sections(lines, [made], place)
    edits = (Edit(place.start, place.stop), Edit(cell.end(), cell.end(), f"\n    {text}"), *uses)
    return Suggestion(place.start, lines.tokens[head].end, reason, edits, keeps=True)


def suggest_field(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite fields declared directly in a cell as slots or constants."""
    if lines.around(head) not in CELLS | {"cell"} or lines.word(head + 1) == "{":
        return None  # a name before `{` is a misspelled section
    rows, last = list[Declared](), head
    while lines.word(last) not in SECTIONS | FUNCTIONS | {"}", "@", ""}:
        after, row = lines.row(last)
        made = parse_declaration(row)
        called = "(" in row.partition("=")[0] and "mapping" not in row
        if made is None or called or (made[1] == "Any" and "=" not in row and ":" not in row):
            break
        rows.append(made)
        last = after
    return _in_place(lines, head, rows, lines.tokens[last - 1].end) if rows else None


def suggest_constructor(lines: BlockScanner, head: int) -> Suggestion | None:
    """Replace a constructor that only initializes fields, as in `self.items = {}`, with slots."""
    name = head + (lines.word(head) in ("def", "on"))
    if lines.word(name) not in ("constructor", "__init__") or lines.word(name + 1) != "(":
        return None
    opener = lines.partner(name + 1) + 1
    block = lines.block(opener + 2 * (lines.word(opener) == "->"), head)
    rows = [row.strip() for row in re.split(r"[\n;]", lines.inside(block)) if row.strip()]
    made = [
        parse_declaration(row[5:]) if row.startswith(("self.", "this.")) else None for row in rows
    ]
    fields = [one for one in made if one is not None and one[1] != "Any"]
    return _in_place(lines, head, fields, block.closes) if len(fields) == len(rows) else None


def _in_place(lines: BlockScanner, head: int, rows: Sequence[Declared], end: int) -> Suggestion:
    place = range(lines.start(head), end)
    text, uses, reason = _replacement_sections(lines, rows, place)
    return Suggestion(
        place.start, lines.tokens[head].end, reason, (Edit(place.start, end, text), *uses)
    )


def _replacement_sections(
    lines: BlockScanner, rows: Sequence[Declared], place: range
) -> tuple[str, list[Edit], str]:
    """Return the sections that replace some variables, the edits to their uses, and the reason."""
    slots, sections, edits, reason = list[str](), list[str](), list[Edit](), _FIELDS
    for name, kind, value in rows:
        if re.search(rf"\bmemory\s*\{{[^{{}}]*\b{name}\s*:", lines.text):
            continue
        empty = re.fullmatch(r"(?:new )?[\w<>, ]*(?:\(\)|\[\]|\{\});?", value)
        if value and not empty and not _is_assigned(lines, name, place):
            sections.append(f"const {name} = {value.rstrip(';')}")
            edits += _without_self(lines, name, place)
            reason = f"a constant is declared with `const {name} = …`"
        else:
            text, uses = _slot_of(lines, (name, kind, value), place)
            slots.append(text)
            edits += uses
            edits += _without_self(lines, name, place) if not uses else ()
    if slots:
        sections.insert(0, f"memory {{ {'  '.join(slots)} }}")
    elif not sections:
        reason = "a cell needs no constructor: its slots begin empty"
    return "\n    ".join(sections), edits, _FIELDS if slots else reason


def _without_self(lines: BlockScanner, name: str, beside: range) -> Iterator[Edit]:
    for place, start in _uses(lines, name, beside):
        if start < lines.start(place):
            yield Edit(start, lines.start(place))
