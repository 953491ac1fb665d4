"""Line breaking for code that is too long for a line or holds several statements.

Code that fits stays on one line. Otherwise it is broken where it binds most loosely: before each
operator of a chain, or after each item of a list. If the last argument has brackets of its own,
those are expanded instead. The author can keep three things expanded: a `{` followed by a newline,
a list with a trailing comma, and a pipeline with one step per line.
"""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import accumulate, pairwise

from ..frontend.catalogue.operators import PRECEDENCE
from ..frontend.syntax.lexer import OPENERS
from .spacing import Spacing
from .token_roles import TokenRoles
from .tokens import FormatTokens

WIDTH = 100
_LEVELS = {"else": -1, **PRECEDENCE}  # `else` is that of a `require`.
_TIGHTER = 3  # From this precedence on, prefer to expand the last operand's brackets.
_LEADING = frozenset(["return", "require", "assert", "invariant", "promise"])
_ASSIGNING = frozenset(["=", "+=", "-=", "*=", "/="])
_HEADS = frozenset(["if", "while", "match", "show", "history"])
_OPEN = OPENERS.keys() | {"|>"}  # Tokens that may have to stay expanded.
_FEW = 2  # Maximum number of items before a last item that expands on their line.


def lay_out(tokens: FormatTokens, marks: TokenRoles) -> tuple[str, bool]:
    """Return the formatted source, and whether formatting it again would change nothing."""
    layout = _LineBreaker(tokens, marks, Spacing(tokens, marks))
    layout.program()
    return tokens.newline.join(layout.out.lines), layout.out.settled


class _LineBreaker:
    """Writer of token ranges, which it breaks into lines.

    A range [first, end) is written where the previous one ended. `tail` is the number of characters
    to reserve after it, and `depth` is the base indentation of new lines.
    """

    def __init__(self, tokens: FormatTokens, marks: TokenRoles, spacing: Spacing) -> None:
        self.tokens, self.marks, self.spacing = tokens, marks, spacing
        self.words, self.partner = tokens.words, tokens.partner
        self.blank, self.comma = spacing.blank, tokens.comma
        self.out = LineWriter()
        self.texts = [self._spaced(index, word) for index, word in enumerate(tokens.words)]
        self.commented = [
            i for i, words in enumerate(zip(tokens.lead, tokens.rear, strict=True)) if any(words)
        ]
        if any(index and tokens.rear[index - 1] and tokens.lead[index] for index in self.commented):
            self.out.settled = False  # Adjacent comments are read back as one.
        for index in self.commented:
            commented_word = tokens.lead[index] + self.words[index] + tokens.rear[index]
            self.texts[index] = self._spaced(index, commented_word)
        self.width = [0, *accumulate(map(len, self.texts))]
        # Prefix sums, by token, of forced line breaks and of brackets that stay expanded.
        ended = ["", *tokens.trails]
        begins = [
            trail != "" or above != () for trail, above in zip(ended, tokens.above, strict=False)
        ]
        remains = [word in _OPEN and self._remains_expanded(i) for i, word in enumerate(self.words)]
        self.breaks = [0, *accumulate(begins)]
        self.open = [0, *accumulate(remains)]

    def _spaced(self, index: int, text: str) -> str:
        """Return a token's text with the blank before it and the comma after it, if it has them."""
        if self.blank[index]:
            text = " " + text
        return text + "," if self.comma[index] else text

    def _remains_expanded(self, index: int) -> bool:
        word = self.words[index]
        if word == "|>":
            return self.tokens.fresh[index]
        if index in self.spacing.opened:
            return True
        several = word == "{" and index not in self.marks.lists and index not in self.marks.rows
        return several and len(self.entries(index + 1, self.partner[index])) > 1

    # --- Ranges -----------------------------------------------------------------------------------

    def outside(self, first: int, end: int) -> Iterator[int]:
        """Yield the tokens of a range that are not nested in its brackets."""
        partner, index = self.partner, first
        while index < end:
            yield index
            index = max(index, partner[index]) + 1

    def entries(self, first: int, end: int) -> list[int]:
        """Return the first tokens of a range's top-level declarations, statements or arms."""
        known = self.marks.entries
        return [i for i in self.outside(first, end) if i == first or i in known]

    def joined(self, first: int, end: int) -> bool:
        """Return whether no comment forces a line break inside the range."""
        return first >= end or self.breaks[end] == self.breaks[first + 1]

    def fits(self, first: int, end: int, tail: int) -> bool:
        """Return whether the range fits on the current line."""
        return (
            self.out.column + self.width[end] - self.width[first] + tail <= WIDTH
            and self.open[end] == self.open[first]
            and self.joined(first, end)
        )

    def items(self, opener: int) -> list[tuple[int, int]]:
        """Return the token ranges of a list's comma-separated items."""
        first, end = opener + 1, self.partner[opener]
        commas = []
        open_types = 0  # The comma of `Map<K, V>` ends no item.
        for index in self.outside(first, end):
            if index in self.marks.types:
                open_types += {"<": 1, ">": -1}.get(self.words[index], 0)
            last = max(index, self.partner[index])
            if self.comma[last] and not open_types:
                commas.append(last + 1)
        return list(pairwise([first, *commas, end]))

    # --- Single lines -----------------------------------------------------------------------------

    def plain(self, first: int, end: int) -> None:
        """Write a range without breaking it, deferring its comments to the end of the line."""
        if first >= end:
            return
        for comment in self.tokens.above[first]:
            self.out.above(comment.text)
        self.tokens.above[first] = ()
        if end - first > 1 and self.open[end] != self.open[first]:
            self.out.settled = False  # Once it is collapsed, the code around it may fit a line.
        if end - first > 1 and not (self.joined(first, end) and self.in_order(first, end)):
            for index in range(first, end):
                self.plain(index, index + 1)
        else:
            if not self.in_order(first, end):
                self._postpone(first)
            text = "".join(self.texts[first:end])
            self.out.add(text[1:] if self.out.at_start and self.blank[first] else text)
            if trail := self.tokens.trails[end - 1]:
                self.out.remark(trail)

    def in_order(self, first: int, end: int) -> bool:
        """Return whether no comment in the range would overtake a deferred comment."""
        if not (self.out.waiting and self.commented):
            return True
        position = bisect_left(self.commented, first)
        return position == len(self.commented) or self.commented[position] >= end

    def _postpone(self, index: int) -> None:
        """Defer a token's block comments to the end of the line."""
        lead, rear = self.tokens.lead[index].rstrip(), self.tokens.rear[index].lstrip()
        for comment in filter(None, (lead, rear)):
            self.out.remark(comment)
        self.texts[index] = self._spaced(index, self.words[index])

    def lead(self, index: int, depth: int, *, first: bool) -> None:
        """Start a line for a token, after writing the comments and blank lines above it."""
        above = self.tokens.above[index]
        self.tokens.above[index] = ()
        self.out.start_line(depth)
        for position, comment in enumerate(above):
            if comment.apart and (position or not first):
                self.out.blank_line()
            self.out.above(comment.text)
        if self.tokens.apart[index] and (above or not first):
            self.out.blank_line()

    # --- Declarations and statements --------------------------------------------------------------

    def program(self) -> None:
        """Write the program, with blank lines around each multi-line top-level item."""
        end = len(self.words) - 1
        items = list(pairwise([*self.entries(0, end), end]))
        before = True
        for first, stop in items:
            self.out.start_line(0)
            short = self.fits(first, stop, 0)
            if not (short and before):
                self.out.blank_line()
            before = short
            self.entry(first, stop, 0, first=first == 0)
        self.lead(end, 0, first=False)
        self.out.finish()

    def entry(self, start: int, end: int, depth: int, *, first: bool) -> None:
        """Write a declaration, statement or match arm on a new line."""
        self.lead(start, depth, first=first)
        if self.fits(start, end, 0):
            self.plain(start, end)
            return
        brace = self.marks.headers.get(start)
        has_short_header = brace is not None and self.fits(start, brace, len(" {"))
        if not has_short_header and (condition := self.marks.conditions.get(start)) is not None:
            if brace is not None and not self.fits(start, condition, 0):  # a table's options
                self.operand(start, condition, depth, 0)
                self.value(condition, end, depth, 0)
                return
            self.plain(start, condition)
            self.out.start_line(depth + 1)
            self.value(condition, end, depth + 1, 0)
            return
        value = start
        route = next((i for i in self.outside(start, end) if i in self.marks.routes), None)
        if route is not None:
            self._routed_handler(start, route, end, depth)
            return
        if start in self.marks.arms:
            arrow = next(i for i in self.outside(start, end) if self.words[i] == "->")
            self.value(start, arrow, depth, len(" -> {"))
            start, value = arrow, arrow + 1
        elif start not in self.marks.constructs:
            value = self._value_of(start, end)
        self.plain(start, value)
        self.value(value, end, depth, 0)

    def _routed_handler(self, start: int, route: int, end: int, depth: int) -> None:
        """Write a handler whose annotations begin at `route`, on their own line if necessary."""
        body = self.partner[route] + 1
        tail = len(" {") if body < end else 0
        if self.fits(start, body, tail):
            self.value(start, end, depth, 0)
            return
        self.value(start, route, depth, 0)
        if self.fits(route, body, tail):  # after parameters that took a line each
            self.value(route, end, depth, 0)
            return
        self.out.start_line(depth + 1)
        self.value(route, body, depth + 1, tail)
        if body < end:
            self.out.start_line(depth)
            self.bracket(body, depth, 0)

    def _value_of(self, start: int, end: int) -> int:
        """Return where the value starts in an assignment, `return`, `require` or the like."""
        word = self.words[start]
        if word in _LEADING and not self.spacing.opens_arguments(start + 1):
            return start + 1
        if word == "let":
            return next(i for i in self.outside(start, end) if self.words[i] == "=") + 1
        position = start + (2 if word == "const" else 1)
        return position + 1 if position < end and self.words[position] in _ASSIGNING else start

    # --- Expressions ------------------------------------------------------------------------------

    def value(self, first: int, end: int, depth: int, tail: int) -> None:
        """Write an expression or the remainder of a declaration."""
        if first >= end or self.fits(first, end, tail):
            self.plain(first, end)
            return
        name = first
        while name < end - 3 and self.words[name] in ("!", "-"):
            name += 1
        name = self._last_parameter(name)
        if end - name > 2 and self._is_lambda(name, end):
            self.plain(first, name + 2)
            self.value(name + 2, end, depth, tail)
            return
        operators = self.operators(first, end)
        if not operators or self._opens_last(first, operators, end, tail):
            self.operand(first, end, depth, tail)
            return
        for start, stop in pairwise([first, *operators, end]):
            if start == first:
                self.value(first, stop, depth, 0)
                continue
            self.out.start_line(depth + 1)
            self.plain(start, start + 1)
            self.value(start + 1, stop, depth + 1, tail if stop == end else 0)

    def _last_parameter(self, first: int) -> int:
        """Return the token before the `=>` if a lambda starts at `first`."""
        return self.partner[first] if first in self.marks.parameters else first

    def _is_lambda(self, first: int, end: int) -> bool:
        """Return whether the range is exactly one lambda. A block lambda ends at its `}`."""
        if self.words[first + 1] != "=>":
            return False
        return first + 2 not in self.marks.bodies or self.partner[first + 2] == end - 1

    def operators(self, first: int, end: int) -> list[int]:
        """Return the lowest-precedence operators outside all brackets and constructs."""
        found: dict[int, list[int]] = {}
        index = first
        while index < end:
            if self.words[index] == "=>" and index + 1 not in self.marks.bodies:
                break  # The rest belongs to the lambda.
            if index in self.marks.constructs:
                index = self.marks.constructs[index]
                continue
            word = self.words[index]
            is_refusal = word == "else" and index not in self.marks.joined
            if index > first and (is_refusal or self.spacing.is_infix(index)):
                found.setdefault(_LEVELS[word], []).append(index)
            index = max(index, self.partner[index]) + 1
        if not found:
            return []
        loosest = found[min(found)]
        return loosest[1:] if self._is_new_line_minus(first, loosest[0]) else loosest

    def _is_new_line_minus(self, first: int, operator: int) -> bool:
        """Return whether this `-` follows a call, and would start a statement on a new line."""
        called = first in self.marks.statements and self.spacing.opens_arguments(first + 1)
        return called and self.words[operator] == "-" and self.partner[first + 1] == operator - 1

    def _opens_last(self, first: int, operators: list[int], end: int, tail: int) -> bool:
        """Return whether to expand the last operand's brackets instead of breaking the chain."""
        last = operators[-1]
        if self.tokens.fresh[last] and self.words[last] == "|>":
            return False
        level = _LEVELS[self.words[last]]
        if level > _TIGHTER + 1 or 0 < level < _TIGHTER or level < 0 or len(operators) > 1:
            return False
        opener = self._last_opener(last + 1, end)
        if opener is None or not self.fits(first, opener, 1):
            return False
        if level == 0:  # A single pipe: only for blocks, which need their own lines anyway.
            return self.open[end] != self.open[opener]
        return True

    def _last_opener(self, first: int, end: int) -> int | None:
        """Return the range's only bracket, if it ends the range and holds over two tokens."""
        openers = [i for i in self.outside(first, end) if self.words[i] in OPENERS]
        if len(openers) != 1 or self.partner[openers[0]] != end - 1 or end - openers[0] <= 3:
            return None
        return openers[0]

    def operand(self, first: int, end: int, depth: int, tail: int) -> None:
        """Write a run of tokens, expanding brackets from the left until the rest fits."""
        while not self.fits(first, end, tail):
            stop = next((i for i in self.outside(first, end) if self._may_break(i)), end)
            if stop == end:
                break
            self.plain(first, stop)
            if stop in self.marks.constructs:
                first = self.marks.constructs[stop]
                self.construct(stop, first, depth, tail if first == end else 0)
                continue
            first = self.partner[stop] + 1
            following = next((i for i in self.outside(first, end) if self._may_break(i)), end)
            rest = tail if following == end else 1
            if self.fits(stop, following, rest):
                self.plain(stop, first)
            else:
                self.bracket(stop, depth, tail if first == end else 0)
        self.plain(first, end)

    def _may_break(self, index: int) -> bool:
        filled = self.words[index] in OPENERS and (
            self.partner[index] > index + 1 or not self.joined(index, index + 2)
        )
        return filled or index in self.marks.constructs

    def construct(self, first: int, end: int, depth: int, tail: int) -> None:
        """Write an `if`, `for`, `match` or the like. If it does not fit, expand all its blocks."""
        if self.fits(first, end, tail):
            self.plain(first, end)
            return
        for brace in self._bodies(first, end):
            self._head(first, brace, depth)
            self.bracket(brace, depth, 0)
            first = self.partner[brace] + 1
        self.plain(first, end)

    def _bodies(self, first: int, end: int) -> list[int]:
        """Return the construct's own blocks, excluding those of constructs in its headers."""
        found, index = [], first + 1
        while index < end:
            if index in self.marks.constructs and self.words[index - 1] != "else":
                index = self.marks.constructs[index]
                continue
            if index in self.marks.bodies and self.words[index - 1] != "=>":
                found.append(index)
            index = max(index, self.partner[index]) + 1
        return found

    def _head(self, first: int, brace: int, depth: int) -> None:
        """Write a block's header. If the header is broken, the block starts on its own line."""
        value = first + (self.words[first] == "else")
        value += self.words[value] in _HEADS
        if self.words[value] in ("for", "each"):
            value = next(i for i in self.outside(value, brace) if self.words[i] == "in") + 1
        self.plain(first, value)
        lines = len(self.out.lines)
        self.value(value, brace, depth, len(" {"))
        if len(self.out.lines) > lines and not self.out.closes:
            self.out.start_line(depth)

    # --- Brackets ---------------------------------------------------------------------------------

    def bracket(self, opener: int, depth: int, tail: int) -> None:
        """Write a bracket and its contents on several lines."""
        closer = self.partner[opener]
        if closer == opener + 1 and self.joined(opener, closer + 1):
            self.plain(opener, closer + 1)
            return
        if self.spacing.holds_items(opener):
            self.item_lines(opener, depth, tail)
            return
        self.plain(opener, opener + 1)
        if self.words[opener] == "{":
            self.block(opener, depth + 1)
        else:
            self.lead(opener + 1, depth + 1, first=True)
            self.value(opener + 1, closer, depth + 1, 0)
        self.close(closer, depth)

    def close(self, closer: int, depth: int) -> None:
        """Write a closing bracket on its own line, indenting comments above it as contents."""
        if self.tokens.above[closer]:
            self.tokens.apart[closer] = False
            self.lead(closer, depth + 1, first=closer == self.partner[closer] + 1)
        self.out.start_line(depth)
        self.plain(closer, closer + 1)

    def block(self, opener: int, depth: int) -> None:
        """Write each entry of a `{ }` on its own line, without the commas of the one-line form."""
        end = self.partner[opener]
        if opener + 1 == end:
            return
        for first, stop in pairwise([*self.entries(opener + 1, end), end]):
            if opener in self.marks.rows and self.comma[stop - 1]:
                self.texts[stop - 1] = self.texts[stop - 1][:-1]
            self.entry(first, stop, depth, first=first == opener + 1)

    def item_lines(self, opener: int, depth: int, tail: int) -> None:
        """Write bracketed items one per line, or expand only the last item."""
        closer = self.partner[opener]
        items = self.items(opener)
        if self._hugs(opener, items):
            last = items[-1][0]
            self.plain(opener, last)
            self.value(last, closer, depth, tail + 1)
            self.plain(closer, closer + 1)
            return
        self.plain(opener, opener + 1)
        for first, end in items:
            self.lead(first, depth + 1, first=True)
            self.value(first, end, depth + 1, 1)
        if self.words[closer - 1] != ".." and closer > opener + 2:
            self.out.add(",")
        self.close(closer, depth)

    def _hugs(self, opener: int, items: list[tuple[int, int]]) -> bool:
        """Return whether the last item expands its brackets on the same line as the others."""
        first, end = items[-1]
        if opener in self.spacing.opened or not self.joined(opener, first + 1) or first == end:
            return False
        if not self.joined(end - 1, end + 1) or not self.fits(opener, first, 1):
            return False
        if self.words[self._last_parameter(first) + 1] == "=>":
            first = self._last_parameter(first) + 2
            if first in self.marks.bodies:
                return True
        if self.marks.constructs.get(first) == end:
            return True
        inner = self._last_opener(first, end)
        if inner is not None and self.words[first + 1] == ":" and self.words[inner - 1] != "=":
            return False  # the constraints of a parameter
        simple = all(self.words[i] not in OPENERS for i in range(opener + 1, items[-1][0]))
        few = simple and len(items) <= _FEW + 1 and self.words[opener] == "("
        return few and inner is not None and not self.operators(first, end)


# --- Output ---------------------------------------------------------------------------------------

INDENT = "    "


class LineWriter:
    """A line buffer that holds comments back until the line ends, so they cannot swallow code.

    `settled` is False if a comment had to move or an expanded bracket was collapsed, because the
    next formatting round may then treat it differently.
    """

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.settled = True
        self.column = 0  # the column after the last text written
        self._parts: list[str] = []
        self._depth = 0
        self.waiting: list[str] = []  # comments deferred to the end of the line

    @property
    def at_start(self) -> bool:
        """Whether the current line is empty."""
        return not self._parts

    @property
    def closes(self) -> bool:
        """Whether the current line begins with a closing bracket."""
        return bool(self._parts) and self._parts[0][:1] in (")", "]", "}")

    def add(self, text: str) -> None:
        if self.waiting and text != ",":
            self.settled = False
        self._parts.append(text)
        end = text.rfind("\n")
        self.column = self.column + len(text) if end < 0 else len(text) - end - 1

    def remark(self, comment: str) -> None:
        """Defer a comment to the end of the line."""
        self.waiting.append(comment)

    def above(self, comment: str) -> None:
        """Write a comment on its own line, or defer it if the current line is not empty."""
        if self.at_start:
            self.add(comment)
            self.start_line(self._depth)
        else:
            self.settled = False
            self.remark(comment)

    def start_line(self, depth: int) -> None:
        """Start a line indented to `depth`, ending the current line if it is not empty."""
        if self._parts:
            self._end_line(depth)
        self._depth = depth
        self.column = len(INDENT) * depth

    def _end_line(self, depth: int) -> None:
        waiting, self.waiting = self.waiting, []
        ending = f"  {waiting.pop(0)}" if waiting else ""
        self.lines.append(INDENT * self._depth + "".join(self._parts) + ending)
        if waiting:  # Only one comment can end a line.
            self.settled = False
            inner = INDENT * max(depth, self._depth)
            self.lines.extend(inner + comment for comment in waiting)
        self._parts.clear()

    def blank_line(self) -> None:
        """Add a blank line, unless it would follow another or start the file."""
        if self.lines and self.lines[-1]:
            self.lines.append("")

    def finish(self) -> None:
        """End the last line and remove trailing blank lines."""
        self.start_line(0)
        while self.lines and not self.lines[-1]:
            self.lines.pop()
        if self.lines:
            self.lines.append("")
