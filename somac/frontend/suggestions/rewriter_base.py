"""What all that writes an expression anew shares: names, places, and what kind a value is."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from collections.abc import Sequence

from .declared_names import declared_names
from .explanations import REASONS, Made, SuggestionReason, Untranslatable
from .expression_parser import ForeignNode
from .library_equivalents import normalize_name

Named = tuple[str, int, str]
"""The same with the template that it was made of."""

_GIVES = {
    **dict.fromkeys(
        [
            "filter",
            "where",
            "select",
            "map",
            "collect",
            "sort",
            "sorted",
            "sortby",
            "orderby",
            "values",
            "keys",
            "split",
            "list",
            "distinct",
            "uniq",
            "reverse",
            "reversed",
            "take",
            "limit",
            "skip",
            "filter",
            "range",
            "enumerate",
            "zip",
            "flatmap",
            "set",
            "toarray",
            "tolist",
            "lines",
            "pluck",
            "chars",
            "push",
            "range",
            "reject",
            "findall",
            "orderbydescending",
        ],
        "list",
    ),
    **dict.fromkeys(
        [
            "upper",
            "lower",
            "touppercase",
            "tolowercase",
            "uppercase",
            "lowercase",
            "trim",
            "strip",
            "replace",
            "substring",
            "join",
            "tostring",
            "str",
            "substr",
            "format",
            "toupper",
            "tolower",
            "upcase",
            "downcase",
            "string",
            "repr",
        ],
        "text",
    ),
    **dict.fromkeys(["groupby", "with", "without", "merge"], "map"),
}
"""What functions and methods give."""


_GIVES_TEXTS = frozenset(["split", "lines", "words", "splitlines", "chars", "keys"])
_GETTER = re.compile(r"get([A-Z])(\w*)")


class TranslatorBase(ABC):
    """`write` gives the text of a node and how tightly it holds together; `reasons` has what was
    foreign."""

    def __init__(self, text: str) -> None:
        self.text, self.names = text, declared_names(text)
        self.reasons: list[SuggestionReason] = []
        self.above = 0  # where in the program a text begins whose holes are read
        self.texts: set[str] = set()  # parameters of functions that go through texts
        self.bound: dict[str, str] = {}  # parameters of functions, as they are read here

    def note(self, node: ForeignNode, reason: str, place: tuple[int, int] | None = None) -> None:
        start, end = place or (node.start, node.end)
        self.reasons.append(SuggestionReason(start, end, REASONS.get(reason, reason)))

    def source(self, node: ForeignNode) -> str:
        return self.text[node.start : node.end]

    def at(self, node: ForeignNode, level: int) -> str:
        """The text of a node where it must hold together so tightly."""
        text, own = self.write(node)
        return f"({text})" if own < level else text

    def free(self, node: ForeignNode) -> str:
        """The text of a node where anything may stand."""
        return self.write(node)[0]

    def write(self, node: ForeignNode) -> Made:
        known = len(self.reasons)
        writes = getattr(self, f"_{node.kind}", None)
        if writes is None:  # what stands only inside of something else
            raise Untranslatable(node.kind)
        text, level = writes(node)
        if len(self.reasons) == known and without_whitespace(text) == without_whitespace(
            self.source(node)
        ):
            text = self.source(node)  # as it was laid out
        return text, level

    def known(self, name: str, place: int) -> bool:
        return (
            name in self.bound
            or name in self.names.slots
            or self.names.declared(name, self.above + place) is not None
        )

    def kind(self, node: ForeignNode) -> str:
        """What a value is, as far as the text tells."""
        if node.kind == "name":
            if node.word in self.texts:
                return "text"
            if node.word in self.bound:
                return ""
            if (
                self.names.declared(node.word, self.above + node.start) is not None
                and node.word not in self.names.slots
            ):
                return self.names.kind(node.word, self.above + node.start)
            return "slot" if node.word in self.names.slots else ""
        if node.kind in ("text", "list", "tuple", "number"):
            return "list" if node.kind == "tuple" else node.kind
        if node.kind in ("comprehension", "part"):
            return "list"
        if node.kind == "braces":
            return "map"
        if node.kind == "group":
            return self.kind(node.parts[0])
        if node.kind in ("sure", "skipped"):
            return self.kind(node.parts[0])
        if node.kind == "op" and node.word[0] == ".":
            return "list"
        if node.kind == "op" and node.word == "+":
            return self.kind(node.parts[0]) or self.kind(node.parts[1])
        if (
            node.kind == "field"
            and node.parts[0].word in ("self", "this")
            and node.word in self.names.slots
        ):
            return "slot"
        if node.kind in ("method", "call", "op"):
            name = normalize_name(
                node.parts[1].word if node.kind == "op" and node.word == "|>" else node.word
            )
            return _GIVES.get(name, "")
        return ""

    def listed(self, node: ForeignNode) -> bool:
        """Whether a slot holds a List, not a Map."""
        return self.names.slots.get(node.word) in ("List", "Set")

    def opened(self, node: ForeignNode, of_map: str = "") -> ForeignNode:
        """What is in a slot: a slot is no value. That of a Map may stay as it is."""
        if self.kind(node) != "slot" or node.kind != "name":
            return node
        inside = "list" if self.listed(node) else of_map
        return node._replace(word=f"{node.word}.{inside}") if inside else node

    def is_string_list(self, node: ForeignNode) -> bool:
        """Whether a list is one of texts."""
        return node.kind in ("method", "call") and normalize_name(node.word) in _GIVES_TEXTS

    # --- what the classes below know -------------------------------------------------------------

    @abstractmethod
    def piped(self, left: ForeignNode, right: ForeignNode) -> Made:
        """`left |> right`"""

    @abstractmethod
    def of_module(self, node: ForeignNode, arguments: Sequence[ForeignNode]) -> Made | None:
        """A function of a module."""

    @abstractmethod
    def called(self, node: ForeignNode) -> Made | None:
        """A call of a function."""

    @abstractmethod
    def ordered(self, node: ForeignNode) -> Made | None:
        """A list in an order."""

    @abstractmethod
    def by_table(
        self, tables: Sequence[str], name: str, parts: Sequence[ForeignNode]
    ) -> Named | None:
        """What a table has for a name."""

    @abstractmethod
    def given(self, node: ForeignNode) -> str:
        """An argument."""


def path_of(node: ForeignNode) -> list[str]:
    """`["os", "environ", "get"]` for `os.environ.get`: names alone, also through calls without
    arguments such as `datetime.now().isoformat`."""
    if node.kind == "name":
        return [node.word]
    if node.kind == "call" and not node.parts:
        return [node.word]
    if node.kind == "skipped" and node.word == "new":
        return path_of(node.parts[0])
    if node.kind in ("field", "method"):
        before = path_of(node.parts[0])
        inner = node.parts[0]
        if before and not (inner.kind == "method" and len(inner.parts) > 1):
            return [*before, node.word]
    return []


def getter_field(name: str) -> str:
    """The field that a method of Java reads: `price` for `getPrice`."""
    found = _GETTER.fullmatch(name)
    return f"{found[1].lower()}{found[2]}" if found else name


def without_whitespace(text: str) -> str:
    return "".join(text.split())
