"""Methods and fields of other languages, by what kind of value they belong to."""

from __future__ import annotations

import re
from collections.abc import Sequence

from ..builtins import BUILTINS, HIGHER_ORDER
from ..slot_operations import OPERATIONS
from .explanations import (
    ATOM,
    COMPARE,
    ELSE,
    OPEN,
    PIPE,
    PREFIX,
    PRODUCT,
    SUM,
    Made,
    Untranslatable,
)
from .expression_parser import ForeignNode
from .expressions import ExpressionTranslator
from .format_strings import format_number
from .keywords import CALLS
from .library_equivalents import (
    ANY,
    ANY_SLOT,
    CHANGES,
    LISTS,
    MAPS,
    SLOTS,
    TEXTS,
    normalize_name,
    table,
)
from .rewriter_base import getter_field, path_of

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
"""What others read like a field. A text may be the JSON of a map, with any other field."""
_TAKEN = frozenset(name for name, _ in table(CHANGES)) - {"push", "append", "add", "sort"}
"""What takes something out: a slot of a List only grows."""
_COMPARES = frozenset(["localecompare", "compareto", "cmp", "compare"])
_PAIRED = frozenset(["eachwithindex", "withindex", "entries", "items", "enumerate", "iter"])


class MemberTranslator(ExpressionTranslator):
    """`xs.first()`, `name.upper()`, `m.items()`"""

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
            return f"{self.at(target, ATOM)}.get({node.word})", ATOM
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
        if path_of(target) != ["re"] and (made := self.of_module(node, arguments)):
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
        """Methods that no template describes."""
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
        if (
            target.kind == "name"
            and target.word in self.names.cells
            and node.word in self.names.functions
        ):
            self.note(node, "a handler is called by its name alone", (target.start, target.end + 1))
            return f"{node.word}({', '.join(map(self.free, arguments))})", ATOM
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
        """A method by what its value is: None for those that are the same here."""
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
        """Methods that take a function of two values."""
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
                node, "a fold is `xs |> reduce(start, s => s.acc + s.val)`", (target.end, node.end)
            )
            if name == "foldl" and "fn" in self.source(node):
                one, two = two, one
            start = self.free(rest[0]) if rest else "0"
            step = self.lambda_of(function, "s", {one: "s.acc", two: "s.val"})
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
                node, "a function has one parameter here", (function.start, function.parts[0].start)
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
        """`(a, b) => b.price - a.price`"""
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
        """A list in the order of what a function gives, or its `min` or `max` by that."""
        key = self.as_function(key)
        if key.kind == "function" and key.parts[0].word == "-" and key.parts[0].kind == "prefix":
            key, down = key._replace(parts=key.parts[0].parts), not down
            word = {"min": "max", "max": "min"}.get(word, word)
        whole, field = self.at(self.opened(items, "values"), PIPE), self.field_read(key)
        computed = field is None or field in ("len", "length")
        if computed and (key.kind != "function" or len(key.names) != 1):
            raise Untranslatable("an order")
        if computed:  # rows are ordered by fields alone, so the key becomes one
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
        """A function that is named where others take one, `map(str, xs)`, as `x => str(x)`."""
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
        """A template with its values; None if an argument is not of the kind that it takes."""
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
        """The field that a function reads and nothing else."""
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


def precedence_of(template: str) -> int:
    """How tightly a template holds together."""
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
