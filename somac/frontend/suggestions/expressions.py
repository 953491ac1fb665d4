"""Names, lists, maps and functions without a name."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from .explanations import ATOM, OPEN, PIPE, PRODUCT, SUM, Made, Untranslatable
from .expression_parser import ForeignNode
from .keywords import WORDS
from .library_equivalents import ANY, TEXTS, normalize_name
from .operators import OperatorTranslator
from .rewriter_base import getter_field, path_of


class ExpressionTranslator(OperatorTranslator):
    """What a value is made of."""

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
        """`/ /g`: one that says no more than a text."""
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
        self.note(node, "map")
        parts, loose = list[str](), list[str]()
        for part in node.parts:
            if part.kind == "spread":
                parts += [f"map({', '.join(loose)})"] * bool(loose) + [self.free(part.parts[0])]
                loose = []
                continue
            key, value = part.parts if part.kind == "pair" else (part, part)
            named = f'"{key.word}"' if key.kind == "name" else self.free(key)
            loose += [named, self.free(value)]
        parts += [f"map({', '.join(loose)})"] * bool(loose or not parts)
        text = parts[0]
        for part_text in parts[1:]:
            text = f"merge({text}, {part_text})"
        return text, ATOM

    def _record(self, node: ForeignNode) -> Made:
        fields = [
            f"{f.word}: {self.free(f.parts[0] if f.kind == 'named' else f)}" for f in node.parts
        ]
        if any(f.kind == "name" for f in node.parts):
            self.note(node, "record")
        return f"{node.word} {{ {', '.join(fields)} }}", ATOM

    def _at(self, node: ForeignNode) -> Made:
        value, key = self.opened(node.parts[0]), node.parts[1]
        path = path_of(value)
        if (
            path
            and normalize_name(path[-1]) in ("environ", "env")
            and not self.known(path[0], node.start)
        ):
            self.note(node, "a variable of the environment is `env(name)`")
            return f"env({self.free(key)})", ATOM
        self.note(node, "at", (value.end, node.end))
        whole = self.at(value, ATOM)
        if key.kind == "prefix" and key.word == "-" and self.kind(value) == "text":
            back = self.free(key.parts[0])
            end = (
                f"len({whole})"
                if back == "1"
                else f"len({whole}) - {int(back) - 1}" if back.isdigit() else ""
            )
            if not end:
                raise Untranslatable("an index")
            return f"substring({whole}, len({whole}) - {back}, {end})", ATOM
        if key.kind == "prefix" and key.word == "-":
            back = self.free(key.parts[0])
            return f"last({whole})" if back == "1" else f"nth({whole}, len({whole}) - {back})", ATOM
        if self.kind(value) == "text":
            index = self.free(key)
            after = str(int(index) + 1) if index.isdigit() else f"{self.at(key, SUM)} + 1"
            return f"substring({whole}, {index}, {after})", ATOM
        return f"{whole}.get({self.free(key)})", ATOM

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
        """`{k: v * 2 for k, v in m.items()}`"""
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
        """What is gone through and the variable for it; other names are bound to parts of it."""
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
        if len(node.names) > 1 or any(name[0] == "." for name in node.names):
            if all(name[0] == "." for name in node.names):
                return self.lambda_of(node, "it", {n[1:]: f"it.{n[1:]}" for n in node.names}), OPEN
            raise Untranslatable("a function of several parameters")
        source = self.text[node.start : node.parts[0].start]
        if not re.fullmatch(r"[a-z_]\w*\s*=>\s*\{?\s*(?:return\s+)?", source):
            self.note(node, "function", (node.start, node.parts[0].start))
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
