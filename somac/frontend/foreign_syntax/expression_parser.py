"""Parses an expression of another language, as far as the common languages agree.

Calls, methods, operators and anonymous functions look alike in most languages. One parser builds a
tree for all of them, and `expression_translator.py` rewrites each node of it in Soma.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from .keywords import TYPES
from .lexer import ForeignToken, tokenize_foreign

CHOICE = 1  # the precedence of `c ? a : b`
CLOSES = {"(": ")", "[": "]", "{": "}"}

_GOES_ON = frozenset([".", "?.", "&.", "|>", "||", "&&", "??", "?:", "?", "or", "and"])
"""Tokens that continue the previous line when they start one. Inside brackets, all tokens do."""


class ForeignParseError(Exception):
    """The input is not an expression in the syntax that common languages share."""


class ForeignNode(NamedTuple):
    """A node of a foreign expression. `word` is its name or operator, `names` what it binds."""

    kind: str
    start: int
    end: int
    word: str = ""
    parts: tuple[ForeignNode, ...] = ()
    names: tuple[str, ...] = ()


_PLACEHOLDER = re.compile(r"_(?:\.\w+\b(?!\()|\s)")
_PATTERN = re.compile(r"/((?:[^/\n\\]|\\.)+)/[a-z]*")

_LEVELS: dict[str, int] = {
    "|>": 0,
    **dict.fromkeys(("||", "or", "OR", "|"), 2),
    **dict.fromkeys(("&&", "and", "AND", "&"), 3),
    **dict.fromkeys(("??", "?:"), 4),
    **dict.fromkeys(("==", "!=", "<", ">", "<=", ">=", "===", "!==", "<>", "<=>"), 5),
    **dict.fromkeys(("is", "in", "not", "IS", "IN", "NOT", "eq", "ne", "=~", "matches"), 5),
    **dict.fromkeys(("like", "LIKE", "ILIKE", "instanceof"), 5),
    **dict.fromkeys(("..", "..=", "..<", "...", "until", "downTo"), 6),
    **dict.fromkeys(("<<", ">>", "^"), 7),
    **dict.fromkeys(("+", "-", "++"), 8),
    **dict.fromkeys(("*", "/", "%", "div", "mod"), 9),
    "**": 11,
}

_PREFIX = 10
_ENDS = frozenset(["then", "do", "else", "end", "for", "if", "unless", "as", "when", "while"])

_SKIPPED = frozenset(
    ["await", "new", "yield", "&", "co_await", "ref", "typeof", "mut", "const", "call"]
)

_LISTS = frozenset(["List", "Array", "HashSet", "Set", "ArrayList"])
_CONSTRUCTS = frozenset(["if", "match", "try"])


class ForeignParser:
    """Parses from the token at index `place`. Its methods raise only `ForeignParseError`."""

    def __init__(self, text: str, place: int, *, closures: bool = True) -> None:
        self.text, self.tokens, self.place = text, tokenize_foreign(text), place
        self.depth = 0  # open parentheses and brackets, inside which newlines are ignored
        self.closures = closures  # whether a brace may start a trailing closure

    @property
    def token(self) -> ForeignToken:
        if self.place < len(self.tokens):
            return self.tokens[self.place]
        return ForeignToken("end", "", len(self.text), len(self.text), True)

    @property
    def word(self) -> str:
        return self.token.word

    def ahead(self, count: int = 1) -> ForeignToken:
        place = self.place + count
        return (
            self.tokens[place] if place < len(self.tokens) else ForeignToken("end", "", 0, 0, True)
        )

    @property
    def last(self) -> int:
        """The end offset of the last consumed token."""
        return self.tokens[self.place - 1].end if self.place else 0

    def take(self, *words: str) -> ForeignToken:
        token = self.token
        if (words and token.word not in words) or token.kind == "end":
            raise ForeignParseError(token.word)
        self.place += 1
        return token

    def has(self, *words: str) -> bool:
        """Consume the next token if it is one of `words`, and return whether it was."""
        if self.word in words and self.token.kind != "end":
            self.place += 1
            return True
        return False

    def goes_on(self) -> bool:
        """Return whether the next token may continue the expression."""
        return not self.token.first or self.depth > 0 or self.word in _GOES_ON

    # --- operators ---

    def expression(self, level: int = 0) -> ForeignNode:
        left = self.prefixed()
        while self.token.kind != "end" and self.goes_on():
            if level <= CHOICE and self.word == "?" and self.token.start > self.last:
                left = self.choice(left)
            elif level <= CHOICE and self.word == "rescue" and not self.token.first:  # Ruby
                self.take()
                right = self.expression(CHOICE)
                left = ForeignNode("op", left.start, right.end, "rescue", (left, right))
            elif level <= 5 and self.word.lower() == "between":
                left = self.between(left)
            elif level <= CHOICE and self.word == "if" and (chosen := self.conditional_after(left)):
                left = chosen
            else:
                found = _LEVELS.get(self.word, -1)
                if self.word == "=" and level > CHOICE + 1:  # SQL: `a > 1 AND b = 2`
                    found = _LEVELS["=="]
                if self.word == "++" and self.token.start == self.last:  # `n++`
                    break
                if found < level or (self.word in _ENDS):
                    break
                left = self.binary(left, found)
        return left

    def binary(self, left: ForeignNode, level: int) -> ForeignNode:
        sign = self.take().word.lower()
        if sign == "is" and self.has("not", "NOT"):
            sign = "is not"
        elif sign == "not":
            sign = f"not {self.take('in', 'IN', 'like', 'LIKE').word.lower()}"
        if sign in ("..", "...") and self.word in (")", "]"):
            raise ForeignParseError(sign)
        right = self.expression(level if sign == "**" else level + 1)
        return ForeignNode("op", left.start, right.end, sign, (left, right))

    def between(self, item: ForeignNode) -> ForeignNode:
        """Parse SQL's `n between 3 and 5`."""
        self.take()
        low = self.expression(6)
        self.take("and", "AND")
        high = self.expression(6)
        span = ForeignNode("op", low.start, high.end, "..=", (low, high))
        return ForeignNode("op", item.start, high.end, "in", (item, span))

    def choice(self, condition: ForeignNode) -> ForeignNode:
        """Parse the ternary operator, `c ? a : b`."""
        self.take("?")
        yes = self.expression(CHOICE)
        if self.token.kind == "symbol":  # `a ? b :c`
            raise ForeignParseError(self.word)
        self.take(":")
        no = self.expression(CHOICE)
        return ForeignNode("choice", condition.start, no.end, "?", (condition, yes, no))

    def conditional_after(self, yes: ForeignNode) -> ForeignNode | None:
        """Parse Python's `a if c else b`, or backtrack and return None."""
        place = self.place
        self.take("if")
        try:
            condition = self.expression(CHOICE + 1)
            self.take("else")
            no = self.expression(CHOICE)
        except ForeignParseError:
            self.place = place
            return None
        return ForeignNode("choice", yes.start, no.end, "if", (condition, yes, no))

    def prefixed(self) -> ForeignNode:
        start, word = self.token.start, self.word
        if word in ("not", "NOT", "!", "!!", "-", "~") and self.ahead().kind != "end":
            self.take()
            inner = self.expression(5 if word.lower() == "not" else _PREFIX)
            return ForeignNode("prefix", start, inner.end, word.lower(), (inner,))
        if word == "try" and self.ahead().word != "{":  # Swift: `try? f()`
            self.take()
            self.has("?", "!")
            inner = self.expression(_PREFIX)
            return ForeignNode("attempt", start, inner.end, word, (inner,))
        if (
            word in _SKIPPED
            and self.ahead().kind in ("name", "text", "number")[: 3 - (word == "&")]
        ):
            self.take()
            inner = self.expression(_PREFIX)
            return ForeignNode("skipped", start, inner.end, word, (inner,))
        return self.postfix()

    # --- postfix and primary expressions ----------------------------------------------------------

    def postfix(self) -> ForeignNode:
        value = self.primary()
        while self.token.kind != "end" and self.goes_on():
            word, touches = self.word, self.token.start == self.last
            if word in (".", "?.", "&.", "::", "->") and self.ahead().kind in ("name", "number"):
                if word == "->" and not touches:
                    break
                self.take()
                value = self.member(value)
            elif word == "(" and touches and value.kind in ("method", "apply", "at"):
                value = ForeignNode("apply", value.start, self.last, "", (value, *self.arguments()))
                value = value._replace(end=self.last)
            elif word == "[" and touches:
                value = self.index(value)
            elif word in ("!", "!!", "?") and touches and self.is_postfix_operator():
                self.take()
                value = ForeignNode("sure", value.start, self.last, word, (value,))
            elif word.lower() == "as" and (self.ahead().word in TYPES or self.ahead().word < "a"):
                self.take()
                value = ForeignNode("cast", value.start, self.token.end, self.take().word, (value,))
            else:
                break
        return value

    def is_postfix_operator(self) -> bool:
        """Return whether the next token is a postfix operator, as in `m.name!`, `x!!.y`, `f()?`."""
        following = self.ahead()
        behind = self.word != "!" and following.word in (".", ")", ",")
        return behind or following.start != self.token.end

    def member(self, value: ForeignNode) -> ForeignNode:
        name = self.take().word
        if name == "await":
            return value
        while self.word == "::" and self.ahead().word == "<":  # Rust: `parse::<i32>()`
            self.skip_type_arguments()
        arguments: tuple[ForeignNode, ...] | None = None
        if self.word == "(" and self.token.start == self.last:
            arguments = self.arguments()
        if function := self.closure():
            arguments = (*(arguments or ()), function)
        if arguments is None and name[-1] not in "?!":
            return ForeignNode("field", value.start, self.last, name, (value,))
        return ForeignNode("method", value.start, self.last, name, (value, *(arguments or ())))

    def skip_type_arguments(self) -> None:
        self.take("::")
        depth = 0
        while True:
            depth += {"<": 1, ">": -1, ">>": -2}.get(self.take().word, 0)
            if depth <= 0:
                return

    def index(self, value: ForeignNode) -> ForeignNode:
        self.take("[")
        self.depth += 1
        ends: list[ForeignNode] = []
        parts, sliced = [ForeignNode("none", self.last, self.last)] * 3, 0
        while not self.has("]"):
            if self.word in (":", "::"):
                sliced += len(self.take().word)
            elif sliced < 3:
                parts[sliced] = self.expression()
                ends.append(parts[sliced])
            else:
                raise ForeignParseError("]")
        self.depth -= 1
        if not sliced and len(ends) != 1:
            raise ForeignParseError("[]")
        kind = "part" if sliced else "at"
        inner = tuple(parts) if sliced else (parts[0],)
        return ForeignNode(kind, value.start, self.last, "", (value, *inner))

    def arguments(self) -> tuple[ForeignNode, ...]:
        self.take("(")
        return self.listed(")")

    def listed(self, close: str) -> tuple[ForeignNode, ...]:
        """Parse comma-separated items up to and including the closing bracket."""
        self.depth += 1
        closures, self.closures = self.closures, True
        found = []
        while not self.has(close):
            found.append(self.item())
            if self.word != close:
                self.take(",")
        self.depth -= 1
        self.closures = closures
        return tuple(found)

    def item(self) -> ForeignNode:
        """Parse an argument or item, including `name=value`, `*xs` and `x for x in xs`."""
        start = self.token.start
        sign = self.word
        if sign in ("*", "**", "...", "..") or (
            sign == "&" and self.ahead().kind in ("symbol", "name")
        ):
            sign = self.take().word
            if sign == "&" and self.token.kind == "symbol":  # Ruby: `map(&:name)`
                return ForeignNode("getter", start, self.token.end, self.take().word[1:])
            inner = self.expression()
            return ForeignNode("spread", start, inner.end, sign, (inner,))
        if self.token.kind == "name" and self.ahead().word in ("=", ":"):
            name = self.take().word
            sign = self.take().word
            inner = self.expression()
            return ForeignNode("named", start, inner.end, name, (inner,), (sign,))
        value = self.expression()
        if self.word in ("for", "async"):
            return self.comprehension(value)
        if sign == "_" and _PLACEHOLDER.match(self.text, start):
            return ForeignNode("function", start, value.end, "", (value,), ("_",))
        return value

    def comprehension(self, value: ForeignNode) -> ForeignNode:
        """Parse the rest of a comprehension such as `x * 2 for x in xs if x > 1`."""
        self.has("async")
        self.take("for")
        names = self.names()
        self.take("in", "of")
        source = self.expression(CHOICE + 1)
        tests = []
        while self.has("if"):
            tests.append(self.expression(CHOICE + 1))
        if self.word == "for":
            raise ForeignParseError("for")
        return ForeignNode(
            "comprehension", value.start, self.last, "", (value, source, *tests), names
        )

    def names(self, *, typed: bool = False) -> tuple[str, ...]:
        """Parse a binding pattern: `x`, `k, v`, `(k, v)`, `[k, v]` or `{ id, name }`."""
        closer = CLOSES.get(self.word, "")
        fields = self.word == "{"
        if closer:
            self.take()
        found: list[str] = []
        while True:
            if self.word in ("const", "let", "var", "mut", "&"):
                self.take()
            if self.word in ("(", "[", "{"):
                found += self.names()
            elif self.token.kind == "name":
                found.append("." * fields + self.take().word)
            else:
                raise ForeignParseError(self.word)
            if self.word == ":" and (typed or closer == "(") and self.ahead().kind == "name":
                self.take()
                self.take()
            if self.has(","):
                continue
            break
        if closer:
            self.take(closer)
        return tuple(found)

    def primary(self) -> ForeignNode:
        token = self.token
        if function := self.function():
            return function
        if token.kind in ("text", "number", "symbol"):
            self.take()
            return ForeignNode(token.kind, token.start, token.end, token.word)
        if token.word == "/" and (found := _PATTERN.match(self.text, token.start)):
            while self.token.start < found.end() and self.token.kind != "end":
                self.place += 1
            return ForeignNode("pattern", token.start, found.end(), found[1])
        if token.word == "(":
            return self.parentheses()
        if token.word == "[":
            self.take()
            items = self.listed("]")
            return ForeignNode("list", token.start, self.last, "", items)
        if token.word in ("{", "%"):
            return self.braces()
        if token.word.lower() == "case" and "when" in (self.ahead(k).word.lower() for k in (1, 2)):
            return self.cases()
        if token.word in _CONSTRUCTS:
            return self.construct()
        if token.kind != "name" or token.word in _ENDS:
            raise ForeignParseError(token.word)
        return self.named()

    def named(self) -> ForeignNode:
        """Parse an expression that starts with a name: `x`, `f(x)` or `Item { price: 3 }`."""
        token = self.take()
        touches = self.token.start == self.last
        if self.word == "::" and self.ahead().word == "<":
            self.skip_type_arguments()
            touches = self.token.start == self.last
        if self.word == "<>" and touches and self.ahead().word == "(":  # Java: `new ArrayList<>()`
            self.take()
            touches = self.token.start == self.last
        if self.word == "<" and touches and token.word[:1].isupper():  # `new List<int>()`
            place = self.place
            while self.word not in (">", ">>", "") and not self.token.first:
                self.take()
            if self.word in (">", ">>") and self.ahead().word in ("(", "{", "["):
                self.take()
                touches = self.token.start == self.last
            else:
                self.place = place
        if self.word == "(" and touches:
            arguments = self.arguments()
            if function := self.closure():
                arguments = (*arguments, function)
            return ForeignNode("call", token.start, self.last, token.word, arguments)
        if self.word == "[" and touches and token.word.endswith("!"):  # Rust: `vec![1, 2]`
            self.take()
            items = self.listed("]")
            return ForeignNode("list", token.start, self.last, token.word, items)
        record = self.closures or self.depth
        if self.word == "{" and token.word[:1].isupper() and record and not self.token.first:
            self.take()
            fields = self.listed("}")
            if token.word in _LISTS:  # `new List<int> { 1, 2 }`
                return ForeignNode("list", token.start, self.last, token.word, fields)
            if all(f.kind in ("named", "name") for f in fields):
                return ForeignNode("record", token.start, self.last, token.word, fields)
            raise ForeignParseError("{")
        return ForeignNode("name", token.start, token.end, token.word)

    def parentheses(self) -> ForeignNode:
        start = self.take("(").start
        inner = self.listed(")")
        if len(inner) == 1 and self.tokens[self.place - 2].word != ",":
            return ForeignNode("group", start, self.last, "", inner)
        return ForeignNode("tuple" if inner else "unit", start, self.last, "", inner)

    def braces(self) -> ForeignNode:
        """Parse a map or set literal: `{"a": 1, b: 2, ...m}`, `{1, 2}` or `%{a: 1}`."""
        start = self.token.start
        self.has("%")
        self.take("{")
        self.depth += 1
        parts: list[ForeignNode] = []
        while not self.has("}"):
            if self.word in ("...", "**", "*", ".."):
                parts.append(self.item())
            else:
                key = self.key()
                if self.has(":", "=>"):
                    pair = ForeignNode("pair", key.start, 0, "", (key, self.expression()))
                    parts.append(self.comprehension(pair) if self.word == "for" else pair)
                elif self.word == "for":
                    parts.append(self.comprehension(key))
                else:
                    parts.append(key)
            if self.word != "}":
                self.take(",")
        self.depth -= 1
        return ForeignNode("braces", start, self.last, "", tuple(parts))

    def key(self) -> ForeignNode:
        token = self.token
        if token.kind in ("name", "text") and self.ahead().word in (":", "=>", ",", "}"):
            self.take()
            return ForeignNode(token.kind, token.start, token.end, token.word)
        if self.has("["):  # JavaScript: `{[id]: 1}`
            inner = self.expression()
            self.take("]")
            return ForeignNode("group", token.start, self.last, "", (inner,))
        return self.expression(CHOICE + 1)

    def construct(self) -> ForeignNode:
        """Consume an `if`, `match` or `try` expression, to be kept verbatim."""
        start, word = self.token.start, self.take().word
        closures, self.closures = self.closures, False
        if word != "try":
            self.expression()
        self.closures = closures
        self.skip_block()
        while word == "if" and self.has("else"):
            if self.has("if"):
                self.expression()
            self.skip_block()
        return ForeignNode("raw", start, self.last, word)

    def cases(self) -> ForeignNode:
        """Parse SQL's `CASE WHEN c THEN a ELSE b END`."""
        start, arms = self.take().start, []
        subject = None if self.word.lower() == "when" else self.named()
        while self.has("when", "WHEN"):
            asked = self.expression()
            if subject is not None or self.has("="):
                sides = (subject, asked) if subject else (asked, self.expression())
                asked = ForeignNode("op", start, self.last, "==", sides)
            self.take("then", "THEN")
            arms.append((asked, self.expression()))
        value = self.expression() if self.has("else", "ELSE") else ForeignNode("none", start, start)
        self.take("end", "END")
        for asked, then in reversed(arms):
            value = ForeignNode("choice", start, self.last, "case", (asked, then, value))
        return value

    def skip_block(self) -> None:
        """Consume a block in braces."""
        self.take("{")
        depth = 1
        while depth:
            word = self.take().word
            depth += (word == "{") - (word == "}")

    # --- anonymous functions ---

    def function(self) -> ForeignNode | None:
        """Parse an anonymous function, or return None if none starts here.

        The forms are `x => …`, `(x, y) => …`, `lambda x: …`, `|x| …`, `fn x -> … end` and `function
        (x) { … }`.
        """
        start, word, place = self.token.start, self.word, self.place
        try:
            if word == "lambda":
                self.take()
                names = () if self.word == ":" else self.names()
                self.take(":")
                return self.with_body(start, names)
            if word in ("|", "||"):
                return self.with_body(start, () if self.has("||") else self.pipe_parameters())
            if word in ("fn", "function", "func", "async", "fun"):
                self.take()
                self.has("function")
                if self.token.kind == "name":
                    names = self.names()
                else:
                    names = self.parameters()
                    while self.word not in ("{", "=>", "->") and not self.token.first:
                        self.take()
                self.has("->", "=>")
                made = self.with_body(start, names)
                self.has("end")
                return made._replace(end=self.last)
            if word == "&" and self.ahead().word in ("(", "&"):  # Elixir: `&(&1 * 2)`, `& &1.name`
                self.take()
                return self.with_body(start, ("&1",))
            if word == "&" and self.ahead().kind == "number":
                self.take()
                return ForeignNode("name", start, self.token.end, f"&{self.take().word}")
            # outside brackets, `->` is a match arm
            arrows = ("=>", "->") if self.depth else ("=>",)
            if self.token.kind == "name" and self.ahead().word in arrows:
                name = self.take().word
                self.take()
                return self.with_body(start, (name,))
            if word == "(" and self.arrow_follows():
                names = self.parameters()
                self.take("=>", "->")
                return self.with_body(start, names)
        except ForeignParseError:
            self.place = place
            raise
        return None

    def arrow_follows(self) -> bool:
        """Return whether an arrow follows the bracketed group that starts here."""
        depth, place = 0, self.place
        while place < len(self.tokens):
            word = self.tokens[place].word
            depth += (word in CLOSES) - (word in CLOSES.values())
            place += 1
            if depth == 0:
                break
        return place < len(self.tokens) and self.tokens[place].word in ("=>", "->")

    def parameters(self) -> tuple[str, ...]:
        if self.word == "(" and self.ahead().word == ")":
            self.take()
            self.take()
            return ()
        return self.names()

    def pipe_parameters(self) -> tuple[str, ...]:
        self.take("|")
        names = self.names(typed=True)
        self.take("|")
        return names

    def with_body(self, start: int, names: tuple[str, ...]) -> ForeignNode:
        if self.word == "{":
            self.take()
            body = self.body("}")
        else:
            body = self.expression(CHOICE)
            if self.has("=", "+=", "-=", "*=", "++"):  # `x => total += x`
                if self.word not in (")", ","):
                    self.expression(CHOICE)
                body = ForeignNode("statements", body.start, self.last)
        return ForeignNode("function", start, self.last, "", (body,), names)

    def closure(self) -> ForeignNode | None:
        """Parse a trailing closure: `{ |x| … }`, `{ x -> … }`, `{ it … }` or `do |x| … end`."""
        start, word = self.token.start, self.word
        if not (self.closures or self.depth) or self.token.first or word not in ("{", "do"):
            return None
        place = self.place
        self.take()
        names: tuple[str, ...] = ("it",)
        if self.word == "|":
            names = self.pipe_parameters()
        else:
            mark = self.place
            try:
                names = self.names()
                self.take("->", "=>")
            except ForeignParseError:
                names, self.place = ("it",), mark
        try:
            body = self.body("}" if word == "{" else "end")
        except ForeignParseError:
            self.place = place
            return None
        return ForeignNode("function", start, self.last, "", (body,), names)

    def body(self, close: str) -> ForeignNode:
        """Parse a function body as a single expression, or else as verbatim statements."""
        start, place, before = self.token.start, self.place, (self.depth, self.closures)
        self.depth, self.closures = 0, True
        try:
            self.has("return")
            value = self.expression()
            self.has(";")
            self.take(close)
            return value
        except ForeignParseError:
            self.place = place
        finally:
            self.depth, self.closures = before
        opened = 1
        while opened:
            end = self.last
            word = self.take().word
            opened += (
                (word in ("{", "do")) - (word in ("}", "end"))
                if close == "end"
                else ((word == "{") - (word == "}"))
            )
        return ForeignNode("statements", start, max(end, start))
