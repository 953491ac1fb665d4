"""Finds the names that a source declares, so that they are not mistaken for foreign builtins."""

from __future__ import annotations

import re
from functools import lru_cache

from .keywords import TYPES

_KINDS = {"String": "text", "List": "list", "Map": "map", "Int": "number", "Float": "number"}


class DeclaredNames:
    """The functions, slots, cells and records of a text, found without parsing it."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.functions = set(re.findall(r"\b(?:on|def|function|fn|func|fun)\s+(\w+)\s*\(", text))
        self.slots: dict[str, str] = {}
        for block in re.finditer(r"\bmemory\s*\{", text):
            inside = text[block.end() : text.find("}", block.end())]
            self.slots |= dict(re.findall(r"(\w+)\s*:\s*(\w+)", inside))
        self.cells = set(re.findall(r"\bcell\s+(\w+)\s*\{", text))
        self.records = {
            found[1]: re.findall(r"(\w+)\s*:", found[2])
            for found in re.finditer(r"\bcell\s+type\s+(\w+)\s*\{([^{}]*)\}", text)
        }

    def may_hold_bool(self, slot: str) -> bool:
        """Return whether a slot's values may be Bools."""
        return (
            re.search(rf"\b{slot}\s*:\s*Map<[^>]*\b(?:Int|Float|String|Map|List|Bytes)>", self.text)
            is None
        )

    def declared(self, name: str, before: int) -> str | None:
        """Return the separator and text after the last `name:` or `name =` before an offset."""
        found = None
        for match in re.finditer(
            rf"(?<![\w.\"]){re.escape(name)}\s*(:|=(?![=>])|:=|\bin\b)\s*", self.text[:before]
        ):
            found = f"{match[1]}{self.text[match.end() : match.end() + 40]}"
        if found is None and re.search(
            rf"\b(?:for|let|var|const)\s+{re.escape(name)}\b", self.text[:before]
        ):
            return "="
        return found

    def kind(self, name: str, before: int) -> str:
        """Guess a variable's type: `text`, `list`, `map`, `number`, or "" if it is unknown."""
        found = self.declared(name, before)
        if found is None:
            return ""
        if found[0] == ":" and found[1:2] != "=":
            type_ = re.match(r"\w*", found[1:])
            return self._of_type(type_[0]) if type_ else ""
        if found.startswith("in"):
            return "text" if re.match(r"in[\w.( ]*(?:split|keys)\b", found) else ""
        value = found[1:].lstrip("= ")
        if held := re.match(r"(\w+)\.get\(", value):
            slot = re.search(rf"\b{held[1]}\s*:\s*Map<\s*\w+\s*,\s*(\w+)", self.text)
            return self._of_type(slot[1]) if slot else ""
        starts = {
            '"': "text",
            "[": "list",
            "list(": "list",
            "map(": "map",
            "{": "map",
            "to_string(": "text",
        }
        return next((kind for start, kind in starts.items() if value.startswith(start)), "")

    def _of_type(self, name: str) -> str:
        word = TYPES.get(name, name)
        return "map" if word in self.records else _KINDS.get(word, "")


@lru_cache(maxsize=2)
def declared_names(text: str) -> DeclaredNames:
    return DeclaredNames(text)
