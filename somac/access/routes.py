"""Makes the entries of routes: their guards, what they do under a bypass, and what they copy.

A route that stays within the policies has only its guards and copies, and most have no entry.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from ..flow import values as v
from ..flow.trace import Kind, Path, Step, Trace, all_hold
from ..flow.typed_values import any_request, argument_of, constraints_of, narrowed
from ..flow.values import Origin, Value
from ..frontend import nodes as n
from ..frontend.declarations.identity_handlers import identity_kind
from ..frontend.declarations.policies import READ
from ..frontend.program import Program
from ..resolve.access.entry_names import slot_names
from ..resolve.access.policies import restricting
from ..resolve.access.rights import client_handlers
from ..resolve.annotations.access_control import EVENTS, enforced_access, names_of
from ..resolve.annotations.routes import START_HOOKS
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from .copies import Copy, CopyFinder
from .guards import decisions, guarded_fields, guarded_steps, requirements, streams
from .operations import evaluator_of
from .route_lines import RouteLines
from .slots import tests_caller
from .table import Entry, fingerprint

_USER = "a user"
_OF_EVENTS = (Kind.AUDIENCE, Kind.PUBLIC, Kind.CHANNELS)
"""The steps that are recorded in the same way with and without a bypass."""


def entry_points(program: Program) -> list[Body]:
    """Return the routes, and the code that a node starts by itself."""
    clients = {id(body.root) for body in client_handlers(program)}
    return [
        body
        for body in effects_of(program).graph.bodies
        if body.is_entry
        if id(body.root) in clients or not _is_for_clients(body) or _identifies(program, body)
    ]


def _is_for_clients(body: Body) -> bool:
    return body.handler is not None and not (body.name in START_HOOKS and not body.handler.routes)


def _identifies(program: Program, body: Body) -> bool:
    return body.handler is not None and bool(identity_kind(program, body.handler))


class RouteRecorder:
    """Makes the entry of one entry point."""

    def __init__(self, program: Program, body: Body, copies: CopyFinder) -> None:
        self._program, self._body = program, body
        self._identifies = _identifies(program, body)
        self._trace, self._result = self._evaluated(Trace(as_system=self._identifies))
        if guarding := _guarding_slots(program, self._trace):
            trace = Trace(as_system=self._identifies, guarding_slots=guarding)
            self._trace, self._result = self._evaluated(trace)
        self._copies = list(copies.copies_in(self._trace))
        self._lines = RouteLines()
        self._entry = Entry("", location=(body.handler or body.root).span)
        self._bypasses = _is_for_clients(body) and any(x.bypasses for x in self._trace.steps)
        self._bypasses |= self._identifies

    def _evaluated(self, trace: Trace) -> tuple[Trace, Value]:
        return trace, evaluator_of(self._program, trace).call(self._body, list(self._arguments()))

    def _arguments(self) -> Iterator[Value]:
        if handler := self._body.handler:
            requests = self._program.requests(handler)
            for param in handler.params:
                yield any_request() if param.name in requests else argument_of(self._program, param)

    def entry(self) -> Entry:
        entry, handler = self._entry, self._body.handler
        if _is_for_clients(self._body):
            if self._bypasses:
                self._add_bypass()
            else:
                copied = {copy.source for copy in self._copies}
                self._require(requirements(self._trace, copied, self._lines))
                self._add_guarded_steps(self._trace.steps)
            self._require(guarded_fields(self._trace, self._result, self._lines))
            self._require(decisions(self._trace, self._result, self._lines))
            self._require(streams(self._trace, self._lines))
        self._add_copies()
        self._add_audiences()
        self._add_channels()
        entry.news = self._news()
        guards = list(_declared_guards(self._program, handler)) if handler else []
        has_own_guard = bool(guards) and not (guards == [_USER] and self._needs_user_anyway())
        entry.is_recorded = has_own_guard or bool(entry.required or entry.allowed)
        entry.required += (fingerprint(v.apply(guard)) for guard in guards)
        paths = [f"{route.method} {route.path}" for route in handler.routes] if handler else []
        unnamed = [re.sub(r"{.*?}", "{}", path) for path in paths]
        entry.identity = fingerprint(v.apply(repr(unnamed or self._body.name)))
        entry.text = "\n".join([self._heading(paths, guards), *self._lines])
        entry.required, entry.allowed = sorted({*entry.required}), sorted({*entry.allowed})
        return entry

    def _news(self) -> str:
        if self._bypasses:
            return "now gets around the policies"
        if self._copies:
            return "now copies protected values"
        is_public = any(step.kind is Kind.PUBLIC for step in self._trace.steps)
        return "now has a public event or job" if is_public else "now uses a channel"

    def _heading(self, paths: list[str], guards: list[str]) -> str:
        if self._identifies or not _is_for_clients(self._body):
            return "called by the node"
        return f"{', '.join(paths) or 'a handler'}, for {' with '.join(guards) or 'anybody'}"

    def _needs_user_anyway(self) -> bool:
        """Return whether the policies reject an anonymous caller in all that the route does."""
        steps = [step for step in self._trace.steps if step.kind in (Kind.READ, Kind.WRITE)]
        if not any(step.kind is Kind.WRITE for step in steps):  # Then the call itself succeeds.
            parts = v.leaves(self._result)
            has_output = any(step.kind in (Kind.OUTPUT, Kind.STREAM) for step in self._trace.steps)
            if has_output or not all(any(x.row for x in part.uses) for part in parts):
                return False
        return bool(steps) and all(map(self._needs_user, steps))

    def _needs_user(self, step: Step) -> bool:
        policies = restricting(self._program, step.slot, writes=True) if step.slot else []
        closed = {x for policy in policies if not policy.is_public for x in policy.operations}
        return closed.issuperset(step.operations) and bool(closed)

    # --- Fingerprints -----------------------------------------------------------------------------

    def _allow(self, value: Value, text: str, node: n.Node, ignores_wording: bool = False) -> None:
        self._entry.allow(fingerprint(value, ignores_wording), text, node.span)

    def _require(self, values: Iterable[Value]) -> None:
        self._entry.required += map(fingerprint, values)

    def _add_guarded_steps(self, steps: Iterable[Step]) -> None:
        self._require(guarded_steps(steps, self._result, slot_names(self._program), self._lines))

    def _add_bypass(self) -> None:
        """Record all requirements, and all that is done as the system or with unchecked rows."""
        trace = self._trace
        self._require(trace.requirements)
        assert self._body.handler is not None
        for param in self._body.handler.params:
            self._require(constraints_of(self._program, param))
        others = []
        for step in (step for step in trace.steps if step.kind not in _OF_EVENTS):
            value = v.apply(step.kind.name, step.value, all_hold(step.path))
            if trace.has_commits:
                value = v.apply(
                    "after", value, v.junction("||", trace.requirements[: step.earlier])
                )
            if step.kind in (Kind.REQUIREMENT, Kind.FILTER):
                self._lines.add_step(step)
            elif step.bypasses or (
                step.kind is not Kind.READ and (step.as_system or value.is_unchecked)
            ):
                self._allow(value, self._lines.add_step(step), step.node, step.kind is Kind.OUTPUT)
            else:
                others.append(step)
        self._add_guarded_steps(others)
        self._add_response()

    def _add_response(self) -> None:
        result, handler = self._result, self._body.handler
        assert handler is not None
        if handler.response and handler.returns:  # It also narrows the pages of a stream.
            result = narrowed(self._program, result, handler.returns)
        for part in v.leaves(result):
            has_secret = any(isinstance(origin, v.Draw) for origin in part.shows)
            if has_secret:
                self._lines.add((), "return a random value")
            if part.is_unchecked or has_secret or self._identifies:
                fields = _fields_by_slot(x for x in part.shows if x.row and x.row.is_unchecked)
                text = "; ".join(f"return {slot}: {', '.join(x)}" for slot, x in fields.items())
                value = v.apply(text, part)
                # In an identity, a string with a space is a role and no sentence.
                self._allow(value, text or "its response", handler, not self._identifies)
        shown = (x for x in self._result.shows if x.row and x.row.is_unchecked)
        for slot, names in _fields_by_slot(shown).items():
            self._lines.add_fields((), f"return {slot}:", names)

    def _add_copies(self) -> None:
        groups: dict[tuple[Path, str, str], list[Copy]] = {}
        for copy in self._copies:
            if self._bypasses and copy.sink.as_system:
                continue  # The whole value has a fingerprint already.
            groups.setdefault((copy.sink.path, copy.source, copy.sink.name), []).append(copy)
        for (path, source, target), copies in groups.items():
            self._entry.copied.add(source)
            self._lines.add_fields(path, f"copy {source} to {target}:", [x.field for x in copies])
            for copy in copies:
                text = f"copy {source} to {target}: {copy.field}"
                self._allow(copy.value, text, copy.sink.node, ignores_wording=True)

    def _add_audiences(self) -> None:
        """Record who sees each event and job, which is their read policy."""
        for step in self._trace.steps:
            if step.kind is Kind.AUDIENCE:
                self._lines.add_step(step)
                self._require([step.value])
            elif step.kind is Kind.PUBLIC:
                self._allow(step.value, self._lines.add_step(step), step.node)

    def _add_channels(self) -> None:
        """Record where events are sent and what is listened on. Each addition needs a review."""
        for step in self._trace.steps:
            value = v.apply(step.kind.name, step.value, all_hold(step.path))
            if step.kind is Kind.CHANNELS:
                self._allow(value, self._lines.add_step(step), step.node)
                self._require([value])  # without its `to`, an event would go to another channel
            elif step.kind is Kind.STREAM:
                self._allow(value, step.text, step.node)
        if handler := self._body.handler:
            for channel in names_of(handler, EVENTS):
                self._allow(v.apply(f"{EVENTS} {channel}"), f"{EVENTS}({channel})", handler)


def _guarding_slots(program: Program, trace: Trace) -> set[int]:
    """Return the ids of the slots that only some users can read, if all may use something else."""
    slots = {id(x.slot): x.slot for x in trace.steps if x.slot and not x.as_system}
    uses = {(id(x.slot), x.operations) for x in trace.steps if x.slot and not x.as_system}
    is_open = any(step.kind is Kind.STREAM for step in trace.steps)  # It may have public events.
    if not is_open and all(tests_caller(program, slots[key], some) for key, some in uses):
        return set()
    return {key for key, slot in slots.items() if tests_caller(program, slot, [READ])}


def _declared_guards(program: Program, handler: n.Handler) -> Iterator[str]:
    for annotation in handler.named:
        if annotation.word == EVENTS:
            yield f"{EVENTS}({', '.join(sorted(annotation.names))})"
    if (access := enforced_access(program, handler)) is None:
        return
    if access.user or access.roles:
        yield _USER
    for guard in (access, *access.also):
        if guard.roles:
            yield f"role({', '.join(sorted(guard.roles))})"
        if guard.signed:
            yield f"signed({', '.join(sorted(guard.signed))})"


def _fields_by_slot(origins: Iterable[Origin]) -> dict[str, list[str]]:
    fields: dict[str, list[str]] = {}
    for slot, name in sorted({(x.row.name, x.field) for x in origins if x.row}):
        fields.setdefault(slot, []).append(name)
    return fields
