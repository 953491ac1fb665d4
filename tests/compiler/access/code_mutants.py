"""Small edits of the policies, the guards and the bypassing code of a program."""

import re
from typing import NamedTuple

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.source import Span
from somac.resolve import resolve
from somac.resolve.access.policies import bypasses, policies_of
from somac.resolve.access.rights import client_handlers, rights_of
from somac.resolve.access.tenants import tenant_of
from somac.resolve.code.effects import effects_of
from somac.typecheck import infer

OTHER_COMPARISON = {"==": "!=", "!=": "==", "<": "<=", "<=": "<", ">": ">=", ">=": ">"}
TESTING = ("filter", "find", "any", "all", "count")
CALLER = re.compile(r"\breq\.(user|roles|claims)\b")


class Mutant(NamedTuple):
    """Another text for a span of `body`. `region` is "policy", "guard", "bypass" or "data"."""

    region: str
    kind: str
    span: Span
    text: str
    body: object

    def __str__(self):
        place = f"{self.span.source.path.rpartition('/')[2]}:{self.span.line}"
        return f"{place} {self.kind}: {' '.join(self.span.text.split())} -> {self.text}"

    @property
    def source(self):
        text = self.span.source.text
        return text[: self.span.start] + self.text + text[self.span.end :]


def mutants_of(program):
    """Return each mutant once, in a fixed order."""
    mutants = {}
    for region, body, root in _regions(program):
        mutator = _Mutator(program, body)
        edits = [*(mutator.of_guard(root) if region == "guard" else mutator.edits(root))]
        if region == "bypass":
            edits += _added_fields(program, body)
        for kind, span, text in edits:
            if span.text not in ("", text) and span not in program.generated_spans:
                mutants.setdefault((span, text), Mutant(region, kind, span, text, body))
    for body in client_handlers(program):
        for mutant in _without_roles(body):
            mutants[mutant.span, mutant.text] = mutant
    return list(mutants.values())


def _regions(program):
    graph, rights, tenant = effects_of(program).graph, rights_of(program), tenant_of(program)
    policies = [x.body for x in policies_of(program) if not x.node.of_tenant]
    for body in graph.reachable([*policies, *([tenant.role] if tenant else [])]):
        if body.handler.span.text.startswith(("policy", "tenant", "on ")):
            yield "policy", body, body.root
    reached = graph.reachable(client_handlers(program), rights.successors)
    for body in graph.reachable(filter(bypasses, reached), rights.successors):
        yield "bypass", body, body.root
    for body in reached:
        for node in walk(body.root):
            match node:
                case n.Require(test) | n.If(test) | n.Call("filter", (_, n.Lambda(_, test))):
                    if CALLER.search(test.span.text):
                        yield "guard", body, node


def _without_roles(body):
    head = Span(body.handler.span.source, body.handler.span.start, body.root.span.start)
    for guard in re.finditer(r", role\(\w+\)", head.text):
        span = Span(head.source, head.start + guard.start(), head.start + guard.end())
        yield Mutant("guard", "drop a condition", span, ", user", body)
        yield Mutant("guard", "change a constant", span, ", role(other)", body)


def _added_fields(program, body):
    """Yield the edits by which a route also returns a field of one of its rows."""
    if not (body.handler and body.handler.routes and body.block.statements):
        return
    *earlier, last = body.block.statements
    if not isinstance(last, n.ExprStmt | n.Return):
        return
    head = Span(last.span.source, body.handler.span.start, last.span.end)
    untyped = re.sub(r"\)\s*-> [\w<>, ?]+?(?=\s+\[)", ")", head.text, count=1)
    start = untyped[: len(untyped) - len(last.span.text)]
    for let in (x for x in earlier if isinstance(x, n.Let) and x.name.isidentifier()):
        is_read = any(x.slot for x in effects_of(program).within(body, walk(let.value)))
        record = program.records.get(infer(program).of(let.value).name)
        if not (record and is_read):
            continue
        for field in record.fields:
            result = f"{{ result: {last.value.span.text}, extra: {let.name}?.{field.name} }}"
            yield "add a returned field", head, f"{start}return {result}"


def other_constant(program, node):
    """Return the text of a different constant of the same type, or None if it is no constant."""
    text = node.span.text
    match node:
        case n.Int(value) if text == str(value):
            return str(value + 1)
        case n.Bool(value) if text in ("true", "false"):
            return str(not value).lower()
        case n.Str(value) if text == f'"{value}"' and re.fullmatch(r"\w*", value):
            return f'"{value}x"'
        case n.Name(name) if text == name and name in program.variants:
            siblings = program.sums[program.variants[name].type_name]
            return next((x for x in siblings if x != name), None)
    return None


class _Mutator:
    def __init__(self, program, body):
        self.program, self.body, self.types = program, body, infer(program)

    def edits(self, root):
        """Yield the kind, the span and the new text of each edit. Error messages get none."""
        skipped = (n.Refusal, n.Option, n.Hole)
        for node in walk(root, lambda parent: not isinstance(parent, skipped)):
            yield from self.of_conditions(node)
            yield from self.of_constants(node)
            yield from self.of_arguments(node)

    def of_guard(self, node):
        """Yield the edits of a guard's test, without those of the code that it guards."""
        match node:
            case n.If(test) | n.Call(_, (_, n.Lambda(_, test))):
                yield from self.of_conditions(node)
                yield from self.edits(test)
            case _:
                yield from self.edits(node)

    def of_conditions(self, node):
        match node:
            case n.Binary("&&" | "||", left, right):
                yield from (("drop a condition", node.span, x.span.text) for x in (left, right))
            case n.Binary(op, left, right) if op in OTHER_COMPARISON:
                between = Span(node.span.source, left.span.end, right.span.start)
                if between.text.strip() == op:
                    yield "change a comparison", between, f" {OTHER_COMPARISON[op]} "
        match node:
            case n.Require(test) if node.span.text.startswith("require"):
                yield "drop a condition", node.span, "let _ = 0"
                yield "negate a condition", test.span, f"(!({test.span.text}))"
            case n.If(test) | n.Call("filter" | "find" | "any" | "count", (_, n.Lambda(_, test))):
                yield "drop a condition", test.span, "true"
                yield "negate a condition", test.span, f"!({test.span.text})"
            case n.Block((n.ExprStmt(test),)) if node is self.body.root and self.is_test(test):
                yield "drop a condition", test.span, "true"
                yield "negate a condition", test.span, f"!({test.span.text})"

    def is_test(self, node):
        return self.types.of(node).kind == "Bool"

    def of_constants(self, node):
        if other := other_constant(self.program, node):
            yield "change a constant", node.span, other

    def of_arguments(self, node):
        """Yield the edits that use another value of the same type as a key or an argument."""
        is_handler = resolve(self.program).callee(self.body, node)
        use = effects_of(self.program).at(self.body, node)
        args = node.args if is_handler else use.args[:1] if use and use.slot else ()
        keys = [arg.items if isinstance(arg, n.ListLit) else [arg] for arg in args]
        for arg in (part for key in keys for part in key):
            if other := next(self.alike(arg), None):
                yield "swap a key or an argument", arg.span, other

    def alike(self, arg):
        wanted = self.types.of(arg)
        for node in walk(self.body.root):
            text, found = node.span.text, self.types.of(node)
            is_earlier = node.span.end <= arg.span.start
            is_path = isinstance(node, n.Name | n.Field) and re.fullmatch(r"[a-z][\w.]*", text)
            is_alike = (found.kind, found.name) == (wanted.kind, wanted.name)
            if is_path and is_earlier and is_alike and text != arg.span.text:
                yield text
        params = self.body.handler.params if self.body.handler else ()
        for param in params:
            if param.type.name == wanted.kind and param.name != arg.span.text:
                yield param.name
