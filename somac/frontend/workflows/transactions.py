"""Generates the code that takes a run from one step to the next, or through its `undo` blocks."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import replace
from itertools import dropwhile
from typing import NamedTuple

from somart.core.model import workflow_spec as w

from .. import nodes as n
from ..ast_walk import rewrite
from ..source import Span
from .layout import Layout, StepLayout
from .outline import Boundary, Code, Point, Variables, free_names, has_boundary, leaves
from .signals import may_lose_rows
from .template import Statements, flattened
from .variable_types import ANY, BOOL, optional


class Caller(NamedTuple):
    """A generated handler, or the state in which a job runs, and the variables that it has."""

    name: str
    variables: Collection[str]
    follows: type[Boundary] | None = None  # set if an operator's abort may be pending


class Transactions:
    """Collects generated `handlers`, and the states that each of them can lead to."""

    def __init__(self, layout: Layout) -> None:
        self._layout, self._outline = layout, layout.outline
        self._quote = layout.template.quote
        self.handlers: dict[str, n.Handler] = {}
        self._successors: defaultdict[str, dict[str, None]] = defaultdict(dict)
        followed = layout.properties.get("rows")
        self._may_lose_state = followed is not None and any(
            may_lose_rows(layout.declarations, str(getattr(slot, "value", "")))
            for slot in followed.args
        )

    def targets(self, state: str) -> list[str]:
        """Return the states that a run can enter from a state."""
        reached = [*self._successors[state]]
        for name in (name for name in reached if name in self.handlers):  # grows meanwhile
            reached += [target for target in self._successors[name] if target not in reached]
        return [name for name in reached if name not in self.handlers]

    def define(self, name: str, params: Variables, head: str, body: str, span: Span) -> None:
        """Add a handler that takes a run's id and `params`. `head` is the rest of its header."""
        layout = self._layout
        listed = "".join(f", {param}: {self._quote(kind)}" for param, kind in params.items())
        text = f"on {name}({layout.id}: {layout.id_type}{listed}) {head} {{\n{body}\n}}"
        self.handlers[name] = layout.template.parse("handler", text, span)

    def _call(self, caller: Caller, name: str, params: Iterable[str]) -> str:
        """Return a call. The variables of an `undo` that the run has not passed are `()`."""
        self._successors[caller.name][name] = None
        args = (param if param in caller.variables else "()" for param in params)
        return f"{name}({', '.join((self._layout.id, *args))})"

    def run(self, caller: Caller, name: str, params: Variables, code: Code, span: Span) -> str:
        """Return the call of a handler that runs `code` up to its next step."""
        if name not in self.handlers:
            body = self._lowered(code, Caller(name, params, caller.follows))
            self.define(name, params, "-> Bool", body, span)
        return self._call(caller, name, params)

    def resume(self, caller: Caller, point: Point, role: str, params: Variables, code: Code) -> str:
        """Return a call that runs `code` after a point, and aborts the run if that is rejected."""
        layout = self._layout
        name = layout.name(role, getattr(point.node, "name", ""))
        if isinstance(code[0], n.End | n.Undo):
            return self.run(caller, name, params, code, point.span)
        if name not in self.handlers:
            inner = Caller(name, params, caller.follows)
            is_fault = "_outcome.status >= 500"
            if point.context.in_undo:  # with this status, no outer `try` takes it for a rejection
                recovery = "require false else 500 _outcome.error"
            else:
                recovery = f"return {self.abort(inner, point)}"
                is_fault += f" && !{layout.name('is_aborting')}({layout.id})"
                if isinstance(point.node, n.Undo):  # before the first step, the caller is told
                    is_fault += f" || {self.is_new}"
            body = f"""
                let _outcome = try {{ {self.run(inner, name + w.BODY, params, code, point.span)} }}
                if _outcome.error == () {{ return true }}
                if {is_fault} {{ return _outcome? }}
                {recovery}"""
            self.define(name, params, "-> Bool", body, point.span)
        return self._call(caller, name, params)

    @property
    def is_new(self) -> str:
        """The condition that no run has had this id."""
        layout = self._layout
        return f'{layout.status} == "{w.NEW}" && !{layout.runs}.has({layout.id})'

    def abort(self, caller: Caller, point: Point) -> str:
        """Return a call that runs the newest `undo` above a point, which goes on to the others."""
        layout = self._layout
        if not point.undos:
            return self._end(caller, w.FAILED)
        undo = point.undos[-1]
        assert isinstance(undo.node, n.Undo)
        name, needed = layout.name(f"undo_{undo.name}"), self._outline.variables(undo, [undo.node])
        params = {**needed}
        if undo.context.is_conditional:
            params = {x: optional(kind) or ANY for x, kind in (needed | {undo.flag: BOOL}).items()}
        if name not in self.handlers:
            inner, body = Caller(name, params), ""
            absences = [f"{undo.flag} != true"] * undo.context.is_conditional
            absences += [self._is_skipped(undo.name)] * (undo.name in layout.skipped)
            if absences:
                earlier = self._required(undo.undos[-1]) if undo.undos else {}
                body = f"""if {" || ".join(absences)} {{
                    {_ensured(earlier, params)}  return {self.abort(inner, undo)} }}"""
            inside = replace(undo, context=undo.context._replace(in_undo=True))
            role, code = f"undo_{undo.name}_block", undo.node.body.statements
            call = self.resume(inner, inside, role, needed, code)
            self.define(
                name, params, "-> Bool", f"{body} {_ensured(needed, params)} {call}", undo.span
            )
        return self._call(caller, name, params)

    def _required(self, undo: Point) -> Variables:
        return {} if undo.context.is_conditional else self._outline.variables(undo, [undo.node])

    def _end(self, caller: Caller, state: str) -> str:
        layout = self._layout
        name = layout.name(f"end_{state}")
        if name not in self.handlers:
            body = f"{self._transition(name, state)}  {layout.runs}.delete({layout.id})\n"
            if keep := layout.properties.get("keep"):
                body += (
                    f"later {layout.name('forget')}({layout.id}) [in {self._quote(keep.args[0])}]"
                )
            self.define(name, {}, "-> Bool", f"{body}\ntrue", layout.span)
        return self._call(caller, name, ())

    def _transition(self, caller: str, state: str) -> str:
        layout = self._layout
        self._successors[caller][state] = None
        text = f'transition({layout.id}, "{state}")'
        if self._may_lose_state:  # a state ends with the row that it follows, but its run goes on
            return (
                f'if {layout.status} != "{w.NEW}" || !{layout.runs}.has({layout.id}) {{ {text} }}'
            )
        return text

    def _lowered(self, code: Code, caller: Caller) -> str:
        """Return the text of `code` up to its boundaries, each of which returns."""

        def reachable(node: n.Node) -> n.Node:
            if isinstance(node, n.Block):
                ends = (at for at, x in enumerate(node.statements, 1) if leaves(x, at_steps=True))
                return replace(node, statements=node.statements[: next(ends, None)])
            return n.End(None, span=node.span) if isinstance(node, Boundary) else node

        def lower(node: n.Node) -> n.Node:
            if isinstance(node, Boundary):
                point = self._outline.points[node.span]
                here = caller._replace(variables={*caller.variables, *point.context.scope})
                return self._layout.template.statements(self._boundary(point, here), point.span)
            return flattened(node) if isinstance(node, n.Block) else node

        return self._quote(Statements(rewrite(rewrite(n.Block(code), reachable), lower).statements))

    def _boundary(self, point: Point, caller: Caller) -> str:
        layout, node, check = self._layout, point.node, ""
        if isinstance(node, n.Undo):
            return self._pass(point, caller)
        if node == n.End(None):
            return f"return {self.abort(caller, point)}"
        # If the last call has succeeded and nothing undoes it, an abort comes too late.
        may_abort = caller.follows is n.Undo or (caller.follows and isinstance(node, n.Step))
        if may_abort and not point.context.in_undo:
            is_aborting = f"{layout.name('is_aborting')}({layout.id})"
            check = f"if {is_aborting} {{ return {self.abort(caller, point)} }}\n"
        if isinstance(node, n.End):
            return f"{check}return {self._end(caller, node.state or w.FAILED)}"
        step = layout.steps[node.name]
        skip = self._skip(step, caller) if point.name in layout.skipped else ""
        return f"{check}{skip}\n{self._enter(step, caller)}\nreturn true"

    def _pass(self, undo: Point, caller: Caller) -> str:
        """Continue after an `undo`. A later rejection must not roll back what it compensates."""
        flag = {undo.flag: BOOL} if undo.context.is_conditional else {}
        passed = replace(undo, undos=(*undo.undos, undo), carried={**undo.carried, **flag})
        params = self._outline.variables(passed, undo.rest)
        caller = Caller(caller.name, {*caller.variables, *flag}, n.Undo)
        call = self.resume(caller, passed, f"passed_{undo.name}", params, undo.rest)
        return f"let {undo.flag} = true\n" * bool(flag) + f"return {call}"

    def _is_skipped(self, name: str) -> str:
        return f'{self._layout.name("skipped")}({self._layout.id}).has("{w.skip_mark(name)}")'

    def _skip(self, step: StepLayout, caller: Caller) -> str:
        """Bypass a step and the code after it, with the variables from before the migration."""
        layout, point = self._layout, step.point
        rest = tuple(dropwhile(lambda statement: not has_boundary(statement), point.rest))
        dropped = point.rest[: len(point.rest) - len(rest)]
        lets = {let.name: let.type or ANY for let in dropped if isinstance(let, n.Let)}
        restored = "\n".join(
            f'let {name}: {self._quote(kind)} = {layout.name("skipped")}({layout.id}).get("{name}")'
            for name, kind in (self._outline.bound_by(step.node) | lets).items()
            if name in free_names(rest)
        )
        return f"if {self._is_skipped(point.name)} {{ {restored}\n{self._lowered(rest, caller)} }}"

    def _enter(self, step: StepLayout, caller: Caller) -> str:
        """Store the run, and enqueue its job with arguments that all attempts share."""
        layout, node, jobs, quote = self._layout, step.node, step.spec.handlers, self._quote
        run, listed = layout.id, ", ".join(map(quote, step.job_options()))
        options = f"[{listed}]" if listed else ""
        fields = [f'{w.POSITION}: "{step.spec.position}"']
        fields += (f"{name}: {name}" for name in step.variables if name in caller.variables)
        fields += [f"{w.SKIPPED}: {layout.name('skipped')}({run})"] * bool(layout.skipped)
        args = "".join(f", {quote(arg)}" for arg in getattr(node.value, "args", ()))
        if node.item and node.items:
            fields.append(f"{w.PART_COUNT}: {w.PART_COUNT}")
            text = f"""let {w.PART_COUNT} = 0
                for {node.item.name} in {quote(node.items)} {{
                    later {jobs["call"]}({run}, {w.PART_COUNT}{args}) {options}
                    {w.PART_COUNT} += 1
                }}
                {layout.pending}.set({run}, {w.PART_COUNT})
                {layout.parts}.delete(({run}, -1))
                if {w.PART_COUNT} == 0 {{ later {jobs["join"]}({run}) }}"""
        elif step.callee:
            text = f"later {jobs['call']}({run}{args}) {options}"
        else:
            text = f"later {jobs['timeout']}({run}) {options}" if options else ""
        if node.kind == w.UNTIL:
            text += f"\nif {quote(node.value)} {{ later {layout.name('wake')}({run}) }}"
        return f"""{text}
            {self._transition(caller.name, node.name)}
            {layout.runs}.set({run}, {layout.record} {{ {", ".join(fields)} }})"""


def _ensured(needed: Variables, given: Variables) -> str:
    narrower = (name for name, kind in needed.items() if name in given and not kind.optional)
    return "".join(f"ensure {name} != ()\n" for name in narrower if given[name].optional)
