"""Translates a foreign expression, as parsed by `expression_parser.py`, to Soma."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from ..builtins import BUILTINS, HIGHER_ORDER
from ..slot_operations import OPERATIONS
from .declared_names import declared_names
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
    SuggestionReason,
    Untranslatable,
)
from .expression_parser import ForeignNode, ForeignParseError, ForeignParser
from .keywords import CALLS, TYPES, WORDS
from .library_equivalents import (
    ANY,
    ANY_SLOT,
    CHANGES,
    FUNCTIONS,
    LISTS,
    MAPS,
    MODULES,
    OWNERS,
    SLOTS,
    TEXTS,
    normalize_name,
    table,
)
from .type_names import parse_declaration, parts_of

Named = tuple[str, int, str]
"""A translated expression's text and precedence, and the template that produced it."""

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
"""The result types of foreign functions and methods."""

_GIVES_TEXTS = frozenset(["split", "lines", "words", "splitlines", "chars", "keys"])
_GETTER = re.compile(r"get([A-Z])(\w*)")
PLACE = re.compile(r"%[-+0-9.,]*[a-zA-Z]|\{(\w*)(?::([^{}]*))?\}")

_SIGNS = {
    **{"or": "||", "||": "||", "and": "&&", "&&": "&&", "?:": "??", "??": "??", "++": "+"},
    **{"===": "==", "eq": "==", "is": "==", "==": "==", "!==": "!=", "<>": "!=", "ne": "!="},
    **{"=": "==", "is not": "!=", "!=": "!=", "&": "&&", "|": "||"},
}

_BITS = {"<<": "shl", ">>": "shr", "^": "bxor", "div": "idiv"}
_TYPES = {"number": ["Int", "Float"], "undefined": ["Unit"]}
_LEVELS = {"||": OR, "&&": AND, "??": ELSE, "+": SUM, "-": SUM, "*": PRODUCT, "/": PRODUCT}
_ADDED = re.compile(r"(?<![\w.\"])([0-9]+) \+ ([0-9]+)(?![\w.])")
ARGUMENT = re.compile(r"[$@!&~][0-9*]")

NATIVE_METHODS = {
    ("get", 1),
    ("has", 1),
    ("split", 1),
    ("keys", 0),
    ("values", 0),
    ("len", 0),
    ("length", 0),
}

_PROPERTIES = {
    "list": frozenset(name for name, count in table(LISTS) if count == 0)
    - {"first", "last", "all"},
    "text": frozenset(
        [
            "upper",
            "upcase",
            "downcase",
            "strip",
            "split",
            "lower",
            "isempty",
            "isnotempty",
            "reversed",
            "toa",
            "chars",
            "lines",
            "tos",
            "toi",
            "capitalized",
            "uppercased",
        ]
    ),
}
"""Methods that other languages call without parentheses. The set for strings is small, because a
string may be the JSON of a map with arbitrary fields.
"""

_TAKEN = frozenset(name for name, _ in table(CHANGES)) - {"push", "append", "add", "sort"}
"""Methods that remove items, which an append-only List slot does not support."""

_COMPARES = frozenset(["localecompare", "compareto", "cmp", "compare"])
_PAIRED = frozenset(["eachwithindex", "withindex", "entries", "items", "enumerate", "iter"])
_UNITS = {"days": "d", "hours": "h", "minutes": "min", "seconds": "s", "milliseconds": "ms"}
_IS_LIST = re.compile(r"\.(?:keys|values|items)(?:\(\))?\Z")


class ForeignTranslator:
    """Translates `ForeignNode` trees to Soma.

    `write` returns the text of a node and its precedence. `reasons` collects the foreign constructs
    that were found.
    """

    def __init__(self, text: str) -> None:
        self.text, self.names = text, declared_names(text)
        self.reasons: list[SuggestionReason] = []
        self.above = 0  # offset in the program of the string being interpolated
        self.texts: set[str] = set()  # lambda parameters known to be strings
        self.bound: dict[str, str] = {}  # the Soma expression for each bound name

    def note(self, node: ForeignNode, reason: str, place: tuple[int, int] | None = None) -> None:
        start, end = place or (node.start, node.end)
        self.reasons.append(SuggestionReason(start, end, REASONS.get(reason, reason)))

    def source(self, node: ForeignNode) -> str:
        return self.text[node.start : node.end]

    def at(self, node: ForeignNode, level: int) -> str:
        """Translate a node, parenthesized if its precedence is lower than `level`."""
        text, own = self.write(node)
        return f"({text})" if own < level else text

    def free(self, node: ForeignNode) -> str:
        """Translate a node for a position that needs no parentheses."""
        return self.write(node)[0]

    def write(self, node: ForeignNode) -> Made:
        known = len(self.reasons)
        writes = getattr(self, f"_{node.kind}", None)
        if writes is None:  # valid only as part of another node
            raise Untranslatable(node.kind)
        text, level = writes(node)
        if len(self.reasons) == known and without_whitespace(text) == without_whitespace(
            self.source(node)
        ):
            text = self.source(node)  # keep the original formatting
        return text, level

    def known(self, name: str, place: int) -> bool:
        return (
            name in self.bound
            or name in self.names.slots
            or self.names.declared(name, self.above + place) is not None
        )

    def kind(self, node: ForeignNode) -> str:
        """Guess the type of a value from the source text. Return "" if it is unknown."""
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
        """Return whether a slot holds a List rather than a Map."""
        return self.names.slots.get(node.word) in ("List", "Set")

    def opened(self, node: ForeignNode, of_map: str = "") -> ForeignNode:
        """Replace a slot, which is not a value, with its `.list` or, for a Map, `.{of_map}`."""
        if self.kind(node) != "slot" or node.kind != "name":
            return node
        inside = "list" if self.listed(node) else of_map
        return node._replace(word=f"{node.word}.{inside}") if inside else node

    def is_string_list(self, node: ForeignNode) -> bool:
        """Return whether an expression is known to yield a list of strings."""
        return node.kind in ("method", "call") and normalize_name(node.word) in _GIVES_TEXTS

    # --- names, collections and anonymous functions ---

    def _name(self, node: ForeignNode) -> Made:
        word = node.word
        if word in self.bound:
            return self.bound[word], ATOM
        if word == "&1":
            return "it", ATOM
        if word[0] in "@$":
            self.note(node, "names have no sign before them")
            return word.lstrip("@$"), ATOM
        if word in WORDS and word not in ("is", "eq", "ne", "case", "when", "switch"):
            self.note(node, WORDS[word].reason)
            return WORDS[word].instead, ATOM
        return word, ATOM

    def _number(self, node: ForeignNode) -> Made:
        word = node.word
        if re.fullmatch(r"[0-9.]+(?:[eE][-+]?[0-9]+)?(?:ms|s|min|h|d|years?|%)?", word):
            return word, ATOM
        bare = re.sub(
            r"(?<=[0-9])_?(?:[iu](?:8|16|32|64|128|size)|f(?:32|64)|[nLlfFmMdDuU]+)\Z", "", word
        )
        self.note(node, "numbers are written with digits alone")
        try:
            return str(int(bare, 0)), ATOM
        except ValueError:
            plain_number = bare.replace("_", "")
            if re.fullmatch(r"[0-9]+(?:\.[0-9]+)?", plain_number) is None:
                raise Untranslatable(word) from None
            return plain_number, ATOM

    def _pattern(self, node: ForeignNode) -> Made:
        """Translate a regex literal that matches a fixed string, such as `/ /g`, to that string."""
        if not re.fullmatch(r"(?:[\w @:,;=_-]|\\[.+*?()/-]|\\s\+?)+", node.word):
            raise Untranslatable("a pattern")
        self.note(node, "there are no patterns outside of [native]: write a text")
        return '"' + re.sub(r"\\s\+?", " ", node.word).replace("\\", "") + '"', ATOM

    def _raw(self, node: ForeignNode) -> Made:
        return self.source(node), OPEN if node.word == "if" else ATOM

    def _unit(self, node: ForeignNode) -> Made:
        return "()", ATOM

    def _group(self, node: ForeignNode) -> Made:
        text, level = self.write(node.parts[0])
        return (f"({text})", ATOM) if level < ATOM else (text, ATOM)

    def _tuple(self, node: ForeignNode) -> Made:
        self.note(node, "list")
        return self._list(node)

    def _list(self, node: ForeignNode) -> Made:
        if node.word:
            self.note(node, "list")
        if len(node.parts) == 1 and node.parts[0].kind == "comprehension":
            return self.write(node.parts[0])
        parts, loose = list[str](), list[str]()
        for part in node.parts:
            if part.kind == "spread":
                self.note(part, "lists are joined with `+`")
                parts += [f"[{', '.join(loose)}]"] * bool(loose) + [self.at(part.parts[0], PRODUCT)]
                loose = []
            else:
                loose.append(self.free(part))
        parts += [f"[{', '.join(loose)}]"] * bool(loose or not parts)
        return " + ".join(parts), ATOM if len(parts) == 1 else SUM

    def _braces(self, node: ForeignNode) -> Made:
        if len(node.parts) == 1 and node.parts[0].kind == "comprehension":
            return self.write(node.parts[0])
        if node.parts and all(p.kind not in ("pair", "spread", "name") for p in node.parts):
            self.note(node, "list")  # a set
            return self._list(node)
        entries = ", ".join(map(self.entry, node.parts))
        text = f"{{ {entries} }}" if entries else "{}"
        if any(p.kind == "pair" and not self.is_field(p) for p in node.parts):
            self.note(node, "map")
        return text, ATOM

    def is_field(self, pair: ForeignNode) -> bool:
        """Return whether an entry in braces has the form of a Soma field."""
        key, value = pair.parts
        return key.kind in ("name", "text") and ":" in self.text[key.end : value.start]

    def entry(self, part: ForeignNode) -> str:
        if part.kind == "spread":
            if not self.source(part).startswith("..."):
                self.note(part, "map")
            return f"...{self.free(part.parts[0])}"
        if part.kind != "pair":
            return self.free(part)
        key, value = part.parts
        name = key.word if key.kind == "name" else self.free(key)
        if key.kind not in ("name", "text", "symbol"):
            name = f'"{name}"' if key.kind == "number" else f'"{{{name}}}"'
        return f"{name}: {self.free(value)}"

    def _record(self, node: ForeignNode) -> Made:
        fields = [
            f"{f.word}: {self.free(f.parts[0] if f.kind == 'named' else f)}" for f in node.parts
        ]
        if [f.kind for f in node.parts] == ["name"]:
            self.note(node, "record")
        return f"{node.word} {{ {', '.join(fields)} }}", ATOM

    def _at(self, node: ForeignNode) -> Made:
        value, key = node.parts
        path = path_of(value)
        if (
            path
            and normalize_name(path[-1]) in ("environ", "env")
            and not self.known(path[0], node.start)
        ):
            self.note(node, "a variable of the environment is `env(name)`")
            return f"env({self.free(key)})", ATOM
        return f"{self.at(value, ATOM)}[{self.free(key)}]", ATOM

    def _part(self, node: ForeignNode) -> Made:
        value, first, last, step = self.opened(node.parts[0], "values"), *node.parts[1:]
        whole = self.at(value, ATOM)
        if step.kind != "none" and first.kind == last.kind == "none" and self.source(step) == "-1":
            self.note(node, "a list from its end is `reverse(xs)`")
            if self.kind(value) == "text":
                signs = f"range(0, len({whole})) |> map(i => substring({whole}, i, i + 1))"
                return f"join(reverse({signs}))", ATOM
            return f"reverse({whole})", ATOM
        if step.kind != "none":
            raise Untranslatable("step")
        self.note(node, "a part is `slice(xs, from, to)`", (value.end, node.end))
        begin = "0" if first.kind == "none" else self.free(first)
        end = "" if last.kind == "none" else f", {self.free(last)}"
        return f"slice({whole}, {begin}{end})", ATOM

    def _comprehension(self, node: ForeignNode) -> Made:
        value, source, *tests = node.parts
        if value.kind == "pair":
            return self.map_comprehension(node)
        self.note(node, "comprehension")
        before = dict(self.bound)
        items, name = self.over(source, node.names)
        text = items
        for test in tests:
            text += f" |> filter({name} => {self.free(test)})"
        if self.free(value) != name:
            text += f" |> map({name} => {self.free(value)})"
        self.bound = before
        return text, PIPE if " |> " in text else ATOM

    def map_comprehension(self, node: ForeignNode) -> Made:
        """Translate a dict comprehension, `{k: v * 2 for k, v in m.items()}`."""
        value, source, *tests = node.parts
        self.note(node, "a map is made of a list with `reduce` and `with`")
        before = dict(self.bound)
        text, name = self.over(source, node.names)
        for test in tests:
            text += f" |> filter({name} => {self.free(test)})"
        self.bound = {k: re.sub(rf"\b{name}\b", "s.val", v) for k, v in self.bound.items()}
        self.bound[name] = "s.val"
        step = f"s.acc |> with({self.free(value.parts[0])}, {self.free(value.parts[1])})"
        self.bound = before
        return f"{text} |> reduce(map(), s => {step})", PIPE

    def over(self, source: ForeignNode, names: Sequence[str]) -> tuple[str, str]:
        """Return the iterable and the loop variable, and bind other `names` to its parts."""
        if self.is_string_list(source):
            self.texts.update(names[:1])
        if len(names) == 1 and names[0][0] != ".":
            keyed = re.search(rf"\b{source.word}(?:\[|\.get\(){names[0]}\b", self.text)
            return self.at(self.opened(source, "keys" if keyed else "values"), PIPE), names[0]
        if names[0][0] == ".":
            self.bound |= {n[1:]: f"it.{n[1:]}" for n in names}
            return self.at(source, PIPE), "it"
        whole = source
        if source.kind in ("method", "call") and normalize_name(source.word) in (
            "items",
            "entries",
            "enumerate",
            "iteritems",
            "iter",
            "entryset",
        ):
            whole = source.parts[0] if source.parts else source
        if source.kind == "call" and source.word == "enumerate":
            self.bound |= {names[0]: "p.index", names[1]: "p.value"}
            return f"enumerate({self.free(whole)})", "p"
        if source.kind == "call" and source.word == "zip":
            self.bound |= {names[0]: "p.left", names[1]: "p.right"}
            return self.free(source), "p"
        target = self.at(whole, ATOM)
        self.bound[names[1]] = f"{target}.get({names[0]})"
        return f"{target}.keys", names[0]

    def _function(self, node: ForeignNode) -> Made:
        if any(name[0] == "." for name in node.names):
            if all(name[0] == "." for name in node.names):
                return self.lambda_of(node, "it", {n[1:]: f"it.{n[1:]}" for n in node.names}), OPEN
            raise Untranslatable("a function that destructures one of several parameters")
        source = self.text[node.start : node.parts[0].start]
        if not re.fullmatch(r"(?:\w+|\(\w[\w\s,]*\))\s*=>\s*\{?\s*(?:return\s+)?", source):
            self.note(node, "function", (node.start, node.parts[0].start))
        if len(node.names) > 1:
            return self.lambda_of(node, f"({', '.join(node.names)})", {}), OPEN
        name = node.names[0].replace("&1", "it") if node.names else "_x"
        if name == "_":  # Scala: `items.map(_.price)`
            return self.lambda_of(node, "it", {"_": "it"}), OPEN
        return self.lambda_of(node, name, {}), OPEN

    def lambda_of(self, node: ForeignNode, name: str, bound: Mapping[str, str]) -> str:
        before = dict(self.bound)
        self.bound = {k: v for k, v in self.bound.items() if k not in node.names} | dict(bound)
        body = node.parts[0]
        if body.kind == "statements":
            if bound:
                raise Untranslatable("statements")
            text = f"{{ {self.source(body).strip()} }}"
        else:
            text = self.free(body)
            if (
                "{" in self.text[node.start : body.start]
                and "=>" in self.text[node.start : body.start]
            ):
                text = (
                    f"{{ {text} }}"
                    if "return" not in self.text[node.start : body.start]
                    else f"{{ return {text} }}"
                )
        self.bound = before
        return f"{name} => {text}"

    def _statements(self, node: ForeignNode) -> Made:
        return self.source(node), OPEN

    def _getter(self, node: ForeignNode) -> Made:
        self.note(node, "function")
        inner = ForeignNode(
            "method",
            node.start,
            node.end,
            node.word,
            (ForeignNode("name", node.start, node.end, "x"),),
        )
        found = self.by_table((TEXTS, ANY), normalize_name(node.word), (inner.parts[0],))
        return f"x => {found[0] if found else f'x.{getter_field(node.word)}'}", OPEN

    def _named(self, node: ForeignNode) -> Made:
        self.note(node, "named", (node.start, node.parts[0].start))
        return self.write(node.parts[0])

    def _spread(self, node: ForeignNode) -> Made:
        raise Untranslatable("*")

    def _none(self, node: ForeignNode) -> Made:
        return "()", ATOM

    def _apply(self, node: ForeignNode) -> Made:
        raise Untranslatable("a call of a call")

    # --- strings: `f"{x:.2f}"`, `"%d" % n`, `` `${x}` `` ---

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
        """Build a string from `parts`, which alternates between literal text and expressions."""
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
        """Translate an interpolation, including a format specifier as in `x:.2f` or `x!r`."""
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
        """Translate `"%s is %d" % (a, b)` or `format!("{} is {}", a, b)` to interpolation."""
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
        """Translate `"a" + 1`, converting numbers. Variables may be strings and are unchanged."""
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

    # --- operators ---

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
        """Translate an operator that has a special meaning for strings, lists or types."""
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
        """Translate `isinstance(v, (int, float))` or `typeof v === "number"`."""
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
        """Translate SQL's `name LIKE 'A%'`."""
        inner = pattern.word[1:-1]
        word = "^" * (inner[:1] != "%") + re.escape(inner.strip("%")) + "$" * (inner[-1:] != "%")
        return self.regex_test(pattern._replace(word=word.replace("\\ ", " ")), value, node)

    def regex_test(self, pattern: ForeignNode, value: ForeignNode, node: ForeignNode) -> Made:
        """Translate a regex test that reduces to `starts_with`, `ends_with`, `contains` or `==`."""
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
            del self.reasons[known:]  # report `is None` or `=== null` as one mistake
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

    # --- methods and fields ---

    def _field(self, node: ForeignNode) -> Made:
        target = node.parts[0]
        if made := self.of_module(node, ()):
            return made
        if path_of(target) in (["self"], ["this"], ["Self"]):
            self._note_itself(node, target)
            return node.word, ATOM
        if re.search(rf"\bcell\s+type\s+{re.escape(target.word)}\s*\{{\s*variants", self.text):
            self.note(node, "a variant is written without its type")
            return node.word, ATOM
        if node.word.isdigit():
            self.note(node, "at")
            return f"{self.at(target, ATOM)}[{node.word}]", ATOM
        if normalize_name(node.word) in ("data", "body", "text") and self.free(target).startswith(
            "http_"
        ):
            self.note(
                node,
                f"`{node.word}` is not needed: JSON comes as its value",
                (target.end, node.end),
            )
            return self.write(target)
        if self.text[target.end : target.end + 2] == "::" and target.word not in self.names.cells:
            return self._getter(node)  # Java: `Item::getPrice`
        kind = self.kind(target)
        if kind == "slot" and node.word not in OPERATIONS:
            if (made := self.method(node, (target,))) or self.listed(target):
                return made or (f"{target.word}.{node.word}", ATOM)
            self.note(node, "what is in a slot is read with `get`", (target.end, node.end))
            return f'{self.at(target, ATOM)}.get("{node.word}")', ATOM
        if normalize_name(node.word) in _PROPERTIES.get(kind, ()):
            made = self.method(node, (target,))
            if made:
                return made
        return f"{self.at(target, ATOM)}.{node.word}", ATOM

    def _note_itself(self, node: ForeignNode, target: ForeignNode) -> None:
        reason = f"there is no `{target.word}`: slots and handlers are called by their names"
        self.note(node, reason, (target.start, target.end + 1))

    def _method(self, node: ForeignNode) -> Made:
        target, *arguments = node.parts
        own = path_of(target) == ["re"] or target.word in self.names.cells
        if not own and (made := self.of_module(node, arguments)):
            return made
        if target.kind == "text" and node.word in ("format", "formatted"):
            return self.filled(target, arguments, node)
        if made := self.special(node, target, arguments):
            return made
        if path_of(target) in (["self"], ["this"], ["super"]):
            self._note_itself(node, target)
            return self.write(
                ForeignNode("call", node.start, node.end, node.word, tuple(arguments))
            )
        made = self.method(node, node.parts)
        if made:
            return made
        if node.word[-1] in "?!" and not arguments:  # Swift: `m.name!`
            self.note(
                node, "a value may always be nothing: it needs no sign", (node.end - 1, node.end)
            )
            return f"{self.at(target, ATOM)}.{node.word[:-1]}", ATOM
        listed = ", ".join(self.free(a) for a in arguments)
        return f"{self.at(target, ATOM)}.{node.word}({listed})", ATOM

    def special(
        self, node: ForeignNode, target: ForeignNode, arguments: Sequence[ForeignNode]
    ) -> Made | None:
        """Translate the methods that no template covers, or return None."""
        name, place = normalize_name(node.word), (target.end, node.end)
        if target.word == "status" and name in ("json", "send") and len(target.parts) == 2:
            self.note(node, "an answer with a status is `response(404, body)`")
            return f"response({', '.join(map(self.free, (target.parts[1], *arguments)))})", ATOM
        if target.kind == "pattern" and name in ("test", "match", "exec") and arguments:
            return self.regex_test(target, arguments[0], node)
        if (
            arguments
            and arguments[0].kind == "pattern"
            and name in ("match", "matches", "test", "search")
        ):
            return self.regex_test(arguments[0], target, node)
        if (
            path_of(target) == ["re"]
            and name in ("match", "search", "fullmatch")
            and len(arguments) == 2
        ):
            return self.regex_test(arguments[0], arguments[1], node)
        if target.word in self.names.cells and node.word in self.names.functions:
            return f"{target.word}.{node.word}({', '.join(map(self.free, arguments))})", ATOM
        if name == "collect" and arguments and path_of(arguments[0])[:1] == ["Collectors"]:
            collector = arguments[0]
            return self.method(
                collector._replace(start=node.start), (target, *collector.parts[1:])
            ) or self.write(target)
        if not arguments and getter_field(node.word) != node.word:
            self.note(node, "a field is read by its name alone: `item.price`", place)
            return f"{self.at(target, ATOM)}.{getter_field(node.word)}", ATOM
        if name in ("sort", "sorted") and any(a.kind == "named" for a in arguments):
            return self.ordered(node._replace(parts=(target, *arguments)))
        if name in ("tofixed", "round") and len(arguments) == 1 and arguments[0].kind == "number":
            self.note(node, "a number is rounded at a digit by `round(x * 100) / 100`", place)
            return format_number(self.at(target, PREFIX), f".{arguments[0].word}f"), PRODUCT
        if (
            name == "then"
            and len(arguments) == 1
            and arguments[0].kind == "function"
            and arguments[0].names
        ):
            self.note(node, "calls are waited for without `then`", place)
            before = dict(self.bound)
            self.bound[arguments[0].names[0]] = self.at(target, ATOM)
            made = self.write(arguments[0].parts[0])
            self.bound = before
            return made
        if name in ("json", "text", "body", "data", "content", "catch") and self.free(
            target
        ).startswith("http_"):
            self.note(node, f"`{node.word}` is not needed: JSON comes as its value", place)
            return self.write(target)
        if (
            name in ("reduce", "inject", "fold")
            and arguments
            and self.source(arguments[-1]).endswith(("sum", ":+", "add", "plus"))
        ):
            self.note(node, "a sum is a fold: `xs |> reduce(0, s => s.acc + s.val)`", place)
            return f"{self.at(target, PIPE)} |> reduce(0, s => s.acc + s.val)", PIPE
        return None

    def method(self, node: ForeignNode, parts: Sequence[ForeignNode]) -> Made | None:
        """Translate a method call by its receiver's type. Return None if nothing changes."""
        target, *arguments = parts
        kind, name = self.kind(target), normalize_name(node.word)
        if self.is_string_list(target):
            self.texts.update(*(a.names[:1] for a in arguments if a.kind == "function"))
        slot = kind == "slot"
        if slot and node.word in OPERATIONS and len(arguments) == OPERATIONS[node.word].arguments:
            return None
        if not slot and (node.word, len(arguments)) in NATIVE_METHODS:
            return None
        if not arguments and name in ("get", "value") and target.kind == "name":
            return None
        if name == "join" and (target.kind == "text" or kind == "text") and len(arguments) == 1:
            self.note(node, "a list is joined by `join(xs, separator)`")
            return f"join({self.free(arguments[0])}, {self.free(target)})", ATOM
        if name in HIGHER_ORDER | {"some", "every"} and len(arguments) == 1 and kind != "text":
            arguments = [self.as_function(arguments[0])]
            parts = (target, *arguments)
        if node.word == "Select":
            name = "selectof"
        if made := self.with_pair(node, target, arguments):
            return made
        first = {"text": TEXTS, "list": LISTS, "map": MAPS, "slot": SLOTS}
        tables = [first[kind]] if kind in first else []
        if slot:
            found = self.by_table(self.tables_of(target), name, parts)
            if found is None and not (self.listed(target) and name in _TAKEN):
                inner = self.opened(target, "values")
                found = self.by_table((LISTS,), name, (inner, *arguments))
        else:
            if kind not in ("list", "text", "map"):
                function = bool(arguments) and arguments[0].kind in ("function", "getter")
                tables += [ANY, *((LISTS,) if function else (TEXTS, LISTS, MAPS))]
                if not function and name in (
                    "get",
                    "remove",
                    "has",
                    "contains",
                    "includes",
                    "size",
                ):
                    tables = [MAPS if name in ("get", "remove") else LISTS, *tables]
            else:
                tables.append(ANY)
            found = self.by_table(tables, name, parts)
        if found:
            text, level, template = found
            shown = ARGUMENT.sub(
                lambda m: {"0": "xs", "1": "a", "2": "b"}.get(m[0][1], "…"), template
            )
            reason = (
                f"`{node.word}` is not needed"
                if template == "$0"
                else f"`{node.word}` is written `{shown}`"
            )
            self.note(node, reason, (target.end, node.end))
            return text, level
        return None

    def tables_of(self, slot: ForeignNode) -> tuple[str, ...]:
        return (ANY_SLOT,) if self.listed(slot) else (SLOTS, ANY_SLOT)

    def with_pair(
        self, node: ForeignNode, target: ForeignNode, arguments: Sequence[ForeignNode]
    ) -> Made | None:
        """Translate a method call that takes a lambda with two parameters."""
        function = next((a for a in arguments if a.kind == "function" and len(a.names) == 2), None)
        if function is None or any(name[0] == "." for name in function.names):
            return None
        name, (one, two) = normalize_name(node.word), function.names
        if (
            target.kind in ("field", "method")
            and len(target.parts) == 1
            and normalize_name(target.word) in _PAIRED
        ):
            target = target.parts[0]
        if target.kind == "method" and self.source(target).startswith("Object.entries"):
            target = target.parts[1]
        rest = [a for a in arguments if a is not function]
        if name in ("reduce", "fold", "inject", "foldl", "aggregate", "foldleft", "reduceright"):
            self.note(
                node, "a fold is `xs |> reduce(start, (a, x) => a + x)`", (target.end, node.end)
            )
            if name == "foldl" and "fn" in self.source(node):
                one, two = two, one
            start = self.free(rest[0]) if rest else "0"
            step = self.lambda_of(function, f"({one}, {two})", {})
            return f"{self.at(target, PIPE)} |> reduce({start}, {step})", PIPE
        if name in ("sort", "sorted", "tosorted", "sortwith", "sortby"):
            return self.sorted_by(node, target, function)
        if name in (
            "map",
            "filter",
            "foreach",
            "each",
            "eachwithindex",
            "mapindexed",
            "any",
            "all",
            "count",
            "some",
            "every",
            "select",
        ):
            name = {
                "eachwithindex": "map",
                "mapindexed": "map",
                "foreach": "map",
                "each": "map",
                "some": "any",
                "every": "all",
                "select": "filter",
            }.get(name, name)
            self.note(
                node, "the function gets only the item", (function.start, function.parts[0].start)
            )
            if (
                self.kind(target) == "map"
                or (self.kind(target) == "slot" and not self.listed(target))
                or "[" in self.text[function.start : function.parts[0].start]
            ):
                whole = self.at(target, ATOM)
                step = self.lambda_of(function, one, {two: f"{whole}.get({one})"})
                return f"{whole}.keys |> {name}({step})", PIPE
            if node.word == "mapIndexed":
                one, two = two, one
            step = self.lambda_of(function, "p", {one: "p.value", two: "p.index"})
            text = f"enumerate({self.free(target)}) |> {name}({step})"
            return text + " |> map(p => p.value)" * (name == "filter"), PIPE
        return None

    def sorted_by(self, node: ForeignNode, target: ForeignNode, function: ForeignNode) -> Made:
        """Translate a sort with a comparator such as `(a, b) => b.price - a.price`."""
        two, body = function.names[1], function.parts[0]
        if not (body.word in ("-", "<=>", "<", ">") or normalize_name(body.word) in _COMPARES):
            raise Untranslatable("an order")
        left = body.parts[0]
        down = bool(re.match(rf"&?{re.escape(two)}\b", self.source(left))) != (body.word == ">")
        order = '"desc"' if down else ""
        self.note(
            node,
            'a list is ordered by `sort(xs, "desc")`, or `sort_by(rows, "field")`',
            (target.end, node.end),
        )
        if left.kind == "name":
            return f"{self.at(target, PIPE)} |> sort({order})", PIPE
        name = two if re.search(rf"\b{re.escape(two)}\b", self.source(left)) else function.names[0]
        key = function._replace(names=(name,), parts=(left,), start=left.start)
        return self.by_key(target, key, down, "sort")

    def by_key(self, items: ForeignNode, key: ForeignNode, down: bool, word: str) -> Made:
        """Translate a sort, `min` or `max` with a key function."""
        key = self.as_function(key)
        if key.kind == "function" and key.parts[0].word == "-" and key.parts[0].kind == "prefix":
            key, down = key._replace(parts=key.parts[0].parts), not down
            word = {"min": "max", "max": "min"}.get(word, word)
        whole, field = self.at(self.opened(items, "values"), PIPE), self.field_read(key)
        computed = field is None or field in ("len", "length")
        if computed and (key.kind != "function" or len(key.names) != 1):
            raise Untranslatable("an order")
        if computed:  # `sort_by` takes only a field, so store the key in one
            name, _, value = self.lambda_of(key, key.names[0], {}).partition(" => ")
            whole, field = f'{whole} |> map({name} => map("by", {value}, "item", {name}))', "by"
        if word in ("min", "max"):
            text = f'{whole} |> {word}_by("{field}")'
            return (f"({text}).item", ATOM) if computed else (text, PIPE)
        text = f'{whole} |> sort_by("{field}"' + ', "desc"' * down + ")"
        return text + ' |> pluck("item")' * computed, PIPE

    def is_function(self, node: ForeignNode) -> bool:
        known = node.word in BUILTINS or node.word in CALLS or node.word in self.names.functions
        return node.kind == "name" and known and not self.known(node.word, node.start)

    def as_function(self, node: ForeignNode) -> ForeignNode:
        """Wrap a function passed by name, as in `map(str, xs)`, in a lambda: `x => str(x)`."""
        if not self.is_function(node):
            return node
        self.note(node, "a function is no value: write `x => f(x)`")
        call = ForeignNode(
            "call", node.start, node.start, node.word, (ForeignNode("name", 0, 0, "x"),)
        )
        return ForeignNode("function", node.start, node.start, "", (call,), ("x",))

    def by_table(
        self, tables: Sequence[str], name: str, parts: Sequence[ForeignNode]
    ) -> tuple[str, int, str] | None:
        for lines in tables:
            for template in table(lines).get((name, len(parts) - 1), ()):
                if made := self.made(template, parts):
                    return (*made, template)
        return None

    def made(self, template: str, parts: Sequence[ForeignNode]) -> Made | None:
        """Instantiate a template. Return None if an argument does not have the required form."""
        known = len(self.reasons)
        pieces, position = [], 0
        for found in ARGUMENT.finditer(template):
            sign, number = found[0][0], found[0][1]
            pieces.append(template[position : found.start()])
            position = found.end()
            if number == "*":
                pieces.append(", ".join(self.free(p) for p in parts[1:]))
                continue
            part = parts[int(number)]
            if sign == "&" and part.kind not in ("function", "getter"):
                return None
            if sign == "~":
                if part.kind != "prefix" or part.word != "-":
                    return None
                part = part.parts[0]
            if sign == "@":
                body = part.parts[0] if part.kind == "function" else part
                down = (
                    body.kind == "prefix" and body.word == "-" and template.endswith("sort_by(@1)")
                )
                field = self.field_read(part._replace(parts=body.parts) if down else part)
                if field is None:
                    del self.reasons[known:]
                    return None
                pieces.append(f'"{field}"' + ', "desc"' * down)
            elif sign == "!":
                if part.kind != "function" or len(part.names) != 1:
                    return None
                text = self.lambda_of(part, part.names[0], {})
                name, _, asked = text.partition(" => ")
                pieces.append(f"{name} => !({asked})")
            else:
                before, after = (
                    template[: found.start()].rstrip()[-1:],
                    template[found.end() :].lstrip(),
                )
                if after[:1] == ".":
                    level = ATOM
                elif after[:2] == "|>":
                    level = PIPE
                elif before in ("", "(", ",", "[") and after[:1] in ("", ")", ",", "]"):
                    level = OPEN
                else:
                    level = PREFIX
                slot = part.kind == "name" and part.word in self.names.slots and after[:1] != "."
                pieces.append(self.given(part) if slot else self.at(part, level))
        text = "".join([*pieces, template[position:]])
        return _ADDED.sub(lambda m: str(int(m[1]) + int(m[2])), text), precedence_of(template)

    def field_read(self, node: ForeignNode) -> str | None:
        """Return the field that a key function selects, or None if it does anything else."""
        if node.kind == "getter":
            return node.word
        if node.kind == "field" and node.parts[0].word[:1].isupper():  # Java: `Item::getPrice`
            return getter_field(node.word)
        if node.kind == "symbol":
            return node.word[1:]
        if node.kind == "text" and node.word[0] in "\"'":
            return node.word[1:-1]
        if node.kind == "named":
            return self.field_read(node.parts[0])
        if node.kind == "function" and len(node.names) == 1:
            body = node.parts[0]
            while body.kind == "group":
                body = body.parts[0]
            if node.names[0][0] == "." and body.kind == "name":
                return body.word
            if (
                body.kind == "field"
                and body.parts[0].kind == "name"
                and body.parts[0].word == node.names[0]
            ):
                return body.word
            if body.kind == "at" and body.parts[1].kind in ("text", "symbol"):
                return body.parts[1].word.strip("\"':")
        return None

    # --- functions ---

    def of_module(self, node: ForeignNode, arguments: Sequence[ForeignNode]) -> Made | None:
        """Translate a qualified call: `json.dumps(x)`, `Math.max(a, b)` or `Enum.map(xs, f)`."""
        path = path_of(node)
        if not path or (
            self.known(path[0], node.start)
            and path[0] not in ("map", "string", "list", "hash", "date", "time", "log")
        ):
            return None
        if len(path) > 2 and path[0] == path[1]:  # Python: `datetime.datetime.now()`
            path = path[1:]
        name = ".".join(map(normalize_name, path))
        if name.startswith("std.") or name.startswith("system.text.json."):
            name = name.removeprefix("system.text.json.").removeprefix("std.")
        while name.endswith((".unwrap", ".expect")) and node.kind == "method":
            node = node.parts[0]
            return self.write(node)
        parts = (node, *arguments)
        if name == "array.from" and len(arguments) == 2 and arguments[0].kind == "braces":
            return self.counted(node, arguments[0].parts[0].parts[1], arguments[1])
        if (
            normalize_name(path[-1]) in ("format", "sprintf", "errorf")
            and arguments
            and arguments[0].kind == "text"
        ):
            return self.filled(arguments[0], arguments[1:], node)
        if len(arguments) == 1 and arguments[0].kind == "spread":  # `Math.max(...xs)`
            return self.called(
                ForeignNode("call", node.start, node.end, path[-1], arguments[0].parts)
            )
        if made := self.in_modules(name, node, parts):
            return made
        if normalize_name(path[0]) in ("process", "import") and "env" in path and path[-1] != "env":
            self.note(node, "a variable of the environment is `env(name)`")
            return f'env("{path[-1]}")', ATOM
        if (
            len(path) == 2
            and normalize_name(path[0]) in OWNERS
            and path[0] != path[0].lower() + "_"
            and arguments
        ):
            inner = ForeignNode("method", node.start, node.end, path[1], tuple(arguments))
            if normalize_name(path[1]) in ("reduce", "foldl") and len(arguments) == 3:
                function = arguments[2]
                if function.kind == "function" and len(function.names) == 2:  # Elixir: item first
                    function = function._replace(names=function.names[::-1])
                inner = inner._replace(parts=(arguments[0], arguments[1], function))
            if made := self.method(inner, inner.parts):
                return made
            if (path[1], len(arguments) - 1) in NATIVE_METHODS:
                self.note(node, f"`{'.'.join(path)}` is a method here")
                listed = ", ".join(map(self.free, arguments[1:]))
                return f"{self.at(arguments[0], ATOM)}.{path[1]}({listed})", ATOM
        return None

    def counted(self, node: ForeignNode, count: ForeignNode, function: ForeignNode) -> Made:
        """Translate `Array.from({ length: n }, (_, i) => i * 2)`."""
        self.note(node, "range")
        step = self.lambda_of(function, function.names[1] if function.names[1:] else "_i", {})
        return f"range(0, {self.free(count)}) |> map({step})", PIPE

    def in_modules(self, name: str, node: ForeignNode, parts: Sequence[ForeignNode]) -> Made | None:
        templates = table(MODULES)
        found = templates.get((name, len(parts) - 1), []) + templates.get((name, -1), [])
        for template in found:
            if (
                template == "print($*)"
                and len(parts) > 2
                and parts[1].kind == "text"
                and PLACE.search(parts[1].word)
            ):
                text, _ = self.filled(parts[1], parts[2:], node)
                return f"print({text})", ATOM
            if made := self.made(template, parts):
                shown = ARGUMENT.sub(lambda m: {"1": "a", "2": "b"}.get(m[0][1], "…"), template)
                self.note(node, f"`{self.source(node).partition('(')[0]}` is `{shown}` here")
                return made
        return None

    def _call(self, node: ForeignNode) -> Made:
        word, arguments = node.word, node.parts
        if word in self.names.functions and any(a.kind == "named" for a in arguments):
            return f"{word}({', '.join(self.in_order(word, arguments))})", ATOM
        if word in self.names.functions or self.names.declared(word, node.start):
            return f"{word}({', '.join(map(self.free, arguments))})", ATOM
        if made := self.called(node):
            return made
        if (
            word in ("ArrayList", "List", "Array", "LinkedList", "HashSet", "Set", "Vec", "set")
            and not arguments
        ):
            self.note(node, "list")
            return "[]", ATOM
        if word in ("dict", "Map", "HashMap", "map", "Dictionary", "Hash") and (
            not arguments or any(a.kind == "named" for a in arguments)
        ):
            if word != "map" or arguments:
                self.note(node, "map")
            if any(a.kind != "named" for a in arguments):
                raise Untranslatable(word)
            listed = ", ".join(f"{a.word}: {self.free(a.parts[0])}" for a in arguments)
            return f"{{ {listed} }}" if listed else "map()", ATOM
        if word in self.names.records:
            return self.constructor_call(node)
        if len(arguments) == 1 and word in ("list", "tuple"):
            known = len(self.reasons)
            inner = self.write(arguments[0])
            if _IS_LIST.search(self.source(arguments[0])):
                self.note(node, "it is a List already", (node.start, arguments[0].start))
            if len(self.reasons) > known and self.kind(arguments[0]) == "list":
                return inner  # `list(map(…))`
        if word == "len" and len(arguments) == 1 and self.kind(arguments[0]) == "slot":
            self.note(arguments[0], "how much is in a slot is `slot.len`")
            return f"{self.free(arguments[0])}.len", ATOM
        return f"{word}({', '.join(map(self.given, arguments))})", ATOM

    def in_order(self, handler: str, arguments: Sequence[ForeignNode]) -> list[str]:
        """Convert named arguments to positional ones, filling gaps with their defaults."""
        head = re.search(rf"\bon\s+{handler}\s*\(([^()]*)\)", self.text)
        known = [parse_declaration(part) for part in parts_of(head[1] if head else "")]
        named = {a.word: self.free(a) for a in arguments if a.kind == "named"}
        made = [self.free(a) for a in arguments if a.kind != "named"]
        for name, _, default in filter(None, known[len(made) :]):
            if named:
                made.append(named.pop(name, default or "()"))
        return made if not named else [*map(self.free, arguments)]

    def given(self, node: ForeignNode) -> str:
        """Translate an argument, replacing a slot with its contents."""
        if node.kind != "name" or node.word in self.bound or self.kind(node) != "slot":
            return self.free(node)
        self.note(node, f"a slot is no value: write `{node.word}.values`, `{node.word}.get(key)` …")
        return self.opened(node, "values").word

    def constructor_call(self, node: ForeignNode) -> Made:
        fields = self.names.records[node.word]
        if len(node.parts) > len(fields):
            raise Untranslatable(node.word)
        made = []
        for field, part in zip(fields, node.parts, strict=False):
            named = part.kind == "named"
            made.append(
                f"{part.word if named else field}: {self.free(part.parts[0] if named else part)}"
            )
        self.note(node, "record")
        return f"{node.word} {{ {', '.join(made)} }}", ATOM

    def called(self, node: ForeignNode) -> Made | None:
        """Translate a call to a foreign function, or to a builtin with foreign arguments."""
        word, arguments = node.word, node.parts
        name, first = normalize_name(word), arguments[0] if arguments else None
        if word.endswith("!") and name in ("format", "println", "print", "eprintln", "eprint"):
            text = self.filled(arguments[0], arguments[1:], node)[0] if arguments else '""'
            return (text if name == "format" else f"print({text})"), ATOM
        if (
            name in ("sprintf", "format")
            and first
            and first.kind == "text"
            and word not in BUILTINS
        ):
            return self.filled(first, arguments[1:], node)
        if (
            name in ("printf", "println")
            and len(arguments) > 1
            and first
            and first.kind == "text"
            and PLACE.search(first.word)
        ):
            return f"print({self.filled(first, arguments[1:], node)[0]})", ATOM
        if len(arguments) == 1 and arguments[0].kind == "spread":  # `max(*xs)`
            arguments = arguments[0].parts
        if made := self.special_function(node, arguments):
            return made
        functions = [a for a in arguments if a.kind == "function"]
        builtin = BUILTINS.get(word)
        if (
            builtin is not None
            and not (builtin.lambda_only and not functions)
            and not (word in ("min", "max") and len(arguments) == 1)
            and builtin.min_args <= len(arguments)
            and (builtin.max_args is None or len(arguments) <= builtin.max_args)
        ):
            return None
        if any(a.kind == "named" for a in arguments) and name not in ("print",):
            arguments = tuple(a for a in arguments if a.kind != "named")
        found = self.by_table((FUNCTIONS,), name, (node, *arguments))
        templates = table(FUNCTIONS).get((name, -1), ())
        if found is None and templates and (made := self.made(templates[0], (node, *arguments))):
            found = (*made, templates[0])
        if found is None or found[2] == f"{word}($*)":
            return None
        text, level, template = found
        shown = ARGUMENT.sub(lambda m: {"1": "a", "2": "b"}.get(m[0][1], "…"), template)
        self.note(node, f"`{word}` is `{shown}` here", (node.start, node.start + len(word)))
        return text, level

    def special_function(self, node: ForeignNode, arguments: Sequence[ForeignNode]) -> Made | None:
        """Translate the functions that no template covers, or return None."""
        word = node.word
        if word in ("map", "filter") and len(arguments) == 2 and self.is_function(arguments[0]):
            arguments = (self.as_function(arguments[0]), arguments[1])
        first = arguments[0] if arguments else None
        functions = [a for a in arguments if a.kind == "function"]
        if word in ("map", "filter", "reduce") and functions and functions[0] is first:
            self.note(node, f"the list comes first: `xs |> {word}(x => …)`")
            call = node._replace(parts=(*arguments[1:2], *functions, *arguments[2:]), kind="method")
            made = self.with_pair(call, call.parts[0], call.parts[1:])
            return made or (
                f"{self.at(arguments[1], PIPE)} |> {word}({self.free(functions[0])})",
                PIPE,
            )
        if word in ("sorted", "sort", "min", "max") and any(a.kind == "named" for a in arguments):
            return self.ordered(node)
        if (
            word in ("all", "any", "sum", "len", "max", "min")
            and first
            and first.kind in ("comprehension", "list")
            and word in ("all", "any")
        ):
            inner = first.parts[0] if first.kind == "list" and first.parts else first
            if inner.kind == "comprehension" and len(inner.parts) == 2 and len(inner.names) == 1:
                self.note(node, "a list is asked with `all` and `any`, and a function")
                test = f"{inner.names[0]} => {self.free(inner.parts[0])}"
                return f"{self.at(inner.parts[1], PIPE)} |> {word}({test})", PIPE
        if word in ("bool", "Boolean") and len(arguments) == 1:
            self.note(
                node, "a truth value comes from a comparison", (node.start, node.start + len(word))
            )
            kind, value = self.kind(arguments[0]), self.at(arguments[0], SUM)
            if kind in ("text", "list", "map"):
                return f"len({self.free(arguments[0])}) > 0", COMPARE
            return f"{value} != {'0' if kind == 'number' else '()'}", COMPARE
        if word == "next" and first and first.kind in ("comprehension", "group"):
            return self.next_of(
                first.parts[0] if first.kind == "group" else first, arguments[1:], node
            )
        if word == "isinstance" and len(arguments) == 2:
            return self.type_test(arguments[0], arguments[1], node)
        if normalize_name(word) == "round" and len(arguments) == 2 and arguments[1].word.isdigit():
            self.note(node, "a number is rounded at a digit by `round(x * 100) / 100`")
            return format_number(self.at(arguments[0], PRODUCT), f".{arguments[1].word}f"), PRODUCT
        if made := self.library_call(node):
            return made
        if word == "setTimeout" and len(arguments) == 2 and functions:
            return self.set_timeout_call(node, functions[0].parts[0], arguments[1])
        if word == "range" and len(arguments) == 3:
            return self.stepped_range(node)
        return None

    def library_call(self, node: ForeignNode) -> Made | None:
        """Translate `timedelta(days=3)`, `defaultdict(int)` or `parseInt(text, 10)`."""
        word, arguments = node.word, node.parts
        if word == "timedelta" and all(a.word in _UNITS for a in arguments):
            self.note(node, "a duration is a number of milliseconds with a unit: `3d`, `10min`")
            made = [(self.at(a.parts[0], PRODUCT), _UNITS[a.word]) for a in arguments]
            sums = [f"{n}{unit}" if n.isdigit() else f"{n} * 1{unit}" for n, unit in made]
            return " + ".join(sums), SUM
        if word in ("defaultdict", "OrderedDict") or (word == "Counter" and not arguments):
            self.note(node, "a Map has no first values: read it with `m.get(key) ?? 0`")
            return "map()", ATOM
        if word == "Counter":
            self.note(node, "a map is made of a list with `reduce` and `with`")
            step = "s => s.acc |> with(s.val, (s.acc.get(to_string(s.val)) ?? 0) + 1)"
            return f"{self.at(arguments[0], PIPE)} |> reduce(map(), {step})", PIPE
        if word in ("parseInt", "int") and [a.word for a in arguments[1:]] == ["10"]:
            return self.called(node._replace(parts=arguments[:1]))
        return None

    def set_timeout_call(self, node: ForeignNode, done: ForeignNode, delay: ForeignNode) -> Made:
        """Translate `setTimeout(() => remind(id), 1000)` to `later` or `sleep`."""
        if done.kind == "call" and done.word in self.names.functions:
            self.note(node, "a handler is called after a while by `later f(x) [in 5s]`")
            return f"later {self.free(done)} [in {self.free(delay)}]", ATOM
        self.note(node, "a handler waits with `sleep(ms)`, or stores a call: `later f(x) [in 5s]`")
        return f"sleep({self.free(delay)})  {self.free(done)}", ATOM

    def stepped_range(self, node: ForeignNode) -> Made:
        """Translate a range with a step, `range(0, 10, 2)`."""
        first, last, step = map(self.free, node.parts)
        self.note(node, "`range` counts by ones: leave out what is between with `filter`")
        if step == "-1":
            return f"reverse(range({last} + 1, {first} + 1))", ATOM
        place = "i" if first == "0" else f"(i - {first})"
        return f"range({first}, {last}) |> filter(i => {place} % {step} == 0)", PIPE

    def next_of(
        self, inner: ForeignNode, default: Sequence[ForeignNode], node: ForeignNode
    ) -> Made | None:
        """Translate `next((x for x in xs if x > 1), None)` to `find`."""
        if inner.kind != "comprehension" or len(inner.parts) != 3 or len(inner.names) != 1:
            return None
        value, source, test = inner.parts
        self.note(node, "the first item that fits is `xs |> find(x => …)`")
        text = f"{self.at(source, PIPE)} |> find({inner.names[0]} => {self.free(test)})"
        if self.free(value) != inner.names[0]:
            return None
        other = self.at(default[0], PREFIX) if default else "()"
        return (text, PIPE) if other == "()" else (f"({text}) ?? {other}", ELSE)

    def ordered(self, node: ForeignNode) -> Made | None:
        """Translate `sorted(xs, key=lambda x: x["price"], reverse=True)` and similar calls."""
        items = node.parts[0]
        options = {a.word: a.parts[0] for a in node.parts[1:] if a.kind == "named"}
        down = "reverse" in options and self.source(options["reverse"]) in ("True", "true")
        order = ', "desc"' if down else ""
        key = options.get("key")
        self.note(
            node,
            'a list is ordered by `sort(xs, "desc")`, or `sort_by(rows, "field")`',
            (node.start, items.start),
        )
        keys = f"{self.at(items, ATOM)}.keys"
        if key is None and self.kind(items) in ("map", "slot") and not self.listed(items):
            return f"sort({keys}{order})", ATOM
        if key is None:
            return f"sort({self.free(items)}{order})", ATOM
        if self.source(key) == f"{self.source(items)}.get":  # sort the keys by their values
            whole = self.at(items, ATOM)
            pairs = f'{keys} |> map(k => map("key", k, "value", {whole}.get(k)))'
            if node.word in ("min", "max"):
                return f'({pairs} |> {node.word}_by("value")).key', ATOM
            return f'{pairs} |> sort_by("value"{order}) |> pluck("key")', PIPE
        return self.by_key(items, key, down, node.word)

    def piped(self, left: ForeignNode, right: ForeignNode) -> Made:
        """Translate `xs |> f(a)`, where `f` may be a foreign function."""
        path = path_of(right)
        arguments = right.parts[1:] if right.kind == "method" else right.parts
        if len(path) > 1 and right.kind == "method":
            call = right._replace(parts=(right.parts[0], left, *arguments), start=left.start)
            if made := self.of_module(call, (left, *arguments)):
                return made
        if (
            right.kind == "name"
            and right.word not in BUILTINS
            and not self.known(right.word, right.start)
        ):
            right = right._replace(kind="call")
            arguments = ()
        if (
            right.kind == "call"
            and right.word not in BUILTINS
            and right.word not in self.names.functions
        ):
            call = ForeignNode("method", left.start, right.end, right.word, (left, *arguments))
            if made := self.method(call, call.parts):
                return made
            if made := self.called(call._replace(kind="call")):
                return made
        if right.kind == "field" and path and not self.known(path[0], right.start):
            call = ForeignNode("method", left.start, right.end, right.word, (right.parts[0], left))
            if made := self.of_module(call, (left,)):
                return made
        several = any(len(a.names) > 1 for a in arguments if a.kind == "function")
        sorts = right.kind == "call" and several and right.word not in HIGHER_ORDER
        if sorts and (made := self.with_pair(right, left, arguments)):
            return made
        if right.kind == "call":
            if right.word in HIGHER_ORDER and len(arguments) == 1:
                arguments = (self.as_function(arguments[0]),)
            text = f"{right.word}({', '.join(map(self.free, arguments))})"
        else:
            text = self.free(right)
        return f"{self.at(left, PIPE)} |> {text}", PIPE


def path_of(node: ForeignNode) -> list[str]:
    """Return the names in a dotted path: `["os", "environ", "get"]` for `os.environ.get`.

    The path may pass through calls without arguments, as in `datetime.now().isoformat`.
    """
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
    """Return the field that a Java getter reads: `price` for `getPrice`."""
    found = _GETTER.fullmatch(name)
    return f"{found[1].lower()}{found[2]}" if found else name


def without_whitespace(text: str) -> str:
    return "".join(text.split())


def escaped(text: str) -> str:
    """Re-escape the contents of a foreign string literal for double quotes."""
    text = text.replace("\\'", "'").replace("\\`", "`").replace("{{", "{").replace("}}", "}")
    return re.sub(r'(?<!\\)"', '\\"', text).replace("\n", "\\n")


def interpolatable(text: str) -> str | None:
    """Return `text` if it can be used in an interpolation, otherwise None."""
    return None if re.search(r'["{}:;]', text) else text


def to_string_call(value: str) -> str:
    return value if value.startswith("join(") else f"to_string({value})"


def format_number(value: str, form: str) -> str:
    """Return an expression that rounds or zero-pads `value` as the specifier `form` requires."""
    if zeros := re.match(r"0([0-9]+)d?\Z", form):
        return f'join(range(len("{{{value}}}"), {zeros[1]}) |> map(_i => "0")) + to_string({value})'
    digits = re.search(r"\.([0-9]+)f?", form)
    if digits is None:
        return value
    power = 10 ** int(digits[1])
    return f"round({value} * {power}) / {power}" if power > 1 else f"round({value})"


def precedence_of(template: str) -> int:
    """Return the precedence of a template's outermost operator."""
    bare = re.sub(r'"[^"]*"', "", template)
    while re.search(r"\([^()]*\)|\[[^\[\]]*\]", bare):
        bare = re.sub(r"\([^()]*\)|\[[^\[\]]*\]", "", bare)
    signs = {
        " |> ": PIPE,
        " ?? ": ELSE,
        " == ": COMPARE,
        " != ": COMPARE,
        " > ": COMPARE,
        " + ": SUM,
    }
    signs |= {" - ": SUM, " / ": PRODUCT, " % ": PRODUCT, " * ": PRODUCT}
    found = [level for sign, level in signs.items() if sign in bare]
    return min(found, default=PREFIX if bare[:1] == "!" else ATOM)
