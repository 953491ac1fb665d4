"""Reads functions without a name, in whichever way a language writes them."""

from __future__ import annotations

from .token_cursor import CHOICE, CLOSES, ForeignNode, ForeignParseError, TokenCursor


class LambdaParser(TokenCursor):
    """The part of the reader for `x => …` and its like."""

    def function(self) -> ForeignNode | None:
        """`x => …`, `(x, y) => …`, `lambda x: …`, `|x| …`, `fn x -> … end`, `function (x) { … }`"""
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
            arrows = ("=>", "->") if self.depth else ("=>",)  # outside of brackets it is a `match`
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
        """Whether an arrow follows the bracket that begins here."""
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
        """A function behind a call: `{ |x| … }`, `{ x -> … }`, `{ it … }`, `do |x| … end`"""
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
        """What a function gives: a single expression, or statements as they stand."""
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
