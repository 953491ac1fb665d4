"""Suggestions for foreign loops."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from ..text_edits import Edit
from .block_delimiters import BlockScanner, ForeignBlock, brace_edits, make_suggestion, reindent
from .explanations import ATOM
from .expression_parser import ForeignNode, ForeignParseError, ForeignParser
from .expression_translator import ForeignTranslator
from .tokens import Suggestion

_DECLARING = frozenset(
    ["const", "let", "var", "final", "auto", "mut", "int", "String", "string", "long", "double"]
)
_LOOP = "a loop is `for x in xs { … }`, over numbers `for i in range(0, n) { … }`"
_PAIR = "a loop has one variable: get the other value in its block"
_COUNTED = re.compile(
    r"\(?\s*(?:let|var|int|const|auto|long)?\s*(\w+)\s*:?=\s*([^;]+);\s*\1\s*(<=?|!=)\s*([^;]+);\s*(?:\1\s*\+\+|\+\+\s*\1|\1\s*\+=\s*1)\s*\)?\s*(?=\{)"
)

_AS = re.compile(r"foreach\s*\(\s*(.+?)\s+as\s+(?:\$?(\w+)\s*=>\s*)?\$?(\w+)\s*\)\s*\{")


class _LoopHeader(NamedTuple):
    """The parsed header of a `for` loop: its variables and its iterable."""

    names: tuple[str, ...]
    source: ForeignNode
    place: int  # index of the next token
    go: bool  # uses Go's `:= range`
    usual: bool  # already in Soma's syntax


def suggest_for_loop(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `for (const x of xs)`, `for k, v in m.items()` or `for _, x := range xs`."""
    text, start = lines.text, lines.start(head)
    if found := _COUNTED.match(text, lines.tokens[head].end + 1):
        high = found[4].strip() + " + 1" * (found[3] == "<=")
        made = f"for {found[1]} in range({found[2].strip()}, {high}) "
        return make_suggestion(lines, head, _LOOP, Edit(start, found.end(), made))
    if found := _AS.match(text, start):  # PHP
        source, key, name = found.groups()
        made = f"for {key or name} in {source}{'.keys' if key else ''} {{"
        made += f"\n{lines.margin(head)}    let {name} = {source}.get({key})" if key else ""
        return make_suggestion(lines, head, _LOOP, Edit(start, found.end(), made))
    read = _read_head(lines, head)
    if read is None:
        return _while(lines, head) if lines.word(head) == "for" else None
    if read.usual and lines.word(head + 2) == "in" and lines.word(read.place) == "{":
        return _slot_iteration(lines, read)
    variable, items, bound = _iteration_parts(
        ForeignTranslator(text), read.source, read.names, read.go, text
    )
    made = f"for {variable} in {items}"
    edits = _with_bound(lines, lines.block(read.place, head), head, made, bound)
    return make_suggestion(lines, head, _PAIR if bound else _LOOP, *edits)


def _read_head(lines: BlockScanner, head: int) -> _LoopHeader | None:
    opened = lines.word(head + 1) == "(" and not _pair_in_bracket(lines, head + 1)
    reader = ForeignParser(lines.text, head + 1 + opened, closures=False)
    if reader.word == "{" or (reader.word in ("(", "[") and not _names_ahead(lines, reader.place)):
        return None
    while reader.word in _DECLARING and reader.ahead().word not in ("in", "of", ",", ":"):
        reader.take()
    if reader.token.kind == reader.ahead().kind == "name" and reader.ahead().word not in (
        "in",
        "of",
    ):
        reader.take()  # skip the type
    colon = go = False
    try:
        names = reader.names()
        go = reader.has(":=") and reader.has("range")
        if not go:
            colon = reader.word == ":"
            reader.take("in", "of", ":")
    except ForeignParseError:
        return None
    reader.depth += opened
    source = reader.expression()
    reader.depth -= opened
    if opened:
        reader.take(")")
    usual = not (go or colon or opened) and len(names) == 1 and names[0][0] != "."
    return _LoopHeader(names, source, reader.place, go, usual and lines.word(head) == "for")


def _slot_iteration(lines: BlockScanner, read: _LoopHeader) -> Suggestion | None:
    """Fix `for order in orders {`, where `orders` is a slot and so not iterable."""
    writer, source = ForeignTranslator(lines.text), read.source
    if source.kind != "name" or writer.kind(source) != "slot":
        return None
    listed = writer.names.slots[source.word] in ("List", "Set")
    what = "list" if listed else "values" if source.word.startswith(read.names[0]) else "keys"
    reason = f"a slot is no value: write `{source.word}.values`, `{source.word}.keys` …"
    edit = Edit(source.start, source.end, f"{source.word}.{what}")
    return make_suggestion(lines, read.place - 1, reason, edit)


def _with_bound(
    lines: BlockScanner, block: ForeignBlock, head: int, made: str, bound: list[str]
) -> Iterator[Edit]:
    """Yield edits that replace a loop's header and start its body with the `bound` statements."""
    text, margin = lines.text, f"{lines.margin(head)}    "
    start, opens = lines.start(head), _trimmed(text, block.opens)
    below = "\n" in text[block.opens : block.start] or text[block.start :].lstrip(" \t")[:1] == "\n"
    gap = f"\n{margin}" if below else " "
    inner = "".join(f"{gap}{b}" for b in bound)
    if text[block.opens] == "{":
        yield Edit(start, opens, made)
        if bound:
            yield Edit(block.start, block.start, inner)
        return
    opening, closing = brace_edits(lines, block, head)
    yield Edit(start, opening.end, f"{made} {{{inner}{'' if below else ' '}")
    yield closing


def _trimmed(text: str, position: int) -> int:
    """Return the offset after the last non-whitespace character before `position`."""
    return len(text[:position].rstrip())


def _pair_in_bracket(lines: BlockScanner, place: int) -> bool:
    """Return whether the parentheses hold only the variables, as in `for (k, v) in m {`."""
    close = lines.partner(place)
    return lines.word(close + 1) in ("in", "of")


def _names_ahead(lines: BlockScanner, place: int) -> bool:
    close = lines.partner(place)
    return lines.word(close + 1) in ("in", "of", ":", ":=")


def _iteration_parts(
    writer: ForeignTranslator, source: ForeignNode, names: tuple[str, ...], go: bool, text: str
) -> tuple[str, str, list[str]]:
    """Return the loop variable, the iterable, and `let` statements for the other names."""
    if go and len(names) == 1:  # `for i := range xs` yields indexes
        whole = writer.free(source)
        number = source.kind == "number" or writer.kind(source) == "number"
        mapped = writer.kind(source) == "map"
        return (
            names[0],
            f"{whole}.keys" if mapped else f"range(0, {whole if number else f'len({whole})'})",
            [],
        )
    if names[0][0] == ".":
        return "item", writer.free(source), [f"let {n[1:]} = item.{n[1:]}" for n in names]
    if len(names) == 1:
        return names[0], writer.free(source), []
    inner = source
    called = inner.kind in ("method", "call") and inner.word.lower() in (
        "items",
        "entries",
        "enumerate",
        "iter",
        "iteritems",
        "withindex",
        "each_with_index",
        "itermut",
        "iter_mut",
    )
    numbered = (inner.kind == "call" and inner.word == "enumerate") or (
        inner.kind == "method" and inner.word in ("enumerate", "withIndex")
    )
    if writer.source(inner).startswith("Object.entries("):
        inner = inner.parts[1]
    elif called:
        inner = inner.parts[0] if inner.parts else inner
        if inner.kind in ("method", "call") and inner.word in ("iter", "entries") and inner.parts:
            inner = inner.parts[0]
    whole = writer.at(inner, ATOM)
    if source.kind == "call" and source.word == "zip":
        return (
            "pair",
            writer.free(source),
            [f"let {names[0]} = pair.left", f"let {names[1]} = pair.right"],
        )
    kind = writer.kind(inner)
    listed = numbered or (go and kind not in ("map", "slot")) or kind == "list"
    if listed:
        if names[0] == "_":
            return names[1], whole, []
        first, second = (names[1], names[0]) if source.word == "each_with_index" else names[:2]
        if source.kind == "call" and len(source.parts) == 2:  # `enumerate(xs, 1)`
            low = writer.free(source.parts[1])
            item = f"let {second} = {whole}.get({first} - {low})"
            return first, f"range({low}, len({whole}) + {low})", [item]
        return first, f"range(0, len({whole}))", [f"let {second} = {whole}.get({first})"]
    if names[0] == "_":
        return names[1], f"{whole}.values", []
    if names[1] == "_":
        return names[0], f"{whole}.keys", []
    return names[0], f"{whole}.keys", [f"let {names[1]} = {whole}.get({names[0]})"]


def suggest_with_open(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite Python's `with open("a.txt") as f:` to use `read_file` and `write_file`."""
    reader = ForeignParser(lines.text, head + 1)
    source = reader.expression()
    name = reader.take().word if reader.has("as") else "held"
    reader.take(":")
    if source.word == "open" and source.parts:
        block, path = lines.block(reader.place - 1, head), ForeignTranslator(lines.text).free(
            source.parts[0]
        )
        body = reindent(lines.inside(block), lines.margin(head))
        body = re.sub(rf"\b{name}\.write\(", lambda _: f"write_file({path}, ", body)
        body = re.sub(rf"\b{name}\b(?:\.read\(\))?", lambda _: f"read_file({path})", body)
        reason = "files are read and written at once: `read_file(path)`, `write_file(path, text)`"
        return make_suggestion(lines, head, reason, Edit(lines.start(head), block.closes, body))
    made = f"let {name} = {lines.text[source.start : source.end]}"
    reason = "there is nothing to close: files are read at once, by `read_file(path)`"
    return make_suggestion(lines, head, reason, Edit(lines.start(head), reader.last, made))


def suggest_infinite_loop(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `loop { … }` or `loop do … end` as `while true`."""
    if lines.word(head + 1) not in ("{", "do", ":"):
        return None
    reason = "a loop without an end is `while true { … }`"
    block = lines.block(head + 1, head)
    named = Edit(lines.start(head), lines.tokens[head].end, "while true")
    return make_suggestion(lines, head, reason, named, *brace_edits(lines, block, head))


def _while(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite Go's `for { … }` or `for n > 0 { … }` as `while`."""
    if lines.word(head + 1) == "{":
        return make_suggestion(
            lines,
            head,
            "a loop without an end is `while true { … }`",
            Edit(lines.start(head), lines.tokens[head].end, "while true"),
        )
    reader = ForeignParser(lines.text, head + 1, closures=False)
    reader.expression()
    if reader.word != "{":
        return None
    return make_suggestion(
        lines,
        head,
        "a loop with a condition is `while c { … }`",
        Edit(lines.start(head), lines.tokens[head].end, "while"),
    )


def suggest_for_each(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `xs.forEach(x => { … })`, `xs.each do |x| … end` or `3.times { … }` as `for`."""
    begin = head
    while begin and not lines.tokens[begin].first and lines.word(begin - 1) not in ("{", "}", ";"):
        begin -= 1
    reader = ForeignParser(lines.text, begin)
    node = reader.expression()
    if node.kind != "method" or node.word != lines.word(head) or node.parts[-1].kind != "function":
        return None
    function, target = node.parts[-1], node.parts[0]
    names = function.names or ("_x",)
    bound: list[str]
    writer = ForeignTranslator(lines.text)
    if node.word == "times":
        variable, items, bound = (
            names[0] if names != ("it",) else "_i",
            f"range(0, {writer.free(target)})",
            [],
        )
    elif node.word in ("upto", "downto", "step"):
        variable, items, bound = (
            names[0],
            f"range({writer.free(target)}, {writer.free(node.parts[1])} + 1)",
            [],
        )
    elif len(names) == 2:
        if writer.kind(target) in ("map", "slot") and node.word != "each_with_index":
            if "=>" in writer.source(function):  # JavaScript: `m.forEach((value, key) => …)`
                names = names[::-1]
            variable, items, bound = _iteration_parts(writer, target, names, False, lines.text)
        else:
            whole = writer.at(target, ATOM)
            variable, items = names[1], f"range(0, len({whole}))"
            bound = [f"let {names[0]} = {whole}.get({names[1]})"]
    else:
        variable, items, bound = _iteration_parts(writer, target, names, False, lines.text)
    body = function.parts[0]
    margin = f"{lines.margin(begin)}    "
    if body.kind != "statements":
        inner = f" {' '.join([*bound, writer.source(body)])} "
    elif "\n" in writer.source(body).strip():
        rows = [*bound, reindent(writer.source(body).strip(), margin)]
        inner = f"\n{margin}" + f"\n{margin}".join(rows) + f"\n{lines.margin(begin)}"
    else:
        inner = f" {' '.join([*bound, writer.source(body).strip()])} "
    text = f"for {variable} in {items} {{{inner}}}"
    return make_suggestion(
        lines, head - 1, _LOOP, Edit(node.start, node.end, text)
    )  # reported at the dot


def suggest_numeric_for(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite Lua's `for i = 1, 3 do` or Basic's `for i = 1 to 3`."""
    if lines.word(head + 2) != "=":
        return None
    reader, writer = ForeignParser(lines.text, head + 3, closures=False), ForeignTranslator(
        lines.text
    )
    low = reader.expression()
    reader.take(",", "to")
    high = reader.expression()
    made = f"for {lines.word(head + 1)} in range({writer.free(low)}, {writer.at(high, ATOM)} + 1)"
    block = lines.block(reader.place, head)
    return make_suggestion(
        lines,
        head,
        _LOOP,
        Edit(lines.start(head), high.end, made),
        *brace_edits(lines, block, head),
    )
