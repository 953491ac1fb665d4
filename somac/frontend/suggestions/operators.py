"""Signs and words between values, and before them."""

from __future__ import annotations

import re

from .explanations import (
    AND,
    ATOM,
    COMPARE,
    ELSE,
    OPEN,
    OR,
    PIPE,
    PREFIX,
    PRODUCT,
    REASONS,
    SUM,
    Made,
    Untranslatable,
)
from .expression_parser import ForeignNode
from .format_strings import StringTranslator
from .keywords import TYPES

_SIGNS = {
    **{"or": "||", "||": "||", "and": "&&", "&&": "&&", "?:": "??", "??": "??", "++": "+"},
    **{"===": "==", "eq": "==", "is": "==", "==": "==", "!==": "!=", "<>": "!=", "ne": "!="},
    **{"=": "==", "is not": "!=", "!=": "!=", "&": "&&", "|": "||"},
}
_BITS = {"<<": "shl", ">>": "shr", "^": "bxor", "div": "idiv"}
_TYPES = {"number": ["Int", "Float"], "undefined": ["Unit"]}
_LEVELS = {"||": OR, "&&": AND, "??": ELSE, "+": SUM, "-": SUM, "*": PRODUCT, "/": PRODUCT}


class OperatorTranslator(StringTranslator):
    """Operators of other languages by those that there are here."""

    def _prefix(self, node: ForeignNode) -> Made:
        inner, sign = node.parts[0], node.word
        if sign == "~":
            self.note(node, "bits are turned over by `bnot(a)`")
            return f"bnot({self.free(inner)})", ATOM
        if sign == "not":
            self.note(node, "not", (node.start, node.start + 3))
            sign = "!"
        asked = sign == "!" and inner.kind == "method" and inner.word == "get"
        slot = inner.parts[0] if asked else node
        if asked and self.kind(slot) == "slot" and not self.names.may_hold_bool(slot.word):
            reason = "whether something is there is asked with `== ()`"
            self.note(node, reason, (node.start, node.start + 1))
            return f"{self.at(inner, COMPARE + 1)} == ()", COMPARE
        kind = self.kind(inner)
        read = (
            self.names.declared(inner.word, self.above + node.start) if inner.kind == "name" else ""
        )
        if sign == "!" and kind and re.match(r"=\w+\.get\((?!.*\?\?)", read or ""):
            reason = "whether something is there is asked with `== ()`"
            self.note(node, reason, (node.start, node.start + 1))
            return f"{inner.word} == ()", COMPARE
        if sign == "!" and kind in ("list", "text", "map", "number"):
            reason = "`!` takes a truth value: what is empty has `len(x) == 0`"
            self.note(node, reason, (node.start, node.start + 1))
            text = self.free(inner)
            return (f"{text} == 0" if kind == "number" else f"len({text}) == 0"), COMPARE
        return f"{sign}{self.at(inner, PREFIX)}", PREFIX

    def _op(self, node: ForeignNode) -> Made:
        left, right = node.parts
        word = node.word
        if word == "|>":
            return self.piped(left, right)
        if word in ("in", "not in"):
            self.note(node, "between" if right.word[:1] == "." else "in", (left.end, right.start))
            text = self.membership_test(left, right)
            return (f"!{text}", PREFIX) if word == "not in" else (text, ATOM)
        if word in ("..", "..=", "..<", "...", "until"):
            if "text" in (left.kind, right.kind):
                self.note(node, "texts are joined with `+`")
                return f"{self.joined(left)} + {self.joined(right)}", SUM
            self.note(node, "range")
            last = self.at(right, SUM) + " + 1" * (word in ("..=", "..."))
            return f"range({self.free(left)}, {last})", ATOM
        if word == "rescue":
            self.note(
                node, "`try { … }` gives a map with `value` and `error`", (left.end, right.start)
            )
            return f"try {{ {self.free(left)} }}.value ?? {self.at(right, PREFIX)}", ELSE
        if word == "**" and self.source(right) == "2" and left.kind in ("name", "number"):
            self.note(node, "powers are `pow(a, b)`, or `a * a`")
            return f"{self.free(left)} * {self.free(left)}", PRODUCT
        if word == "**":
            self.note(node, "powers are `pow(a, b)`")
            return f"pow({self.free(left)}, {self.free(right)})", ATOM
        if word == "^" and right.word in ("2", "3"):
            self.note(node, "powers are `pow(a, b)`; for bits there is `bxor(a, b)`")
            return f"pow({self.free(left)}, {right.word})", ATOM
        if word in _BITS:
            self.note(
                node,
                (
                    "whole quotients are `idiv(a, b)`"
                    if word == "div"
                    else "bits have functions: `shl`, `shr`, `bxor`"
                ),
            )
            return f"{_BITS[word]}({self.free(left)}, {self.free(right)})", ATOM
        if word in ("&", "|") and "number" in (left.kind, right.kind):
            self.note(node, "bits have functions: `band`, `bor`, `bxor`")
            return (
                f"{'band' if word == '&' else 'bor'}({self.free(left)}, {self.free(right)})",
                ATOM,
            )
        return self.overloaded_operator(node) or self.operation(node)

    def overloaded_operator(self, node: ForeignNode) -> Made | None:
        """Operators that mean something else beside a text, a list or a type."""
        (left, right), word = node.parts, node.word
        if word in ("=~", "matches"):
            return self.regex_test(right, left, node)
        if word.endswith("like"):
            text, level = self.sql_like(right, left, node)
            return (f"!({text})", PREFIX) if word == "not like" else (text, level)
        if word == "||" and left.word == "||" and left.parts[1].kind == "text":  # SQL
            self.note(node, "texts are joined with `+`", (left.parts[0].end, node.end))
            return self.concatenation(node._replace(parts=(left._replace(word="+"), right)))
        if word == "instanceof":
            return self.type_test(left, right, node)
        typed = left.word in ("type", "typeof") and len(left.parts) == 1 and left.kind != "field"
        if typed and _SIGNS.get(word) in ("==", "!="):
            text, level = self.type_test(left.parts[0], right, node)
            return (text, level) if _SIGNS[word] == "==" else (f"!({text})", PREFIX)
        if word == "*" and left.kind == "list" and len(left.parts) == 1:
            self.note(node, "a list of equal items is `range(0, n) |> map(i => item)`")
            return f"range(0, {self.free(right)}) |> map(_i => {self.free(left.parts[0])})", PIPE
        if word == "*" and "text" in (left.kind, right.kind):
            repeated, count = (left, right) if left.kind == "text" else (right, left)
            self.note(node, "a text is repeated by `join(range(0, n) |> map(i => text))`")
            return f"join(range(0, {self.free(count)}) |> map(_i => {self.free(repeated)}))", ATOM
        if word in ("<=>", "downto"):
            raise Untranslatable(word)
        if word == "%" and left.kind == "text":
            return self.filled(left, right.parts if right.kind == "tuple" else (right,), node)
        if word in ("+", "++") and "text" in (left.kind, right.kind):
            return self.concatenation(node)
        return None

    def type_test(self, value: ForeignNode, types: ForeignNode, node: ForeignNode) -> Made:
        """`isinstance(v, (int, float))`, `typeof v === "number"`"""
        self.note(node, "the type of a value is `type_of(v)`")
        names = []
        for one in types.parts if types.kind == "tuple" else (types,):
            word = one.word.strip("\"'")
            names += _TYPES.get(word, [TYPES.get(word, word)])
        asked = f"type_of({self.free(value)})"
        listed = ", ".join(f'"{name}"' for name in names)
        if len(names) > 1:
            return f"contains([{listed}], {asked})", ATOM
        return f"{asked} == {listed}", COMPARE

    def sql_like(self, pattern: ForeignNode, value: ForeignNode, node: ForeignNode) -> Made:
        """SQL: `name LIKE 'A%'`"""
        inner = pattern.word[1:-1]
        word = "^" * (inner[:1] != "%") + re.escape(inner.strip("%")) + "$" * (inner[-1:] != "%")
        return self.regex_test(pattern._replace(word=word.replace("\\ ", " ")), value, node)

    def regex_test(self, pattern: ForeignNode, value: ForeignNode, node: ForeignNode) -> Made:
        """A regular expression that says no more than `starts_with` and its like."""
        word = pattern.word.strip("\"'") if pattern.kind == "text" else pattern.word
        found = re.fullmatch(
            r"(\^|\\A)?((?:[\w @:,_-]|\\[.+*?()/-])+)(\$|\\z|\\Z)?", word.lstrip("r\"'")
        )
        if pattern.kind not in ("pattern", "text") or found is None:
            raise Untranslatable("a pattern")
        text = '"' + found[2].replace("\\", "") + '"'
        self.note(
            node,
            "there are no patterns outside of [native]: use `starts_with`, `ends_with`, `contains`",
        )
        if found[1] and found[3]:
            return f"{self.at(value, SUM)} == {text}", COMPARE
        function = "starts_with" if found[1] else "ends_with" if found[3] else "contains"
        return f"{function}({self.free(value)}, {text})", ATOM

    def operation(self, node: ForeignNode) -> Made:
        left, right = node.parts
        sign = _SIGNS.get(node.word, "%" if node.word == "mod" else node.word)
        if sign != node.word and not (sign == "||" and right.kind in ("number", "text")):
            place = self.text.find(self.text[left.end : right.start].strip() or sign, left.end)
            self.note(
                node, REASONS.get(sign, f"`{node.word}` is written `{sign}`"), (place, right.start)
            )
        if (
            sign == "||"
            and left.kind == "op"
            and left.word in ("&&", "and")
            and left.parts[1].kind in ("text", "number")
        ):
            condition, yes = left.parts  # Lua: `c and a or b`
            return self._choice(node._replace(parts=(condition, yes, right)))
        if sign == "||" and right.kind in ("number", "text", "list", "braces"):
            sign = "??"
            self.note(node, "??", (left.end, right.start))
        level = _LEVELS.get(sign, PRODUCT if sign == "%" else COMPARE)
        if level == COMPARE and left.kind == "op" and left.word in ("<", ">", "<=", ">="):
            self.note(node, "chain")
            middle = left.parts[1]
            return f"{self.free(left)} && {self.at(middle, SUM)} {sign} {self.at(right, SUM)}", AND
        loose = level + (level in (COMPARE,))
        first, known = self.at(left, loose), len(self.reasons)
        second = self.at(right, level + 1)
        if sign != node.word and second == "()":
            del self.reasons[known:]  # `is None`, `=== null`: one mistake
        return f"{first} {sign} {second}", level

    def membership_test(self, item: ForeignNode, where: ForeignNode) -> str:
        if where.kind == "op" and where.word.startswith("."):
            low, high = where.parts
            sign = "<" if where.word == "..<" else "<="
            value = self.at(item, SUM)
            return f"({value} >= {self.at(low, SUM)} && {value} {sign} {self.at(high, SUM)})"
        kind = self.kind(where)
        if kind in ("map", "slot"):
            return f"{self.at(where, ATOM)}.has({self.free(item)})"
        return f"contains({self.free(where)}, {self.free(item)})"

    def _choice(self, node: ForeignNode) -> Made:
        condition, yes, no = node.parts
        self.note(node, "choice")
        otherwise = (
            f"else {self.free(no)}" if no.kind == "choice" else f"else {{ {self.free(no)} }}"
        )
        return f"if {self.free(condition)} {{ {self.free(yes)} }} {otherwise}", OPEN

    def _attempt(self, node: ForeignNode) -> Made:
        self.note(
            node, "`try { … }` gives a map with `value` and `error`", (node.start, node.start + 3)
        )
        return f"try {{ {self.free(node.parts[0])} }}.value", ATOM

    def _cast(self, node: ForeignNode) -> Made:
        type_ = TYPES.get(node.word.lower(), node.word)
        function = {"Int": "to_int", "Float": "to_float", "String": "to_string"}.get(type_)
        self.note(node, "values are converted by `to_int`, `to_float` and `to_string`")
        return (
            (f"{function}({self.free(node.parts[0])})", ATOM)
            if function
            else self.write(node.parts[0])
        )

    def _skipped(self, node: ForeignNode) -> Made:
        word = node.word
        inner = node.parts[0]
        reason = f"`{word}` is not needed"
        if word == "await":
            reason = "calls are waited for without `await`, and others run meanwhile"
        if word == "new" and inner.word == "Date" and not inner.parts:
            self.note(node, "an instant is a number of milliseconds: `now_ms()`")
            return "now_ms()", ATOM
        if word == "typeof":
            self.note(node, "the type of a value is `type_of(v)`")
            return f"type_of({self.free(inner)})", ATOM
        self.note(node, reason, (node.start, node.start + len(word)))
        return self.write(inner)

    def _sure(self, node: ForeignNode) -> Made:
        if node.word == "?":
            return f"{self.at(node.parts[0], ATOM)}?", ATOM
        self.note(node, "a value may always be nothing: it needs no sign", (node.end - 1, node.end))
        return self.write(node.parts[0])
