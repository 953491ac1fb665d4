"""Suggestions for foreign conditionals, in block or postfix form."""

from __future__ import annotations

import re
from contextlib import suppress

from ..text_edits import Edit
from .block_delimiters import BlockScanner, brace_edits, make_suggestion
from .explanations import Untranslatable
from .expression_parser import ForeignParser
from .expression_translator import ForeignTranslator
from .tokens import Suggestion

_ASKED = re.compile(r"if\s+(\w+)\s*,\s*(\w+)\s*:=\s*([^;\n]+);\s*(!?)\2\s*(?=\{)")
_BIND = "a value is bound first, then asked for: `let x = …`, `if x != () { … }`"
_BRACES = "a block stands in braces, not behind a colon or in an indentation"
_AFTER = "a condition stands before what it decides: `if c { … }`"


def suggest_guard(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite Swift's `guard ok else { … }` as a negated `if`."""
    reader = ForeignParser(lines.text, head + 1, closures=False)
    condition = reader.expression()
    reader.take("else")
    made = f"if !({ForeignTranslator(lines.text).free(condition)})"
    reason = "`guard c else { … }` is written `if !(c) { … }`"
    return make_suggestion(lines, head, reason, Edit(lines.start(head), reader.last, made))


def suggest_if_let(lines: BlockScanner, head: int) -> Suggestion | None:
    """Split a binding in a condition into a `let` and an `if`.

    Examples: `if let Some(x) = f() {`, `if (x := f()) is not None:`, `guard let x = f() else {`.
    """
    text, margin = lines.text, lines.margin(head)
    place = head + 1 + (lines.word(head + 1) == "(")
    if lines.word(place) in ("let", "var", "val"):
        found = re.compile(r"(?:Some|Ok)\s*\(\s*(?:mut\s+)?(\w+)\s*\)|(\w+)").match(
            text, lines.start(place + 1)
        )
        equals = next(k for k in range(place, lines.line_stop(place)) if lines.word(k) == "=")
        reader = ForeignParser(text, equals + 1, closures=False)
        source = reader.expression()
        name = (found[1] or found[2]) if found else "found"
        sign = "==" if lines.word(head) == "guard" else "!="
        stop = (
            reader.place + (lines.word(reader.place) == ")") + (lines.word(reader.place) == "else")
        )
        made = f"let {name} = {ForeignTranslator(text).free(source)}\n{margin}if {name} {sign} () "
        return make_suggestion(lines, head, _BIND, Edit(lines.start(head), lines.start(stop), made))
    stop = lines.line_stop(head)
    if found := _ASKED.match(text, lines.start(head)):  # Go: `if n, ok := stock[id]; ok {`
        name, value, denied = found[1], found[3], found[4]
        made = f"let {name} = {value}\n{margin}if {name} {'==' if denied else '!='} () "
        return make_suggestion(lines, head, _BIND, Edit(found.start(), found.end(), made))
    if lines.word(place + 1) == ":=":
        semicolon = next((k for k in range(place, stop) if lines.word(k) == ";"), None)
        close = lines.partner(head + 1) if place == head + 2 else None
        end = semicolon if semicolon is not None else close
        if end is None:
            return None
        value = text[lines.start(place + 2) : lines.tokens[end - 1].end]
        made = f"let {lines.word(place)} = {value}\n{margin}if " + (
            f"{lines.word(place)} " if semicolon is None else ""
        )
        behind = lines.tokens[end].end
        return make_suggestion(
            lines,
            head,
            _BIND,
            Edit(lines.start(head), behind + (text[behind : behind + 1] == " "), made),
        )
    return None


def suggest_conditional(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite `if c … elsif d … end`, `unless c … end`, `until c do … end` or `if (c) return 1`."""
    text, word = lines.text, lines.word(head)
    if lines.word(head - 1) == "else" or (
        head and not lines.first(head) and lines.word(head - 1) in (")", '"')
    ):
        return None
    edits, place, again, ended = list[Edit](), head, True, False
    denied = word in ("unless", "until")
    while again and not ended:
        if lines.word(place) == "else" and lines.word(place + 1) != "if":
            opener = place + 1
        else:
            first = place + 1 + (lines.word(place) == "else")
            reader = ForeignParser(text, first, closures=False)
            condition = reader.expression()
            while reader.word == "=":  # SQL: `if n = 3`
                edits.append(Edit(reader.token.start, reader.token.end, "=="))
                reader.take()
                reader.expression()
            opener = reader.place
            if denied and place == head:
                asked = {"unless": "if", "until": "while"}[word]
                inner = text[condition.start : condition.end]
                with suppress(Untranslatable):
                    inner = ForeignTranslator(text).free(condition)
                bare = inner[1:-1] if condition.kind == "group" and inner[0] == "(" else inner
                edits.append(Edit(lines.start(head), condition.end, f"{asked} !({bare})"))
            elif lines.word(place) in ("elif", "elsif", "elseif"):
                edits.append(Edit(lines.start(place), lines.tokens[place].end, "else if"))
        if lines.word(opener) in (":", "then", "do") and lines.word(opener + 1) == "{":
            edits.append(Edit(lines.tokens[opener - 1].end, lines.tokens[opener].end, ""))
            opener += 1
        block = lines.block(opener, head)
        ended, place = block.closes > block.end and lines.word(opener) != "{", block.place
        again = lines.word(place) in ("else", "elif", "elsif", "elseif") and word not in (
            "while",
            "until",
        )
        if lines.word(opener) != "{":
            edits += brace_edits(lines, block, head)
    if not edits:
        return None
    reason = (
        _BRACES if any(e.text != "==" for e in edits) else "values are compared with `==` and `!=`"
    )
    if denied:
        reason = f"`{word}` is written `{'if' if word == 'unless' else 'while'} !(…)`"
    return make_suggestion(lines, head, reason, *edits)._replace(keeps=reason == _BRACES)


def suggest_elvis(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite Kotlin's `let x = f() ?: return 1` as a `let` and an `if`."""
    sign = lines.word(head - 1)
    if sign not in ("?:", "??", "||", "or"):
        return None
    begin = head
    while not lines.first(begin):
        begin -= 1
    found = re.match(
        r"(?:let|val|var|const|final)?\s*(\w+)\s*=", text := lines.text[lines.start(begin) :]
    )
    if found is None:
        return None
    stop = lines.line_stop(head)
    said = lines.text[lines.start(head) : lines.tokens[stop - 1].end]
    value = text[found.end() : lines.start(head - 1) - lines.start(begin)].strip()
    margin = lines.margin(begin)
    made = f"let {found[1]} = {value}\n{margin}if {found[1]} == () {{ {said} }}"
    return make_suggestion(
        lines, head, _BIND, Edit(lines.start(begin), lines.tokens[stop - 1].end, made)
    )


def suggest_postfix_condition(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite a postfix condition, such as `return 1 if a > 1` or `raise "no" unless ok`."""
    begin = head
    while (
        begin
        and not lines.tokens[begin].first
        and lines.word(begin - 1) not in ("{", "}", ";", "then", "do")
    ):
        begin -= 1
    if begin == head or lines.word(begin) in (
        "if",
        "else",
        "elif",
        "let",
        "for",
        "while",
        "case",
        "when",
        "match",
        "unless",
    ):
        return None
    reader = ForeignParser(lines.text, head + 1, closures=False)
    condition = reader.expression()
    if reader.word not in ("}", ";", "end") and not lines.first(reader.place):
        return None
    writer = ForeignTranslator(lines.text)
    asked = writer.free(condition) if lines.word(head) == "if" else f"!({writer.free(condition)})"
    said = lines.text[lines.start(begin) : lines.tokens[head - 1].end]
    if re.fullmatch(r"return", said):
        said = "return ()"
    return make_suggestion(
        lines, head, _AFTER, Edit(lines.start(begin), condition.end, f"if {asked} {{ {said} }}")
    )
