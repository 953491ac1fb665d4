"""Collects the texts of a program that a catalogue translates (design/web-pages.md)."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from somart.core.model.stored_types import TypeName

from ..frontend import nodes as n
from ..frontend.expansion.form_records import form_record
from ..frontend.program import Program, per_program, stated_rules
from ..frontend.source import Span
from ..frontend.syntax.text_templates import templates_of
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.effects import effects_of
from ..resolve.code.name_resolution import HandlerCall, resolve
from ..resolve.stored.type_facts import runtime_types
from ..typecheck import infer
from .stated_languages import library_handler, own_bodies

_TEXT_PARAMETERS = ("title", "text", "label", "labels", "submit", "obstacle", "columns")
"""The parameters of the pieces of `ui` that are translated."""
_TABLE_STATE = re.compile(r"(t\d+_)?(q|page|sort|dir)")
_FAULT = 500


class PageText(NamedTuple):
    """An English text, its plural if it has one, and where it is written."""

    text: str
    plural: str | None
    span: Span


@per_program
def page_texts(program: Program) -> list[PageText]:
    """Return each text once, in the order of the sources."""
    collector = _Collector(program)
    position = {source: number for number, source in enumerate(program.sources)}
    found = sorted(collector.all(), key=lambda x: (position.get(x.span.source, 0), x.span.start))
    texts: dict[str, PageText] = {}
    for entry in found:
        has_words = re.search(r"[^\W\d_]", re.sub(r"\{\w+\}", "", entry.text))
        if has_words and (entry.plural or entry.text not in texts):
            texts[entry.text] = entry
    return list(texts.values())


def _has_title(rule: n.DataRule) -> bool:
    """Return whether a rule is written as one, and is not made of a foreign key."""
    return rule.span.text.startswith("rule")


class _Collector:
    def __init__(self, program: Program) -> None:
        self._program, self._resolution = program, resolve(program)
        self._stored_types = runtime_types(program)
        self._drawing: list[Body] = []

    def all(self) -> Iterator[PageText]:
        program = self._program
        for body in own_bodies(program):
            for node in self._resolution.nodes(body):
                if type(node) is n.Call:
                    yield from self._of_call(body, node)
        for body in effects_of(program).graph.reachable(self._drawing):
            yield from self._messages(body)
        for name in program.records:
            if record := form_record(program, n.TypeRef(name)):
                yield from self._form_labels(record.name)
        rules = (*stated_rules(cell) for cell in program.live if self._drawing)
        yield from (PageText(rule.name, None, rule.span) for rule in rules if _has_title(rule))

    def _of_call(self, body: Body, call: n.Call) -> Iterator[PageText]:
        if piece := library_handler(self._program, body, call):
            self._drawing.append(body)
            for param, argument in zip(piece.params, call.args, strict=False):
                if param.name in _TEXT_PARAMETERS:
                    yield from self._texts(body, argument)
        elif call.args and self._resolution.builtin(body, call):
            match call.name:
                case "display" | "display_cell" | "export_cell":
                    yield from self._variant_labels(call.args[0])
                case "translate":
                    texts = call.args[:2] if call.args[2:] else call.args[:1]
                    yield from self._translated(body, texts)

    def _translated(self, body: Body, args: tuple[n.Expr, ...]) -> Iterator[PageText]:
        literals = [self._resolution.scopes(body).parts(x) for x in args if isinstance(x, n.Str)]
        if len(literals) < len(args):
            yield from self._texts(body, args[0])
            return
        text, *plural = templates_of(literals)
        yield PageText(text, plural[0] if plural else None, args[0].span)
        for part in [*parts for parts in literals]:
            if isinstance(part, n.Hole) and part.expr:
                yield from self._variant_labels(part.expr)

    def _messages(self, body: Body) -> Iterator[PageText]:
        for node in self._resolution.nodes(body):
            match node:
                case n.Require(refusal=n.Refusal(status, value)) if status < _FAULT:
                    yield from self._texts(body, value)
                case n.Require(_, otherwise, None) if otherwise:
                    yield PageText(otherwise, None, node.span)
                case n.Call("with_error", (_, message, *_)):
                    yield from self._texts(body, message)

    # --- labels ---

    def _form_labels(self, record: str) -> Iterator[PageText]:
        types, records = self._stored_types, self._program.records
        for kind in types.reachable(TypeName(record)):
            yield from self._labels_of_sum(kind.name)
            is_query = kind.name.endswith("Query")
            if kind.name in records and not types.options(kind.name).is_file:
                for field in records[kind.name].fields:
                    if not (is_query and _TABLE_STATE.fullmatch(field.name)):
                        path = f"{kind.name}.{field.name}"
                        label = types.label(kind.name, field.name)
                        texts = filter(None, (label, types.helps.get(path), types.groups.get(path)))
                        yield from (PageText(text, None, field.span) for text in texts)
            for variant in self._program.sums.get(kind.name, {}).values():
                owner = f"{kind.name}.{variant.name}"
                yield from (
                    PageText(types.label(owner, x), None, variant.span) for x, _ in variant.fields
                )

    def _variant_labels(self, value: n.Expr) -> Iterator[PageText]:
        kind = infer(self._program).of(value).present
        while kind.kind in ("List", "Map"):
            kind = kind.element.present
        for option in kind.options:
            yield from self._labels_of_sum(option.name)
        if kind.kind == "Record":
            yield from self._form_labels(kind.name)

    def _labels_of_sum(self, name: str) -> Iterator[PageText]:
        for variant in self._program.sums.get(name, {}).values():
            yield PageText(self._stored_types.label(name, variant.name), None, variant.span)

    # --- literals ---

    def _texts(self, body: Body, value: n.Node) -> Iterator[PageText]:
        """Yield the literals that a value may be, or that it has as items or as a `label`."""
        pending, seen = [(body, value)], set()
        while pending:
            body, node = pending.pop()
            if id(node) in seen:
                continue
            seen.add(id(node))
            if isinstance(node, n.Str):
                (text,) = templates_of([self._resolution.scopes(body).parts(node)])
                yield PageText(text, None, node.span)
            elif callee := self._own_callee(body, node):
                returns = (x for x in self._resolution.nodes(callee) if isinstance(x, n.Return))
                pending += ((callee, x) for x in (callee.root, *returns))
            else:
                pending += ((body, source) for source in self._sources(body, node) if source)

    def _own_callee(self, body: Body, node: n.Node) -> Body | None:
        if type(node) is not n.Call or library_handler(self._program, body, node):
            return None
        target = self._resolution.function(body, node)
        is_written = isinstance(target, HandlerCall) and not node.name.startswith("_")
        return target.body if isinstance(target, HandlerCall) and is_written else None

    def _sources(self, body: Body, node: n.Node) -> list[n.Node | None]:
        match node:
            case n.Name(name):
                return list(self._values_of(body, name))
            case n.MapLit():
                return [x for key, x in node.entries if literal_string(key) == "label"]
            case n.Record(_, fields):
                return [dict(fields).get("label")]
            case n.Call("to_string", parts) | n.ListLit(parts):
                return list(parts)
            case n.If(_, then, otherwise):
                return [then, otherwise]
            case n.Match(_, arms):
                return [arm.body for arm in arms]
            case n.Binary("??", left, right):
                return [left, right]
            case n.Block((*_, last)):
                return [last]
            case n.ExprStmt(inner) | n.Return(inner) | n.Method(inner, n.INDEX):
                return [inner]
        return []

    def _values_of(self, body: Body, name: str) -> list[n.Expr]:
        """Return what a variable is given, except for a first value that is always replaced."""
        nodes = self._resolution.nodes(body)
        writes = [x for x in nodes if isinstance(x, (n.Let, n.Assign)) and x.name == name]
        outermost = body.root.statements if isinstance(body.root, n.Block) else ()
        is_replaced = any(isinstance(x, n.Assign) and x.name == name for x in outermost)
        return [x.value for x in writes if not (is_replaced and isinstance(x, n.Let))]
