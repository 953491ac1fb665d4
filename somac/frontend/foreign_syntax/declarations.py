"""Suggestions for foreign declarations: fields, functions, records, classes and imports."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from ..text_edits import Edit, apply_edits
from .assertions import suggest_assert_message, suggest_test
from .block_delimiters import BlockScanner, brace_edits
from .config_sections import suggest_setting
from .explanations import Untranslatable
from .expression_parser import ForeignParseError, ForeignParser
from .expression_translator import ForeignTranslator
from .globals_and_fields import (
    RECORD,
    rename_uses,
    suggest_constant,
    suggest_constructor,
    suggest_field,
    suggest_slot,
)
from .keywords import BEFORE, CELLS, FUNCTIONS, SECTIONS
from .tokens import Suggestion
from .type_names import parse_declaration, parts_of, translate_type

_HANDLER = "what a cell can do is a handler: `on name(parameter: Type) { … }`"
_TRIED = (
    "how often a call is tried stands where it is stored: `later charge(id) [tries 3, pause 2s]`"
)
_OF_STORED_CALLS = re.compile(r"\s*(retr(y|ies)|tries|timeout|pause|backoff|rate)\s*\(")
_BLOCK = "a block stands in braces, not behind a colon or in an indentation"
_CELL = "what belongs together is a `cell`"
_RECORDS = frozenset(
    ["struct", "interface", "record", "dataclass", "schema", "model", "defstruct", "type", "enum"]
)
_IMPORTS = frozenset(
    [
        "import",
        "from",
        "use",
        "using",
        "package",
        "pragma",
        "include",
        "require_relative",
        "extern",
        "namespace",
    ]
)

_REQUIRED = re.compile(r"use strict|\brequire\([\"']")
_IMPORT = re.compile(r"(?:from [\w.]+ )?import [\w., ]+")
_STARTED = re.compile(
    r"if __name__|export\s+(?:default\s+\w+;?\Z|\{)|module\.exports|app\.(?:listen|run|use)\("
    r"|(?:\w+\s+)?app\s*=\s*(?:express|Flask|FastAPI)\("
)
_ENUMERATION = re.compile(r"(?:\w+ )*enum\s+(\w+)\s*(?=\{)|class\s+(\w+)\([^()]*Enum\)")


def suggest_declaration(text: str, position: int) -> Iterator[Suggestion]:
    """Yield suggestions for the foreign declarations at or around an offset."""
    lines = BlockScanner(text)
    if not lines.tokens:
        return
    place = min(lines.at(position), len(lines.tokens) - 1)
    in_line = (
        _module_statement,
        _docstring,
        _alias,
        suggest_constant,
        suggest_slot,
        suggest_constructor,
        _interval,
        suggest_assert_message,
        suggest_setting,
    )
    around = (_enumeration, suggest_test, _function, _named_function, _record, _class_declaration)
    for make in (*in_line, *around, suggest_field):
        for head in _heads(lines, place, make not in around):
            try:
                found = make(lines, head)
            except (
                ForeignParseError,
                Untranslatable,
                RecursionError,
                LookupError,
                ValueError,
                StopIteration,
            ):
                continue
            if found is not None and max(e.end for e in found.edits) >= min(position, len(text)):
                yield found
                break


def suggest_import(text: str, position: int) -> Iterator[Suggestion]:
    """Yield a suggestion for `import math` in a handler, where it parses as two names."""
    lines = BlockScanner(text)
    head = lines.line_start(min(lines.at(position), len(lines.tokens) - 1))
    with suppress(ForeignParseError):
        if lines.word(head) in ("import", "from") and (found := _module_statement(lines, head)):
            yield found


def _heads(lines: BlockScanner, place: int, here: bool) -> Iterator[int]:
    """Yield possible declaration starts on a token's line and, unless `here`, on earlier lines."""
    begin = lines.line_start(place)
    heads = (
        k
        for k in (*range(begin, place + 1), *range(-1 if here else begin - 1, -1, -1))
        if lines.first(k) or lines.word(k - 1) in ("{", "}", ";")
    )
    return islice(heads, 60)


def _module_statement(lines: BlockScanner, head: int) -> Suggestion | None:
    """Remove a top-level `import json`, `export default Shop` or `app.listen(3000)`."""
    word = lines.word(head)
    stop, row = lines.row(head)
    own = re.fullmatch(r'use\s+(?:"[^"]*"|[\w:./]+)', row) and not re.match(
        r"use\s+(?:std|crate|super)\b", row
    )
    inside = lines.opener(head) >= 0 and not _IMPORT.fullmatch(row)
    if inside or own:
        return None
    end = lines.tokens[stop - 1].end
    if word in _IMPORTS or _REQUIRED.search(row):
        reason = "builtins need no import, and files of the program come with `use lib::name`"
    elif _STARTED.match(row):
        reason = "a program is its cells alone: `soma run` and `soma serve` start it"
        end = lines.block(stop - 1, head).closes if row.endswith(":") else end
    else:
        return None
    start = lines.start(head)
    return Suggestion(start, lines.tokens[head].end, reason, (Edit(start, end, ""),))


def _docstring(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite the docstring of a file or cell as `//` comments."""
    token = lines.tokens[head]
    if token.word[:3] not in ('"""', "'''") or lines.around(head) not in ("", "cell"):
        return None
    rows = (f"// {row.strip()}".rstrip() for row in token.word[3:-3].strip().split("\n"))
    edit = Edit(token.start, token.end, f"\n{lines.margin(head)}".join(rows))
    return Suggestion(
        token.start, token.end, "what something is for stands in `//` comments", (edit,)
    )


def _interval(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `setInterval(() => sweep(), 5000)` in a cell as `every`."""
    if lines.word(head) != "setInterval" or lines.around(head) != "cell":
        return None
    call = ForeignParser(lines.text, head).expression()
    done, pause = call.parts
    body = done.parts[0] if done.kind == "function" else done
    written = lines.text[body.start : body.end] + "()" * (done.kind == "name")
    made = f"every {ForeignTranslator(lines.text).free(pause)}ms {{ {written} }}"
    reason = "what a cell does again and again stands in `every 5s { … }`"
    return Suggestion(
        call.start, lines.tokens[head].end, reason, (Edit(call.start, call.end, made),)
    )


def _alias(lines: BlockScanner, head: int) -> Suggestion | None:
    """Inline a type alias such as `type Id = string` or `type Status = "open" | "closed"`."""
    _, row = lines.row(head)
    found = re.fullmatch(r"(?:export\s+)?type\s+(\w+)\s*=\s*([^{]+)", row)
    if found is None or lines.opener(head) >= 0:
        return None
    kind = "String" if found[2][0] in "\"'" else translate_type(found[2])
    place = range(lines.start(head), lines.start(head) + len(row))
    edits = (Edit(place.start, place.stop), *rename_uses(lines, found[1], place, kind))
    reason = f"types have no second names: this one is `{kind}`"
    return Suggestion(place.start, lines.tokens[head].end, reason, edits)


def _enumeration(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `enum Color { Red, Green = 2 }` or `class Color(Enum): RED = 1` as variants."""
    start = lines.start(head)
    found = _ENUMERATION.match(lines.text, start)
    if found is None:
        return None
    name = found[1] or found[2]
    block = lines.block(lines.at(found.end()), head)
    names = re.findall(r"(?:\A|[,\n])\s*(\w+)", lines.inside(block))
    listed = ", ".join(one[:1].upper() + one[1:] for one in names)
    edits = [Edit(start, block.closes, f"cell type {name} {{ variants {{ {listed} }} }}")]
    for use in re.finditer(rf"\b{name}(?:\.|::)(\w)(\w*)", lines.text):
        variant = use[1].upper() + use[2]
        opens = lines.text.startswith(" {", use.end())  # the brace would begin a record
        edits.append(Edit(use.start(), use.end(), f"({variant})" if opens else variant))
    reason = "an enumeration is a type with `variants`, which are written without its name"
    return Suggestion(start, lines.tokens[head].end, reason, tuple(edits))


# --- functions --------------------------------------------------------------------------------


def _function(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite a function declaration as a handler.

    Examples: `def total(items, rate=2):`, `async Task<int> Total(int x) {`, `func total(n int) int
    {`.
    """
    text, place = lines.text, head
    while lines.word(place) in BEFORE and lines.word(place + 1) != "(":
        place += 1
    keyword = lines.word(place) in FUNCTIONS | {"defp", "on", "void"}
    if not keyword and lines.around(head) not in CELLS | {"cell", "impl", ""}:
        return None
    if lines.word(place) in SECTIONS - {"on"} or lines.word(place) in (
        "if",
        "for",
        "while",
        "return",
        "else",
        "match",
    ):
        return None
    opener = place
    if lines.word(place) == "func" and lines.word(place + 1) == "(":  # Go: the receiver
        opener = lines.partner(place + 1) + 1
    while lines.word(opener) != "(":
        if lines.first(opener + 1) or lines.word(opener) in ("{", "=", ":", "}"):
            return _bare_function(lines, head, place) if keyword else None
        opener += 1
    name = lines.tokens[opener - 1]
    generic = lines.word(opener - 1) == ">"
    if generic:
        name = next(t for t in lines.tokens[place + 1 : opener] if t.kind == "name")
    apart = lines.tokens[opener].start != name.end and not generic and not keyword
    if name.kind != "name" or apart or name.word in FUNCTIONS:
        return None
    close = lines.partner(opener)
    if lines.word(close + 1) == "[" and (stored := _retry_annotation(lines, close + 1)):
        return stored
    after, result = _result(lines, close + 1)
    if lines.word(after) not in ("{", ":", "=", "=>", "do", ",") and not lines.first(after):
        return None
    if not keyword and lines.word(after) != "{" and lines.word(after) != "=>":
        return None
    listed = _parameters(
        text[lines.tokens[opener].end : lines.start(close)], lines.word(place) == "func"
    )
    wanted = name.word[:1].lower() + name.word[1:]
    made = f"on {wanted}({', '.join(listed)}){result}"
    start = lines.start(head)
    edits = [Edit(start, lines.tokens[after - 1].end, made), *_braces(lines, after, head)]
    if lines.word(opener + 1) == "{" == lines.word(after):  # `on add({ a, b }: Map) {`
        inside = text[lines.start(opener + 1) : lines.tokens[lines.partner(opener + 1)].end]
        end = lines.tokens[after].end
        edits.append(Edit(end, end, f"\n{lines.margin(head)}    let {inside} = given\n"))
    if lines.around(head) == "on":
        return _hoist_function(lines, head, after, edits)
    if (
        "".join(text[start : lines.tokens[after - 1].end].split()) == "".join(made.split())
        and len(edits) == 1
    ):
        return None
    if name.word in ("constructor", "__init__", "initialize", "new") and not listed:
        wanted = "init"
        edits[0] = Edit(start, lines.tokens[after - 1].end, "on init()")
    return Suggestion(
        start,
        max(name.end, start + 1),
        _reason(lines, place, text[lines.tokens[opener].end : lines.start(close)], made),
        tuple(edits),
    )


def _retry_annotation(lines: BlockScanner, opener: int) -> Suggestion | None:
    """Remove job options from a handler's annotations, as in `[outside, retry(3)]`."""
    first, last = lines.tokens[opener], lines.tokens[lines.partner(opener)]
    properties = parts_of(lines.text[first.end : last.start])
    kept = [one.strip() for one in properties if not _OF_STORED_CALLS.match(one)]
    if len(kept) == len(properties):
        return None
    left = f" [{', '.join(kept)}]" if kept else ""
    edits = (Edit(lines.tokens[opener - 1].end, last.end, left),)
    return Suggestion(first.start, last.end, _TRIED, edits)


def _hoist_function(
    lines: BlockScanner, head: int, after: int, edits: list[Edit]
) -> Suggestion | None:
    """Move a function nested in a handler to the level of the cell."""
    outer = lines.opener(head)
    while not lines.first(outer):
        outer -= 1
    closes = lines.tokens[lines.partner(after)].end if lines.word(after) == "{" else 0
    start, end = lines.start(head), max(closes, *(e.end for e in edits))
    moved = apply_edits(
        lines.text[start:end], [Edit(e.start - start, e.end - start, e.text) for e in edits]
    )
    put = Edit(lines.start(outer), lines.start(outer), f"{moved}\n{lines.margin(outer)}")
    reason = "a handler stands beside the others in its cell, not inside of one"
    return Suggestion(start, lines.tokens[head].end, reason, (put, Edit(start, end, "")))


def _reason(lines: BlockScanner, place: int, parameters: str, made: str) -> str:
    if lines.word(place) != "on":
        return _HANDLER
    if found := re.match(r"\s*&?(?:mut )?(self|this)\b", parameters):
        return f"there is no `{found[1]}`: slots and handlers are called by their names"
    if any(":" not in part for part in parts_of(parameters)):
        return "every parameter has a type: `name: Type`"
    if "".join(parameters.split()) not in "".join(made.split()):
        return "types are written `Int`, `String`, `List<Int>`, `Map<String, Int>`, and `Int?`"
    return _HANDLER if "=>" in lines.text[lines.start(place) :].split("\n")[0] else _BLOCK


def _bare_function(lines: BlockScanner, head: int, place: int) -> Suggestion | None:
    """Rewrite a function without a parameter list, such as `def total` or `on total {`."""
    name = lines.tokens[place + 1]
    opens = lines.first(place + 2) or lines.word(place + 2) in ("{", ":")
    if lines.word(place) not in ("def", "on") or name.kind != "name" or not opens:
        return None
    start = lines.start(head)
    edits = [Edit(start, name.end, f"on {name.word}()"), *_braces(lines, place + 2, head)]
    if lines.word(place + 2) == "{":
        edits = [Edit(start, lines.start(place + 2), f"on {name.word}() ")]
    return Suggestion(start, name.end, _HANDLER, tuple(edits))


def _result(lines: BlockScanner, place: int) -> tuple[int, str]:
    """Return the token that starts a function's body, and its result type and annotations."""
    first = place
    marked = lines.word(place) in ("->", ":") and not lines.first(place + 1)
    place += marked
    begin = place
    while not lines.first(place) and lines.word(place) not in ("{", ":", "=", "=>", "do"):
        if lines.word(place) == "," and lines.word(place + 1) == "do":
            break
        place = lines.partner(place) + 1 if lines.word(place) in ("(", "[") else place + 1
    if marked and place == begin and lines.word(place) == "{" and lines.word(first) == "->":
        return place, ""
    said = lines.text[lines.start(begin) : lines.tokens[place - 1].end] if place > begin else ""
    properties = re.search(r"(?:\A|(?<=[\w>?]) )(\[[a-z].*\])\Z", said)
    said = said[: properties.start()] if properties else said
    said = re.sub(
        r"\bthrows?\s+[\w.]+|\b(?:public|private|internal|external|view|pure|payable|returns|override|const|async|noexcept|virtual|where.*)\b",
        "",
        said,
    )
    said = re.sub(r"^\s*\(([^,]*)\)\s*$", r"\1", said).strip()
    kind = translate_type(said)
    arrow = f" -> {kind}" * (kind not in ("Any", "Any?", "()"))
    return place, arrow + (f" {properties[1]}" if properties else "")


def _parameters(text: str, go: bool) -> list[str]:
    """Translate a parameter list, giving each parameter a type."""
    made: list[str] = []
    parts = parts_of(text)
    for number, part in enumerate(parts):
        bare = part.strip()
        if re.match(r"(?:&|\*|mut\b|\s)*(?:self|this|cls)\b(?!\s+\w)", bare) or bare in ("/", "*"):
            continue
        found = ("given", "Map", "") if bare.startswith("{") else parse_declaration(bare, go=go)
        if found is None:
            raise ForeignParseError(bare)
        name, kind, value = found
        if go and re.fullmatch(r"\w+", bare):  # Go: `a, b int`
            later = next(
                (parse_declaration(p, go=True) for p in parts[number + 1 :] if " " in p.strip()),
                None,
            )
            kind = later[1] if later else kind
        literal = re.fullmatch(r"-?[0-9.]+|\"[^\"]*\"|'[^']*'|true|false|True|False", value)
        if literal:
            value = f'"{value[1:-1]}"' if value[0] in "\"'" else value.lower()
        if value and not literal:  # `= None`, `= []`
            kind, value = f"{kind.rstrip('?')}?", ""
        if re.match(r"\*", bare):
            kind = "Map" if bare.startswith("**") else "List"
        made.append(f"{name}: {kind}" + (f" = {value}" if value else ""))
    return made


def _braces(lines: BlockScanner, place: int, head: int) -> list[Edit]:
    """Return the edits that enclose a function body in braces."""
    word = lines.word(place)
    if word == "{":
        return []
    if word == "," and lines.word(place + 1) == "do":  # Elixir: `, do: a + b`
        _, row = lines.row(place + 3)
        end = lines.start(place + 3) + len(row)
        return [
            Edit(lines.tokens[place - 1].end, lines.start(place + 3), " { "),
            Edit(end, end, " }"),
        ]
    if word in ("=", "=>"):
        if lines.word(place + 1) == "{":
            return [Edit(lines.start(place), lines.tokens[place].end, "")]
        _, row = lines.row(place + 1)
        last = lines.start(place + 1) + len(row)
        end = last - row.endswith(";")
        return [Edit(lines.start(place), lines.tokens[place].end, "{"), Edit(end, last, " }")]
    block = lines.block(place, head)
    return brace_edits(lines, block, head)


def _named_function(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `const total = (a, b) => a + b` in a cell body as a handler."""
    place = head + (lines.word(head) in ("const", "let", "var", "val"))
    if lines.around(head) not in ("cell", "class") or lines.word(place + 1) not in ("=", ":"):
        return None
    first = place + 2 + (lines.word(place + 2) == "async")
    if lines.word(first) == "(":
        close = lines.partner(first)
        inner, arrow = lines.text[lines.tokens[first].end : lines.start(close)], close + 1
        while lines.word(arrow) != "=>" and not lines.first(arrow):
            arrow += 1
    elif lines.word(first) == "lambda":
        arrow = next(k for k in range(first, lines.line_stop(first)) if lines.word(k) == ":")
        inner = lines.text[lines.tokens[first].end : lines.start(arrow)]
    elif lines.word(first + 1) == "=>":
        inner, arrow = lines.word(first), first + 1
    elif lines.word(first) == "function":
        close = lines.partner(first + 1)
        inner, arrow = lines.text[lines.tokens[first + 1].end : lines.start(close)], close
    else:
        return None
    start = lines.start(head)
    made = f"on {lines.word(place)}({', '.join(_parameters(inner, False))}) "
    if lines.word(arrow + 1) == "{":
        edits = [Edit(start, lines.start(arrow + 1), made)]
    else:
        _, row = lines.row(arrow + 1)
        end = lines.start(arrow + 1) + len(row)
        edits = [
            Edit(start, lines.start(arrow + 1), f"{made}{{ "),
            Edit(end - row.endswith(";"), end, " }"),
        ]
    return Suggestion(start, lines.tokens[place].end, _HANDLER, tuple(edits))


# --- records and cells ------------------------------------------------------------------------


def _record(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite a record declaration as a `cell type`.

    Examples: `@dataclass class X: …`, `type X struct { … }`, `interface X { … }`, `data class
    X(…)`.
    """
    text, place, marks = lines.text, head, ""
    while (
        lines.word(place) in ("@", "#")
        or lines.word(place)[:1] == "@"
        or lines.word(place) in BEFORE
    ):
        marks += lines.word(place) + lines.word(place + 1) * (lines.word(place) == "@")
        place = lines.line_stop(place) if lines.word(place)[:1] in ("@", "#") else place + 1
    word, name, opener = lines.word(place), lines.word(place + 1), place + 2
    if (
        word in SECTIONS
        or not name[:1].isalpha()
        or word not in _RECORDS | {"class", "CREATE", "create"}
    ):
        return None
    if word.lower() == "create":
        name, opener = lines.word(place + 2), place + 3
    while lines.word(opener) in ("struct", "interface", "=", "extends", "implements", "record") or (
        lines.word(opener - 1) in ("extends", "implements")
    ):
        opener += 1
    based = (
        lines.text[lines.start(opener) : lines.start(lines.partner(opener) + 1)]
        if lines.word(opener) == "("
        else ""
    )
    start = lines.start(head)
    if (
        word == "class" and based and "data" in marks + lines.text[start : lines.start(place)]
    ) or word in ("record", "CREATE", "create"):
        close = lines.partner(opener)
        inner, closes = text[lines.tokens[opener].end : lines.start(close)], lines.tokens[close].end
        if lines.word(close + 1) in ("{", ";"):
            closes = lines.tokens[
                lines.partner(close + 1) if lines.word(close + 1) == "{" else close + 1
            ].end
        rows = parts_of(inner)
    else:
        if based:
            opener = lines.partner(opener) + 1
        block = lines.block(opener, place)
        inner, closes = text[block.start : block.end], block.closes
        rows = _rows(inner)
        plain = word == "class" and "dataclass" not in marks
        does = re.search(r"\b(?:def|fun|func|function|on)\b|\(", inner) is not None
        if plain and does and not re.search("Model|Tuple|Dict|Struct|Schema", based):
            return None
    made = _fields(rows, word == "type" and "struct" in text[start : lines.start(opener)])
    if word == "enum" or not made:
        return None
    written = f"cell type {name[:1].upper()}{name[1:]} {{ {', '.join(made)} }}"
    return Suggestion(start, lines.tokens[place].end, RECORD, (Edit(start, closes, written),))


def _rows(inner: str) -> list[str]:
    """Split a record body into fields, at newlines or at commas."""
    lines = [row.strip() for row in re.split(r"[\n;]", inner)]
    rows = [row for row in lines if row and not row.startswith(("#", "//", "@"))]
    if len(rows) == 1:
        return parts_of(inner)
    if all(row.count(",") for row in rows[:-1]) and "<" not in inner and "[" not in inner:
        return parts_of(" ".join(rows))
    return rows


def _fields(rows: list[str], go: bool) -> list[str]:
    """Translate field declarations. Return an empty list if any row is not a field."""
    made = []
    for row in rows:
        found = parse_declaration(row, go=go)
        if found is None:
            return []
        name, kind, value = found
        if value in ("None", "null", "nil"):
            kind = f"{kind.rstrip('?')}?"
        made.append(f"{name}: {kind}")
    return made


def _class_declaration(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `class Shop extends Base {`, `contract Shop {` or `defmodule Shop do` as a cell."""
    place = head
    while lines.word(place) in BEFORE or lines.word(place)[:1] == "@":
        place = lines.line_stop(place) if lines.word(place)[:1] == "@" else place + 1
    if (
        lines.word(place) not in CELLS | {"defmodule", "struct"}
        or lines.tokens[place + 1].kind != "name"
    ):
        return None
    opener = place + 2
    while lines.word(opener) not in ("{", ":", "do") and not lines.first(opener):
        opener = lines.partner(opener) + 1 if lines.word(opener) in ("(", "[") else opener + 1
    if lines.word(opener) == ":" and not lines.first(opener + 1):  # C#: `class A : B {`
        while lines.word(opener) != "{":
            opener += 1
    start = lines.start(head)
    made = Edit(start, lines.tokens[opener - 1].end, f"cell {lines.word(place + 1)}")
    return Suggestion(start, lines.tokens[place].end, _CELL, (made, *_braces(lines, opener, head)))
