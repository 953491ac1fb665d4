"""Suggestions for `state` and `scale` sections written as JSON, assignments or tables."""

from __future__ import annotations

import re

from ..text_edits import Edit
from .block_delimiters import BlockScanner, make_suggestion
from .tokens import Suggestion

_REASONS = {
    "state": "a lifecycle has bare names, without commas: `initial: new`, `new -> paid`",
    "scale": "`scale` has bare words behind colons: `replicas: 3`, `consistency: strong`",
}
_QUOTED = re.compile(r"""["']([A-Za-z_]\w*)["']""")
_SEVERAL = re.compile(r"(\w+)\s*(?:->|:)\s*(?:\[([\w, ]+)\]|(\w+(?:\s*\|\s*\w+)+))")


def suggest_setting(lines: BlockScanner, head: int) -> Suggestion | None:
    """Rewrite entries such as `"new" => "paid",`, `new: ["paid", "dropped"]` or `replicas = 3`."""
    around = lines.around(head)
    if around not in _REASONS or lines.word(head) == "}":
        return None
    opener = lines.opener(head)
    edits, place = [], opener + 1
    while place < lines.partner(opener):
        stop, row = lines.row(place)
        arrows, brace, block = row.partition("{")
        made = re.sub(r"\s*=(?!>)", ":", _QUOTED.sub(r"\1", arrows))
        if around == "state":
            made = _transitions(made, lines.margin(place))
        if made != arrows:
            start = lines.start(place)
            edits.append(Edit(start, start + len(row), made + brace + block))
        place = stop
    return make_suggestion(lines, head, _REASONS[around], *edits) if edits else None


def _transitions(row: str, margin: str) -> str:
    def each(found: re.Match[str]) -> str:
        targets = re.findall(r"\w+", found[2] or found[3])
        return f"\n{margin}".join(f"{found[1]} -> {target}" for target in targets)

    row = _SEVERAL.sub(each, re.sub(r"=>|-->|→", "->", row))
    row = re.sub(r"^(?:initial|start|default):?\s+(?=\w)", "initial: ", row)
    return re.sub(r"[,;]", "", row)
