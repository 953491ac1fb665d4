"""Texts with values in them: `f"{x:.2f}"`, `"%d" % n`, `` `${x}` ``."""

from __future__ import annotations

import re
from collections.abc import Sequence

from .explanations import ATOM, PREFIX, PRODUCT, SUM, Made, Untranslatable
from .expression_parser import ForeignNode, ForeignParseError, ForeignParser
from .rewriter_base import TranslatorBase

PLACE = re.compile(r"%[-+0-9.,]*[a-zA-Z]|\{(\w*)(?::([^{}]*))?\}")


class StringTranslator(TranslatorBase):
    """Strings, and what is joined to them."""

    hole_at = 0

    def _text(self, node: ForeignNode) -> Made:
        word, self.hole_at = node.word, node.start
        prefix = re.match(r"[A-Za-z$@~]*", word)
        sign = prefix[0] if prefix else ""
        if word[0] == '"' and "\\(" in word:  # Swift: `"\(name)"`
            self.note(node, "text")
            return self.holes(re.split(r"\\\(((?:[^()]|\([^()]*\))*)\)", word[1:-1]))
        if word[0] == '"' and "#{" in word and self.bound:  # in a block of Ruby: `"#{name}"`
            self.note(node, "text")
            return self.holes(re.split(r"#\{((?:[^{}]|\{[^{}]*\})*)\}", word[1:-1]))
        if word[0] == '"' and not self.bound:
            return word, ATOM
        quotes = 3 if word[len(sign) :][:3] in ('"""', "'''") else 1
        inner = word[len(sign) + quotes : -quotes]
        if word[0] != '"':
            self.note(
                node,
                "text" if sign or word[0] == "`" else 'strings are written with double quotes: "…"',
            )
        holes = (
            r"\$\{((?:[^{}]|\{[^{}]*\})*)\}" if word[0] == "`" else r"\{((?:[^{}]|\{[^{}]*\})*)\}"
        )
        if word[0] != "`" and not sign and word[0] != '"':
            return f'"{escaped(inner)}"', ATOM
        return self.holes(re.split(holes, inner), quotes)

    def holes(self, parts: list[str], quotes: int = 1) -> Made:
        """A text of plain parts and, between them, expressions."""
        written = []
        for number, part in enumerate(parts):
            if number % 2 == 0:
                written.append(
                    escaped(part) if quotes == 1 else part.replace('"', '\\"').replace("\n", "\\n")
                )
            else:
                written.append(self.hole(part))
        if any(number % 2 and interpolatable(w) is None for number, w in enumerate(written)):
            pieces = [to_string_call(w) if n % 2 else f'"{w}"' for n, w in enumerate(written) if w]
            return " + ".join(pieces), SUM if len(pieces) > 1 else ATOM
        return '"' + "".join(f"{{{w}}}" if n % 2 else w for n, w in enumerate(written)) + '"', ATOM

    def hole(self, part: str) -> str:
        """An expression in a text, with what some languages put behind it: `x:.2f`, `x!r`."""
        found = re.fullmatch(r"(.*?)(?:![rsa])?(?::([^:?\"']*))?=?", part, re.DOTALL)
        inner, form = (found[1], found[2]) if found and "?" not in part else (part, None)
        writer = type(self)(inner)
        writer.names, writer.bound, writer.above = self.names, self.bound, self.above + self.hole_at
        reader = ForeignParser(inner, 0)
        text, level = writer.write(reader.expression())
        if reader.token.kind != "end":
            raise ForeignParseError(reader.word)
        return format_number(text if level >= PREFIX or not form else f"({text})", form or "")

    def filled(self, text: ForeignNode, values: Sequence[ForeignNode], node: ForeignNode) -> Made:
        """`"%s is %d" % (a, b)`, `format!("{} is {}", a, b)`: the values in their places."""
        self.note(node, "filled")
        named = {v.word: v.parts[0] for v in values if v.kind == "named"}
        plain_values = [v for v in values if v.kind != "named"]
        quotes = 3 if text.word[:3] == '"""' else 1
        inner, parts, position, count = text.word[quotes:-quotes], list[str](), 0, 0
        for found in PLACE.finditer(inner):
            name, form = found[1] or "", found[2] or ""
            if found[0][0] == "%":
                form = found[0][1:]
            if name in named:
                value = self.at(named[name], PREFIX)
            elif name and not name.isdigit():
                value = name
            else:
                number = int(name) if name else count
                count += not name
                if number >= len(plain_values):
                    raise Untranslatable(inner)
                value = self.at(plain_values[number], PREFIX)
            parts += [inner[position : found.start()], format_number(value, form)]
            position = found.end()
        parts.append(inner[position:])
        if parts[-1].endswith("\\n"):
            parts[-1] = parts[-1][:-2]  # `print` ends the line
        if all(n % 2 == 0 or interpolatable(p) is not None for n, p in enumerate(parts)):
            return (
                '"' + "".join(f"{{{p}}}" if n % 2 else p for n, p in enumerate(parts)) + '"',
                ATOM,
            )
        pieces = [to_string_call(p) if n % 2 else f'"{p}"' for n, p in enumerate(parts) if p]
        return " + ".join(pieces), SUM

    def concatenation(self, node: ForeignNode) -> Made:
        """`"a" + 1` fails; a name is left as it is, since it may hold a text."""
        left, right = node.parts
        texts = []
        for number, side in enumerate((left, right)):
            text = self.at(side, SUM + number)
            if self.kind(side) == "number" or re.match(r"(?:round|len|to_int|to_float)\(", text):
                self.note(
                    node, "only texts are added to a text: write numbers into it, or `to_string(n)`"
                )
                text = (
                    f'"{side.word}"' if side.kind == "number" else f"to_string({self.free(side)})"
                )
            texts.append(text)
        if node.word == "++":
            self.note(node, "texts are joined with `+`")
        return " + ".join(texts), SUM

    def joined(self, node: ForeignNode) -> str:
        return self.at(node, PRODUCT) if node.kind == "text" else f"to_string({self.free(node)})"

    def _symbol(self, node: ForeignNode) -> Made:
        self.note(node, "a symbol is a text here")
        return f'"{node.word[1:]}"', ATOM


def escaped(text: str) -> str:
    """What stands between other quotes, between double ones."""
    text = text.replace("\\'", "'").replace("\\`", "`").replace("{{", "{").replace("}}", "}")
    return re.sub(r'(?<!\\)"', '\\"', text).replace("\n", "\\n")


def interpolatable(text: str) -> str | None:
    """An expression that may stand in a hole of a text."""
    return None if re.search(r'["{}:;]', text) else text


def to_string_call(value: str) -> str:
    return value if value.startswith("join(") else f"to_string({value})"


def format_number(value: str, form: str) -> str:
    """A number with so many digits behind the point."""
    if zeros := re.match(r"0([0-9]+)d?\Z", form):
        return f'join(range(len("{{{value}}}"), {zeros[1]}) |> map(_i => "0")) + to_string({value})'
    digits = re.search(r"\.([0-9]+)f?", form)
    if digits is None:
        return value
    power = 10 ** int(digits[1])
    return f"round({value} * {power}) / {power}" if power > 1 else f"round({value})"
