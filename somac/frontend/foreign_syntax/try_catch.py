"""Suggestions for exception handling: `try … catch`, `try: … except` and `begin … rescue`."""

from __future__ import annotations

import re

from ..text_edits import Edit
from .block_delimiters import ENDS, BlockScanner, make_suggestion, reindent
from .tokens import Suggestion

_TRY = "`try { … }` gives a map with `value` and `error`: ask for the error"


def suggest_try(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite a foreign exception handler as a `try` expression and a test of its `error`."""
    body = lines.block(head + 1, head)
    place, caught, at_last, name = body.place, [], "", ""
    while lines.word(place) in ("catch", "except", "rescue", "finally", "ensure", "else"):
        word, opener = lines.word(place), place + 1
        while lines.word(opener) not in ("{", ":", "do") and not lines.first(opener):
            if lines.tokens[opener].kind == "name" and lines.word(opener) not in (
                "as",
                "const",
                "final",
            ):
                name = lines.word(opener) if word not in ("finally", "ensure") else name
            opener += 1
        part = lines.block(opener, place)
        if word in ("finally", "ensure"):
            at_last = lines.inside(part)
        elif word != "else":
            caught.append(lines.inside(part))
        place = part.place
    closes = lines.tokens[place - 1].end
    if caught and not lines.first(head) and lines.word(head - 1) in ("=", "return", "(", ","):
        value, other = lines.inside(body), caught[0]  # Kotlin: `let x = try { f() } catch { 0 }`
        if "\n" not in value + other and not re.search(r"\breturn\b|;", value + other):
            made = f"try {{ {value} }}.value ?? {other or '()'}"
            return make_suggestion(lines, head, _TRY, Edit(lines.start(head), closes, made))
    if lines.word(place) in ENDS:
        closes, place = lines.tokens[place].end, place + 1
    if not caught and not at_last:
        return None
    named = name if name[:1].islower() else ""
    return _try_suggestion(lines, head, lines.inside(body), caught, named, at_last, closes, place)


def _try_suggestion(
    lines: BlockScanner,
    head: int,
    body: str,
    caught: list[str],
    name: str,
    at_last: str,
    closes: int,
    place: int,
) -> Suggestion:
    margin = lines.margin(head)
    held = "tried" if "tried" not in lines.text else "outcome"
    rows = [row for row in body.split("\n") if row.strip()]
    bound = (
        re.match(r"(?:let |const |var |val )?(\w+)\s*=(?!=)\s*", body) if len(rows) == 1 else None
    )
    returns = re.match(r"\s*return\b", rows[-1]) is not None if rows else False
    if len(rows) == 1:
        value = body[bound.end() :] if bound else body.removeprefix("return ").strip()
    else:
        inner = reindent(body, f"{margin}    ")
        value = f"if true {{\n{margin}    {inner}\n{margin}}} else {{ () }}"
    made = [f"let {held} = try {{ {value} }}"]
    if bound:
        known = (
            "let "
            if "let" in body[: bound.end()]
            or not re.search(rf"\blet {bound[1]}\b", lines.text[: lines.start(head)])
            else ""
        )
        made.append(f"{known}{bound[1]} = {held}.value")
    handler = caught[0] if caught else ""
    if name:
        said = r"(?:message|getMessage\(\)|toString\(\)|to_s|Message|what\(\))"
        plain = rf"(?:str|String|to_string)\({name}\)|{name}\.{said}"
        handler = re.sub(plain, name, handler)
        if re.search(rf"(?<![\w.]){name}(?!\w)", handler):
            handler = f"let {name} = {held}.error\n{margin}    {reindent(handler, margin + '    ')}"
    if handler.strip() in ("pass", "null", ""):
        handler = "()"
    handler = reindent(handler, f"{margin}    ") if "\n" in handler and not name else handler
    multi = "\n" in handler
    block = f"{{\n{margin}    {handler}\n{margin}}}" if multi else f"{{ {handler} }}"
    valued = lines.last(place) and not at_last and not bound
    if caught:
        made.append(
            f"if {held}.error != () {block}" + (f" else {{ {held}.value }}" if valued else "")
        )
    if at_last:
        made.append(reindent(at_last, margin))
    if returns and not valued:
        made.append(f"return {held}.value")
    text = f"\n{margin}".join(made)
    return make_suggestion(lines, head, _TRY, Edit(lines.start(head), closes, text))
