"""Parse trees: the output of `packrat.py` and the input of the AST builder."""

# Rules that only choose or group. Their children take their place in the tree.
TRANSPARENT = frozenset(
    [
        *("item", "cell", "section", "face_item", "stmt", "keyword_stmt", "plain_stmt"),
        *("constraint", "comparison", "sum", "operand", "primary", "upper_form", "argument"),
    ]
)
# Rules that are replaced by their child if they have exactly one.
COLLAPSING = frozenset(["postfix"])


class ParseTree:
    """The match of a rule with a lowercase name, excluding surrounding whitespace.

    Uppercase token rules yield no trees.
    """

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
    """A parse failure. `rule` is the last rule that failed at the furthest `position` reached."""

    def __init__(self, rule: str, position: int) -> None:
        super().__init__(f"{rule} at {position}")
        self.rule = rule
        self.position = position
