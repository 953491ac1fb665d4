"""Spacing within a line: the spaces between tokens, and the commas that the source omitted."""

from ..frontend.syntax.lexer import CLOSERS, OPENERS, RESERVED
from .token_roles import TokenRoles
from .tokens import FormatTokens

_INFIX = frozenset(["|>", "||", "&&", "??", "==", "!=", "<", ">", "<=", ">=", *"+-*/%"])
_SIGNS = _INFIX | frozenset(["=", "+=", "-=", "*=", "/=", "->", "=>", "!", ".", "..", "...", ":"])
_NO_VALUES = _SIGNS | OPENERS.keys() | (RESERVED - {"true", "false"})
_NO_ITEMS = (_SIGNS - {"!", "..."}) | CLOSERS.keys() | frozenset(["?", "else", "per", ""])
_CLOSE_BEFORE = frozenset([")", "]", ".", "..", ":", "?"])
_CLOSE_AFTER = frozenset(["(", "[", ".", "..", "..."])


class Spacing:
    """The spaces and commas between a program's tokens when they share a line."""

    def __init__(self, tokens: FormatTokens, marks: TokenRoles) -> None:
        self.words, self.marks = tokens.words, marks
        self.rear, self.lead = tokens.rear, tokens.lead
        self.parent = tokens.parent
        self.opened = _expanded_brackets(tokens) - marks.parameters
        self.comma = tokens.comma
        self._put_commas()
        self.blank = [self._space_before(i) for i in range(len(self.words))]

    def ends_value(self, index: int) -> bool:
        """Return whether a value can end with this token, making a following `-` a subtraction."""
        if index in self.marks.types:
            return self.words[index] == ">"
        return self.words[index] not in _NO_VALUES and index not in self.marks.words

    def is_infix(self, index: int) -> bool:
        """Return whether the token is a binary operator."""
        word = self.words[index]
        apart = index in self.marks.types or index in self.marks.entries
        apart = apart or self.comma[index - 1]
        return word in _INFIX and not apart and self.ends_value(index - 1)

    def opens_arguments(self, index: int) -> bool:
        """Return whether a `(` belongs to the preceding name: a call, parameters or a variant."""
        if index == 0 or self.words[index] != "(":
            return False
        if index - 1 in self.marks.types:
            return self.words[index - 1] == ">"  # of a generic handler
        return self.words[index - 1][0] not in _NOT_IN_NAMES and self.ends_value(index - 1)

    def holds_items(self, index: int) -> bool:
        """Return whether a bracket contains comma-separated items."""
        if self.words[index] == "{":
            return index in self.marks.lists
        if index in self.marks.indexes:
            return False
        return (
            self.words[index] == "["
            or index in self.marks.parameters
            or self.opens_arguments(index)
        )

    def _put_commas(self) -> None:
        """Put a comma between all items, and remove trailing commas."""
        comma, parent, words, marks = self.comma, self.parent, self.words, self.marks
        for index in range(1, len(words)):
            around, word = parent[index], words[index]
            if word in CLOSERS:
                # Without its comma, the record `{ x, }` could be read as a block.
                comma[index - 1] &= (
                    word == "}" and words[index - 2] == "{" and words[index - 1] != "}"
                )
            elif around in marks.lines and index in marks.entries:
                comma[index - 1] = False
            elif around < 0 or comma[index - 1] or around == index - 1:
                continue
            elif around in marks.rows:
                comma[index - 1] = index in marks.entries
            elif (
                word not in _NO_ITEMS
                and self.ends_value(index - 1)
                and (words[around] != "{" or around in marks.lists)
            ):
                comma[index - 1] = self._begins_item(index)

    def _begins_item(self, index: int) -> bool:
        word = self.words[index]
        if index in self.marks.joined:
            return False
        if word == "{":
            named = index in self.marks.lists and self.words[index - 1][0].isupper()
            return (
                not named
                and index not in self.marks.bodies
                and (index in self.marks.lists or self.words[index - 1] == "}")
            )
        if index in self.marks.indexes or index in self.marks.constraints:
            return False
        return word != "(" or not self.opens_arguments(index)

    def _space_before(self, index: int) -> bool:
        """Return whether a space precedes the token."""
        if index == 0 or index in self.marks.indexes:
            return False
        if index in self.marks.tight:  # `/` directly before `/*` would change the meaning.
            return bool(self.rear[index - 1] or self.lead[index])
        if self.comma[index - 1]:
            return True
        word, before = self.words[index], self.words[index - 1]
        if word == before == "?":
            return True
        if word in _CLOSE_BEFORE or (before in _CLOSE_AFTER and word != "}"):
            return False
        if before == ":" == self.words[index - 2]:
            return False
        if index in self.marks.types or (index - 1 in self.marks.types and before == "<"):
            return False
        if before == "!" or (before == "-" and not self.is_infix(index - 1)):
            return False
        if word == "}" and before == "{":  # There may be a comment between them.
            return bool(self.rear[index - 1] or self.lead[index])
        return not self.opens_arguments(index)


_NOT_IN_NAMES = frozenset('"0123456789)]}?>')


def _expanded_brackets(tokens: FormatTokens) -> set[int]:
    """Return the brackets that the author expanded with a newline after `{` or a trailing comma."""
    found = set()
    for index, word in enumerate(tokens.words):
        size = tokens.partner[index] - index - 1
        if word == "{":
            opened = size > 0 and tokens.fresh[index + 1]
        else:
            opened = word in OPENERS and size > 1 and tokens.comma[index + size]
        if opened:
            found.add(index)
    return found
