"""Parse trees: what both readers of the grammar make of a text, for the builder of nodes."""

from __future__ import annotations

# Rules that only choose or group: their trees are left out, what is below them takes their place.
TRANSPARENT = frozenset(
    [
        *("item", "cell", "section", "face_item", "rule", "stmt", "keyword_stmt", "plain_stmt"),
        *("constraint", "comparison", "sum", "operand", "primary", "upper_form"),
    ]
)
# A rule whose tree is left out when it has a single one below it.
COLLAPSING = frozenset(["postfix"])


class ParseTree:
    """A piece of a text that matched a rule with a name in small letters, without the blanks
    around it. Tokens whose rules are in capitals leave no trees."""

    __slots__ = ("end", "kids", "name", "source", "start")

    def __init__(self, name: str, start: int, end: int, kids: list[ParseTree], source: str) -> None:
        self.name = name
        self.start = start
        self.end = end
        self.kids = kids
        self.source = source  # the text that was parsed

    @property
    def text(self) -> str:
        return self.source[self.start : self.end]


class RuleMismatch(Exception):
    """A rule did not match: `rule` failed last at the furthest `position`."""

    def __init__(self, rule: str, position: int) -> None:
        super().__init__(f"{rule} at {position}")
        self.rule = rule
        self.position = position
