"""Functions of other languages, those of modules and those that stand alone."""

from __future__ import annotations

import re
from collections.abc import Sequence

from ..builtins import BUILTINS, HIGHER_ORDER
from .explanations import ATOM, COMPARE, ELSE, PIPE, PREFIX, PRODUCT, SUM, Made, Untranslatable
from .expression_parser import ForeignNode
from .format_strings import PLACE, format_number
from .library_equivalents import FUNCTIONS, MODULES, OWNERS, normalize_name, table
from .methods import ARGUMENT, NATIVE_METHODS, MemberTranslator
from .rewriter_base import path_of
from .type_names import parse_declaration, parts_of

_UNITS = {"days": "d", "hours": "h", "minutes": "min", "seconds": "s", "milliseconds": "ms"}
_IS_LIST = re.compile(r"\.(?:keys|values|items)(?:\(\))?\Z")


class ForeignTranslator(MemberTranslator):
    """Writes an expression of another language as it is here, whatever stands inside of it."""

    def of_module(self, node: ForeignNode, arguments: Sequence[ForeignNode]) -> Made | None:
        """`json.dumps(x)`, `Math.max(a, b)`, `Enum.map(xs, f)`"""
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
        """`Array.from({ length: n }, (_, i) => i * 2)`"""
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
            listed = (f'"{a.word}", {self.free(a.parts[0])}' for a in arguments)
            return f"map({', '.join(listed)})", ATOM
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
        """Arguments with names in the order of the parameters, with defaults for those between."""
        head = re.search(rf"\bon\s+{handler}\s*\(([^()]*)\)", self.text)
        known = [parse_declaration(part) for part in parts_of(head[1] if head else "")]
        named = {a.word: self.free(a) for a in arguments if a.kind == "named"}
        made = [self.free(a) for a in arguments if a.kind != "named"]
        for name, _, default in filter(None, known[len(made) :]):
            if named:
                made.append(named.pop(name, default or "()"))
        return made if not named else [*map(self.free, arguments)]

    def given(self, node: ForeignNode) -> str:
        """An argument. A slot is no value: what is in it is one."""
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
        """A function that other languages have, or that takes other arguments there."""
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
        """Functions that no template describes."""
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
        """`timedelta(days=3)`, `defaultdict(int)`, `parseInt(text, 10)`"""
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
        """`setTimeout(() => remind(id), 1000)`"""
        if done.kind == "call" and done.word in self.names.functions:
            self.note(node, "a handler is called after a while by `later f(x) [in 5s]`")
            return f"later {self.free(done)} [in {self.free(delay)}]", ATOM
        self.note(node, "a handler waits with `sleep(ms)`, or stores a call: `later f(x) [in 5s]`")
        return f"sleep({self.free(delay)})  {self.free(done)}", ATOM

    def stepped_range(self, node: ForeignNode) -> Made:
        """`range(0, 10, 2)`"""
        first, last, step = map(self.free, node.parts)
        self.note(node, "`range` counts by ones: leave out what is between with `filter`")
        if step == "-1":
            return f"reverse(range({last} + 1, {first} + 1))", ATOM
        place = "i" if first == "0" else f"(i - {first})"
        return f"range({first}, {last}) |> filter(i => {place} % {step} == 0)", PIPE

    def next_of(
        self, inner: ForeignNode, default: Sequence[ForeignNode], node: ForeignNode
    ) -> Made | None:
        """`next((x for x in xs if x > 1), None)`"""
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
        """`sorted(xs, key=lambda x: x["price"], reverse=True)`"""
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
        if self.source(key) == f"{self.source(items)}.get":  # the keys by their values
            whole = self.at(items, ATOM)
            pairs = f'{keys} |> map(k => map("key", k, "value", {whole}.get(k)))'
            if node.word in ("min", "max"):
                return f'({pairs} |> {node.word}_by("value")).key', ATOM
            return f'{pairs} |> sort_by("value"{order}) |> pluck("key")', PIPE
        return self.by_key(items, key, down, node.word)

    def piped(self, left: ForeignNode, right: ForeignNode) -> Made:
        """`xs |> f(a)`: on the right as it is, or what another language has there."""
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
        if right.kind == "call" and several and (made := self.with_pair(right, left, arguments)):
            return made
        if right.kind == "call":
            if right.word in HIGHER_ORDER and len(arguments) == 1:
                arguments = (self.as_function(arguments[0]),)
            text = f"{right.word}({', '.join(map(self.free, arguments))})"
        else:
            text = self.free(right)
        return f"{self.at(left, PIPE)} |> {text}", PIPE
