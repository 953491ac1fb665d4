"""Digests of the code around a step, by which a deploy recognizes it in another version.

    count += 1  step a: f(n)  log(n)  step b: g()  if n > 1 { close() }

At `a`, the effect `count += 1` is `behind`, and `log(n)`, `g()` and `close()` are `ahead`. The
digest of `close()` is followed by one of its condition. `f(n)` and `log(n)` are `trailing`.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from itertools import takewhile

from somart.core.model.workflow_spec import ALL, CALL, effect_of

from ..frontend import nodes as n
from ..frontend.ast_walk import children, rewrite, walk
from ..frontend.catalogue.builtins import BUILTINS, Effect
from ..frontend.catalogue.slot_operations import WRITES
from ..frontend.linking.slot_names import is_qualified_slot, with_shortest_names
from ..frontend.source import Span
from ..frontend.syntax.digest_printer import DigestPrinter
from .control_flow import Code, free_names, has_boundary, steps_in, stored_name, with_explicit_ends
from .outline import Point

_FIELD = re.compile(r"(?<=\.)\w+")

Branches = tuple[tuple[Span, str], ...]
"""The branches and loop bodies around a statement, each with a digest of what leads into it."""


def digest(*parts: object) -> str:
    return sha256(ascii(parts).encode()).hexdigest()[:8]


def _text(code: n.Expr) -> str:
    return with_shortest_names(DigestPrinter().expr(code), code)


def without_defaults(call: n.Call, params: Sequence[n.Param]) -> n.Call:
    """Return a call without the last arguments that are what their parameters get anyway."""
    args = [*call.args]
    while 0 < len(args) <= len(params):
        param = params[len(args) - 1]
        is_default = param.may_be_missing and args[-1] == (param.default or n.Unit())
        if not is_default:
            break
        args.pop()
    return replace(call, args=tuple(args))


class Fingerprints:
    """The digests for one workflow. `stored_callee` returns "" for the name of a builtin."""

    def __init__(self, flow: n.Workflow, stored_callee: Callable[[str], str]) -> None:
        self._flow, self._stored_callee = flow, stored_callee
        self._body = with_explicit_ends(flow)
        self._undos = [node.body for node in walk(self._body) if isinstance(node, n.Undo)]
        placed = [*self._statements(block, ()) for block in (self._body, *self._undos)]
        self._placed = [statement for statement, _ in placed]
        self._branches = {statement.span: branches for statement, branches in placed}
        self._effects = {x.span: self._effect(x) for x, _ in placed if self._may_have_effect(x)}

    def _statements(self, node: n.Node, around: Branches) -> Iterator[tuple[n.Node, Branches]]:
        """Yield the statements outside `undo` blocks, and the conditions that act or skip code.

        Branches and loops are taken apart, so that a new step in one changes no other digest.
        """
        if isinstance(node, n.Undo):
            return
        if isinstance(node, n.Step) or not _is_compound(node):
            yield node, around
        elif isinstance(node, n.If) and _may_leave(node):
            yield n.Ensure(node.condition, span=node.condition.span), around
        elif (test := _test_of(node)) and any(map(self._acts, walk(test))):
            yield test, around
        if _is_compound(node):
            for label, part in _parts(node):
                branches = (*around, (part.span, digest(label))) if label else around
                yield from self._statements(part, branches)

    def _may_have_effect(self, statement: n.Node) -> bool:
        if isinstance(statement, n.Step):
            return statement.kind in (CALL, ALL)
        if not isinstance(statement, n.Let):
            return not isinstance(statement, n.Break | n.Continue)
        return any(map(self._acts, walk(statement)))

    def _acts(self, node: n.Node) -> bool:
        if isinstance(node, n.Call):
            builtin = BUILTINS.get(node.name)
            return bool(
                self._stored_callee(node.name) or (builtin and builtin.effects & Effect.CHANGES)
            )
        is_write = isinstance(node, n.Method) and node.name in WRITES
        return is_write or isinstance(node, n.Later | n.Emit | n.Require)

    def _effect(self, statement: n.Node) -> str:
        """Return the digest of a statement. A call has the same one as a step and as plain code."""
        value = statement.value if isinstance(statement, n.Let | n.ExprStmt | n.Step) else statement
        if isinstance(value, n.Call) and (callee := self._stored_callee(value.name)):
            return digest(callee, [*map(_text, value.args)])
        if isinstance(value, n.Expr):
            return digest(_text(value))
        assert isinstance(statement, n.Stmt)
        return digest(with_shortest_names(DigestPrinter().stmt(statement), statement))

    def _digests(
        self, code: Code, is_wanted: Callable[[int], bool], step: Point | None = None
    ) -> tuple[str, ...]:
        """Return the effects in some code, with the conditions that `step` does not share."""
        spans = {node.span for node in walk(n.Block(code), lambda x: not isinstance(x, n.Undo))}
        return tuple(
            " ".join((effect, *self._own_conditions(span, step)))
            for span, effect in self._effects.items()
            if span in spans and is_wanted(span.start)
        )

    def _own_conditions(self, span: Span, step: Point | None) -> list[str]:
        shared = self._branches[step.node.span] if step else ()
        return [branch[1] for branch in self._branches.get(span, ()) if branch not in shared]

    def behind(self, step: Point) -> tuple[str, ...]:
        """Return the effects above a step, in its workflow or its `undo` block."""
        at = step.span.start
        block = next((x for x in self._undos if x.span.start <= at < x.span.end), self._body)
        return self._digests(block.statements, lambda start: start < at, step)

    def ahead(self, step: Point) -> tuple[str, ...]:
        """Return the effects below a step that a run can reach from it."""
        code = (*step.otherwise, *step.rest)
        return self._digests(code, lambda start: start > step.span.start, step)

    def trailing(self, step: Point) -> tuple[str, ...]:
        """Return the effects that a `skip` bypasses: a step's call and the plain code after it."""
        code = takewhile(lambda statement: not has_boundary(statement), step.rest)
        plain = self._digests((*code,), lambda start: start > step.span.start)
        call = self._effects.get(step.node.span)
        return (*filter(None, [call]), *map(effect_of, plain))

    def contents(self, undo: Point) -> tuple[str, ...]:
        """Return the steps of an `undo` block, or its effects if it has no step."""
        steps = tuple(map(stored_name, steps_in(undo.node)))
        return steps or tuple(map(effect_of, self._inside(undo)))

    def _inside(self, undo: Point) -> tuple[str, ...]:
        assert isinstance(undo.node, n.Undo)
        return self._digests(undo.node.body.statements, lambda _: True)

    def undo_code(self, undo: Point) -> tuple[str, ...]:
        """Return the effects of an `undo` block, and a digest of the values that it computes."""
        return *self._inside(undo), _values_in(undo.node)

    def arguments(self, step: n.Step, params: Iterable[n.Param]) -> str:
        """Return a digest of what a call passes to each parameter, whatever their order."""
        roles = {self._flow.params[0].name: "_id"} | ({step.item.name: "_"} if step.item else {})

        def by_role(node: n.Node) -> n.Node:
            if isinstance(node, n.Name) and not is_qualified_slot(node):
                return n.Name(roles.get(node.name, node.name))
            return node

        passed = dict(zip((x.name for x in params), getattr(step.value, "args", ()), strict=False))
        passed[""] = step.items or n.Unit()
        return digest(sorted((name, _text(rewrite(x, by_role))) for name, x in passed.items()))

    def equivalents(
        self,
        params_of: Callable[[str], Sequence[n.Param]],
        former_names: Mapping[str, str],
        points: Iterable[Point],
    ) -> tuple[tuple[str, str], ...]:
        """Pair digests with those of the same code under `former_names` and without defaults."""
        renamed = partial(_with_former_names, former_names)
        former = Fingerprints(rewrite(self._flow, renamed), self._stored_callee)
        pairs = {}
        for statement, plain in zip(self._placed, former._placed, strict=True):
            call = getattr(plain, "value", None)
            if isinstance(plain, n.Let | n.ExprStmt | n.Step) and isinstance(call, n.Call):
                params = params_of(call.name)
                plain = replace(plain, value=without_defaults(call, params))
                if isinstance(statement, n.Step) and isinstance(plain, n.Step):
                    pairs[self.arguments(statement, params)] = self.arguments(plain, params)
            if statement.span in self._effects:
                pairs[self._effect(statement)] = self._effect(plain)
            branches = self._branches[statement.span], former._branches[statement.span]
            pairs.update((now, was) for (_, now), (_, was) in zip(*branches, strict=True))
        for point in points:
            if isinstance(point.node, n.Undo):
                pairs[_values_in(point.node)] = _values_in(rewrite(point.node, renamed))
            elif former_names and isinstance(point.node, n.Step):
                pairs.update((self.origin(x, point), former.origin(x, point)) for x in point.scope)
        return tuple(sorted(pair for pair in pairs.items() if pair[0] != pair[1]))

    def conditions(self, step: Point) -> tuple[str, ...]:
        """Return what leads into the branches and loops around a step."""
        return tuple(condition for _, condition in self._branches[step.node.span])

    def origin(self, variable: str, step: Point) -> str:
        """Return a digest of the code above a step that a variable's value follows from."""
        needed, values = {variable}, []
        above = takewhile(lambda node: node.span != step.node.span, walk(self._body))
        for node in reversed([*above]):
            match node:
                case (
                    n.Let(name, value)
                    | n.Assign(name, _, value)
                    | n.For(name, value)
                    | n.Step(result=n.Binding(name), value=value)
                ) if name in needed:
                    sources = [value, *filter(None, [getattr(node, "items", None)])]
                    operator = node.op if isinstance(node, n.Assign) else ""
                    conditions = self._own_conditions(node.span, step)
                    values.append((name, operator, *map(_text, sources), conditions))
                    needed |= free_names(sources)
        return digest(values)


def _values_in(undo: n.Node) -> str:
    values = (node.value for node in walk(undo) if isinstance(node, n.Let))
    items = (step.items for step in steps_in(undo) if step.items)
    return digest(*map(_text, (*values, *items)))


def _with_former_names(former: Mapping[str, str], node: n.Node) -> n.Node:
    """Return a node as it was written before the fields in it were renamed."""
    match node:
        case n.Field(_, name) if name in former:
            return replace(node, name=former[name])
        case n.Record(_, fields) if former:
            return replace(node, fields=tuple((former.get(name, name), x) for name, x in fields))
        case n.Str(value) if value in former:  # the key of a literal, or as in `sort_by("qty")`
            return replace(node, value=former[value])
        case n.Str(value, parts) if former and any(isinstance(part, n.Hole) for part in parts):
            return replace(node, value=_FIELD.sub(lambda name: former.get(name[0], name[0]), value))
    return node


def _may_leave(branch: n.If) -> bool:
    """Return whether a branch may end the run, or the round of a loop around it."""
    outside_loops = walk(branch, lambda node: not isinstance(node, n.For | n.While))
    is_cut_short = any(isinstance(node, n.Break | n.Continue) for node in outside_loops)
    return is_cut_short or any(isinstance(node, n.End) for node in walk(branch))


def _is_compound(node: n.Node) -> bool:
    return isinstance(node, n.Block | n.If | n.For | n.While) or has_boundary(node)


def _test_of(node: n.Node) -> n.Expr | None:
    """Return the expression that selects a branch, or the rounds of a loop."""
    match node:
        case n.If(test) | n.While(test) | n.For(_, test) | n.Match(test):
            return test
    return None


def _parts(node: n.Node) -> Iterator[tuple[str, n.Node]]:
    """Yield the code inside a compound node, with what leads into it, or "" if it always runs."""
    test = _text(_test_of(node) or n.Unit())
    match node:
        case n.If(_, then, otherwise):
            yield f"if {test}", then
            if otherwise:
                yield f"unless {test}", otherwise
        case n.While(_, body) | n.For(_, _, body):
            yield f"loop {test}", body
        case n.Match(_, arms):
            for arm in arms:
                patterns = ["".join(pattern.span.text.split()) for pattern in arm.patterns]
                yield f"{test} is {patterns} if {_text(arm.guard or n.Unit())}", arm.body
        case n.Step(otherwise=otherwise):
            if otherwise:
                yield f"else of {stored_name(node)}", otherwise
        case n.Block() | n.ExprStmt():
            yield from (("", child) for child in children(node))
