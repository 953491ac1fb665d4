"""Generated changes to typed programs: `check` rejects those that break a declared type."""

import random
import re

import pytest

from somac.frontend import nodes as n
from somac.frontend.catalogue.slot_operations import OPERATIONS
from somac.frontend.program import python_of
from somac.resolve import resolve
from tests.compiler.typecheck.typed_programs import LIBRARY, rejections
from tests.support.paths import ROOT
from tests.support.programs import load_program
from tests.support.soak_cases import soak_count

EXAMPLES = sorted(
    path
    for path in (ROOT / "examples").glob("*/*.cell")
    if not re.search(r"(?m)^    page ", path.read_text("utf-8"))  # see `as_one_file`
)
WRONG = {"String": "7", "Int": '"7"', "Float": '"7"', "Bool": '"yes"', "Map": "7", "List": "7"}


def source(node):
    return node.span.source.text[node.span.start : node.span.end]


def edit(node, text):
    return node.span.start, node.span.end, text


class Mutations:
    """Finds type-breaking edits from the declarations alone, without the type checker."""

    def __init__(self, program):
        self.program, self.resolution = program, resolve(program)
        self.text = program.source.text
        self.fields = {f.name for record in program.records.values() for f in record.fields}

    def all(self):
        """Leave out the generated code of workflows and tenants, which has no source of its own."""
        spans = [span for flow in self.program.workflows for span in (flow.node.span, *flow.spans)]
        for kind, change in self.candidates():
            is_tenant = re.fullmatch(r"tenant(\(.*\))?", self.text[change[0] : change[1]])
            if not is_tenant and not any(span.start <= change[0] < span.end for span in spans):
                yield kind, change

    def candidates(self):
        for body in self.resolution.bodies():
            if body.cell.kind != "test":
                yield from self.result(body)
                for node in self.resolution.nodes(body):
                    if not getattr(node, "sugar", False):
                        yield from self.arguments(body, node)
                        yield from self.slot_values(body, node)
                        yield from self.field_names(node)
                        yield from self.null_checks(body, node)

    def wrong(self, ref):
        return "7" if ref.name in self.program.records else WRONG.get(ref.name)

    def result(self, body):
        declared = body.handler and not python_of(body.handler) and body.handler.returns
        if declared and self.wrong(declared) and isinstance(body.root.statements[-1], n.ExprStmt):
            yield "result", edit(body.root.statements[-1], self.wrong(declared))

    def arguments(self, body, node):
        if not isinstance(node, n.Call | n.Later) or (isinstance(node, n.Call) and node.piped):
            return
        target = self.resolution.callee(body, node)
        if isinstance(node, n.Later):
            target = self.resolution.handler(body.cell, node.name)
        params = target.handler.params if target else ()
        for argument, param in zip(node.args, params, strict=False):
            if self.wrong(param.type):
                yield "argument", edit(argument, self.wrong(param.type))
        names = [param.type.name for param in params[:2]]
        if len(node.args) > 1 and len(set(names)) == 2 and all(self.wrong(p.type) for p in params):
            a, b = node.args[:2]
            yield "swap", (a.span.start, b.span.end, f"{source(b)}, {source(a)}")

    def slot_values(self, body, node):
        slot = isinstance(node, n.Method) and self.resolution.slot(body, node.target)
        if slot and OPERATIONS[node.name].name == "set" and self.wrong(slot[1].type.args[-1]):
            value = node.args[1]
            yield "slot value", edit(value, self.wrong(slot[1].type.args[-1]))
            written = isinstance(value, n.MapLit) and len(value.args) > 2
            if written and slot[1].type.args[-1].name in self.program.records:
                yield "missing field", (value.args[0].span.start, value.args[2].span.start, "")

    def field_names(self, node):
        if isinstance(node, n.Field) and node.name in self.fields and "." in source(node):
            yield "field", edit(node, source(node) + node.name[-1])
        if isinstance(node, n.Call) and node.name in ("sort_by", "sum_by"):
            for name in node.args[:1]:
                if isinstance(name, n.Str) and name.value in self.fields:
                    yield "field", edit(name, f'"{name.value[:-2]}{name.value[:-3:-1]}"')

    def null_checks(self, body, node):
        if isinstance(node, n.Binary) and node.op in "+-" and isinstance(node.left, n.Binary):
            lookup = node.left.left
            if node.left.op == "??" and self.resolution.slot(body, getattr(lookup, "target", node)):
                yield "null check", edit(node.left, source(lookup))
        tested = node.constraint if isinstance(node, n.Require) else None
        if self.fields and isinstance(tested, n.Binary) and tested.right == n.Unit():
            yield "null check", edit(tested, "true")


def as_one_file(main):
    """Leave out the pages, whose generated code has no source of its own."""
    parts = sorted(path for path in main.parent.glob("lib/*") if "pages" not in path.name)
    text = "".join(path.read_text("utf-8") for path in (main, *parts))
    return re.sub(r"(?m)^use .*", "", text)


def mutants():
    for text in (LIBRARY, *map(as_one_file, EXAMPLES)):
        for kind, (start, end, new) in Mutations(load_program(text)).all():
            yield kind, new, text[:start] + new + text[end:], text


@pytest.mark.parametrize(
    "count",
    [pytest.param(40, marks=pytest.mark.slow), soak_count(10_000)],
)
def test_nine_in_ten_mutations_are_rejected(count):
    found = list(mutants())
    random.Random(30).shuffle(found)
    one_of_each_kind = {mutant[0]: mutant for mutant in found}.values()
    chosen = list(dict.fromkeys([*one_of_each_kind, *found]))[:count]
    before = {text: len(rejections(text)) for text in {mutant[3] for mutant in chosen}}
    missed = [
        (kind, new) for kind, new, text, old in chosen if len(rejections(text)) <= before[old]
    ]
    print(f"{len(chosen) - len(missed)} of {len(chosen)} rejected; missed: {missed}")
    assert len({kind for kind, *_ in chosen}) >= 5
    assert len(missed) <= len(chosen) // 10, missed
