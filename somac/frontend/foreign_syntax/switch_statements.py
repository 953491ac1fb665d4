"""Suggestions for `switch`, `match`, `when` and `cond` statements."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from ..text_edits import Edit
from .block_delimiters import OPENS_ENDED, BlockScanner, make_suggestion, reindent
from .expression_parser import ForeignParseError
from .tokens import Suggestion

_MATCH = "cases are told apart by `match v { pattern -> value }`"


class SwitchArm(NamedTuple):
    patterns: list[str]
    body: str


def suggest_match(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite a foreign switch as `match`, or as an `if` chain if it has no subject.

    Examples: `switch (v) { case 1: … }`, `match v: case 1: …`, `when (v) { 1 -> … }`, `cond do …
    end`.
    """
    opener = head + 1
    while lines.word(opener) not in ("{", ":", "do", "when") and not lines.first(opener):
        opener = lines.partner(opener) + 1 if lines.word(opener) in ("(", "[") else opener + 1
    subject = (
        lines.text[lines.start(head + 1) : lines.tokens[opener - 1].end]
        if opener > head + 1
        else ""
    )
    begin = lines.start(head)
    if (
        not subject and lines.word(head) == "switch" and not lines.first(head)
    ):  # C#: `n switch { … }`
        before = lines.text[lines.text.rfind("\n", 0, begin) + 1 : begin]
        found = re.search(r"[\w.()]+\s*\Z", before)
        if found is None or found[0].strip() == "return":
            raise ForeignParseError("switch")
        subject, begin = found[0].strip(), begin - len(found[0])
    if subject.startswith("(") and lines.partner(head + 1) == opener - 1:
        subject = subject[1:-1].strip() or subject  # `()` is a value
    if lines.word(opener) == "{":
        close = lines.partner(opener)
        first, stop, closes = opener + 1, close, lines.tokens[close].end
    elif lines.word(opener) == "when" or (lines.first(opener) and lines.word(head) == "case"):
        first, stop = opener, opener
        depth = 1
        while stop < len(lines.tokens):
            depth += (lines.word(stop) in OPENS_ENDED) - (lines.word(stop) == "end")
            if depth == 0:
                break
            stop += 1
        closes = lines.tokens[stop].end
    else:
        block = lines.block(opener, head)
        first, stop, closes = lines.at(block.start), lines.at(block.end), block.closes
        if lines.word(stop - 1) == "end":
            stop -= 1
    arms = list(_arms(lines, first, stop))
    if not arms:
        return None
    plain = lines.word(head) == "match" and lines.word(opener) == "{"
    margin = lines.margin(head)
    if subject in ("", "true"):
        text = _as_ifs(arms, margin)
        reason = "conditions follow one another: `if a { … } else if b { … }`"
    else:
        made = [
            f"{margin}    {' || '.join(a.patterns)} -> {_arm_value(a.body, margin)}" for a in arms
        ]
        text = "\n".join([f"match {subject} {{", *made, f"{margin}}}"])
        reason = _MATCH + ", without commas" * plain
    before = lines.text[begin:closes]
    if "".join(before.split()) == "".join(text.split()):
        return None
    return make_suggestion(lines, head, reason, Edit(begin, closes, text))


def _arms(lines: BlockScanner, place: int, stop: int) -> Iterator[SwitchArm]:
    waiting: list[str] = []
    while place < stop:
        if lines.word(place) in (",", ";"):
            place += 1
            continue
        marked = lines.word(place) in ("case", "when", "default", "else", "otherwise", "_")
        word = lines.word(place)
        first = place + (word in ("case", "when"))
        arrow = first
        otherwise = word in ("else", "default", "otherwise")
        if otherwise and lines.word(place + 1) not in ("->", "=>", ":", "then"):
            arrow = place + 1
        while not otherwise and arrow < stop and lines.word(arrow) not in ("->", "=>", ":", "then"):
            if lines.first(arrow) and arrow > first and marked:
                break
            arrow = lines.partner(arrow) + 1 if lines.word(arrow) in ("(", "[", "{") else arrow + 1
        if otherwise and lines.word(arrow) == word:
            arrow += 1
        if arrow >= stop:
            raise ForeignParseError("case")
        sign = lines.word(arrow)
        bare = sign not in ("->", "=>", ":", "then")  # Ruby: the body starts on the next line
        patterns = (
            list(_patterns(lines, first, arrow))
            if word not in ("else", "default", "otherwise")
            else ["_"]
        )
        body = arrow + (not bare)
        place = _arm_stop(lines, body, stop, sign, word)
        inside = lines.text[lines.start(body) : lines.tokens[place - 1].end] if place > body else ""
        inside = re.sub(r"[;,]?\s*(?:\bbreak\s*;?)?\s*\Z", "", inside).strip()
        if not inside and sign == ":" and place > body - 1 and word == "case":
            waiting += patterns  # `case 1: case 2: …`
            continue
        yield SwitchArm([*waiting, *patterns], inside)
        waiting = []


def _arm_stop(lines: BlockScanner, body: int, stop: int, sign: str, word: str) -> int:
    """Return the index after the body of an arm."""
    if lines.word(body) == "{" and sign != ":":
        return lines.partner(body) + 1
    place = body
    marks = (
        ("case", "default")
        if word in ("case", "default")
        else ("when", "else") if word in ("when", "else") else ()
    )
    if lines.first(place) and place < stop and not marks:  # Elixir: an indented body
        depth = len(lines.margin(body - 2))
        while place < stop and (len(lines.margin(place)) > depth):
            place = lines.line_stop(place)
        return place
    while place < stop:
        at_word = lines.word(place)
        closes = at_word == "else" and lines.word(place - 1) == "}"
        if at_word in marks and not closes:
            return place
        if not marks and (at_word in (",", ";") or (lines.first(place) and place > body)):
            return place
        place = lines.partner(place) + 1 if at_word in ("(", "[", "{") else place + 1
    return stop


def _patterns(lines: BlockScanner, first: int, stop: int) -> Iterator[str]:
    """Yield the translated alternatives of an arm's pattern."""
    start = first
    while start < stop:
        place = start
        while place < stop and lines.word(place) not in (",", "|", "||", "or"):
            place = lines.partner(place) + 1 if lines.word(place) in ("(", "[", "{") else place + 1
        text = lines.text[lines.start(start) : lines.tokens[place - 1].end].strip()
        yield _pattern(text.removeprefix("in "))
        start = place + 1


def _pattern(text: str) -> str:
    if text in ("None", "null", "nil", "undefined", ".none"):
        return "()"
    if text in ("True", "False"):
        return text.lower()
    if found := re.fullmatch(r"'([^']*)'|:(\w+)", text):
        return f'"{found[1] or found[2]}"'
    if found := re.fullmatch(r"(?:Some|Ok|Just)\((\w+)\)", text):
        return found[1]
    return re.sub(r"\.\.=|\.\.\.", "..", re.sub(r"\bwhen\b", "if", text))


def _arm_value(body: str, margin: str) -> str:
    """Return the body of a `match` arm, enclosing statements in braces."""
    if body.startswith("{") and body.endswith("}"):
        inner = body[1:-1].strip()
        return body if "\n" in inner or not inner else f"{{ {inner} }}"
    if "\n" in body:
        return f"{{\n{margin}        {reindent(body, margin + '        ')}\n{margin}    }}"
    if (
        re.search(
            r"^(?:return|let|const|require|throw|raise|if|for|while|emit)\b|;|(?<![=!<>])=(?!=|>)|^\w+\s*[+-]",
            body,
        )
        or not body
    ):
        return f"{{ {body or '()'} }}"
    return body


def _as_ifs(arms: list[SwitchArm], margin: str) -> str:
    made = []
    for number, arm in enumerate(arms):
        last = arm.patterns in (["_"], ["true"]) and number == len(arms) - 1 > 0
        head = "" if last else f"if {' || '.join(arm.patterns)} "
        body = arm.body[1:-1].strip() if arm.body.startswith("{") else arm.body
        block = (
            f"{{\n{margin}    {reindent(body, margin + '    ')}\n{margin}}}"
            if "\n" in body
            else f"{{ {body} }}"
        )
        made.append(head + block)
    return " else ".join(made)
