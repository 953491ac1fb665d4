"""Makes the entries of routes: their guards, what they do under a bypass, and what they copy.

A route that stays within the policies has only its guards and copies, and most have no entry.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache, partial
from textwrap import wrap

from ..frontend import nodes as n
from ..frontend.declarations.identity_handlers import identity_kind
from ..frontend.declarations.policies import READ
from ..frontend.program import Program
from ..resolve.access.policies import restricting
from ..resolve.access.rights import client_handlers
from ..resolve.annotations.access_control import AccessPolicy, enforced_access
from ..resolve.annotations.routes import START_HOOKS
from ..resolve.code.bodies import Body
from ..resolve.code.effects import effects_of
from ..verify.access_table import slot_names
from . import values as v
from .copies import Copy, CopyFinder
from .evaluator import Evaluator
from .slots import tests_caller
from .table import Entry, Reason, fingerprint
from .trace import Condition, Kind, Path, Step, Trace, all_hold
from .typed_values import any_request, argument_of, constraints_of
from .values import CALLER, Origin, Row, Value
from .wording import WIDTH, shortened

_USER = "a user"
_VERBS = {Kind.READ: "read ", Kind.WRITE: "write ", Kind.FILTER: "  where "}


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
        self._tests_caller = cache(partial(tests_caller, program))
        self._trace = Trace(as_system=self._identifies)
        self._result = Evaluator(program, self._trace).call(body, list(self._arguments()))
        self._copies = list(copies.copies_in(self._trace))
        self._lines: dict[tuple[str, ...], None] = {}
        """Each line, after the headings that it stands under."""
        self._entry = Entry("", location=(body.handler or body.root).span)

    def _arguments(self) -> Iterator[Value]:
        if handler := self._body.handler:
            requests = self._program.requests(handler)
            for param in handler.params:
                yield any_request() if param.name in requests else argument_of(self._program, param)

    def entry(self) -> Entry:
        entry, handler = self._entry, self._body.handler
        if _is_for_clients(self._body):
            entry.bypasses = self._identifies or any(step.bypasses for step in self._trace.steps)
            if entry.bypasses:
                self._add_bypass()
            else:
                self._add_requirements()
                self._add_guarded_steps(self._trace.steps)
            self._add_guarded_fields()
        self._add_copies()
        access = enforced_access(self._program, handler) if handler else None
        guards = list(_declared_guards(access))
        has_own_guard = bool(guards) and not (guards == [_USER] and self._needs_user_anyway())
        entry.is_recorded = has_own_guard or bool(entry.required or entry.allowed)
        entry.required += (fingerprint(v.apply(guard)) for guard in guards)
        paths = [f"{route.method} {route.path}" for route in handler.routes] if handler else []
        unnamed = [re.sub(r"{.*?}", "{}", path) for path in paths]
        entry.identity = fingerprint(v.apply(repr(unnamed or self._body.name)))
        entry.text = "\n".join([self._heading(paths, guards), *_indented(self._lines)])
        entry.required, entry.allowed = sorted({*entry.required}), sorted({*entry.allowed})
        return entry

    def _heading(self, paths: list[str], guards: list[str]) -> str:
        if self._identifies or not _is_for_clients(self._body):
            return "called by the node"
        return f"{', '.join(paths) or 'a handler'}, for {' with '.join(guards) or 'anybody'}"

    def _needs_user_anyway(self) -> bool:
        """Return whether the policies reject an anonymous caller in all that the route does."""
        steps = [step for step in self._trace.steps if step.kind in (Kind.READ, Kind.WRITE)]
        return bool(steps) and all(map(self._needs_user, steps))

    def _needs_user(self, step: Step) -> bool:
        policies = restricting(self._program, step.slot, writes=True) if step.slot else []
        closed = {x for policy in policies if not policy.is_public for x in policy.operations}
        return closed.issuperset(step.operations) and bool(closed)

    # --- Fingerprints -----------------------------------------------------------------------------

    def _allow(self, value: Value, text: str, node: n.Node, ignores_wording: bool = False) -> None:
        self._entry.allowed.append(fingerprint(value, ignores_wording))
        self._entry.reasons.setdefault(self._entry.allowed[-1], Reason(text, node.span))

    def _show(self, step: Step) -> str:
        line = _VERBS.get(step.kind, "") + shortened(step.text)
        self._lines[(*_headings(step.path), line)] = None
        return line

    def _add_requirements(self) -> None:
        """Record those about the caller, and about protected rows that stand guard over others."""
        sources = {copy.source for copy in self._copies}
        for step in self._trace.steps:
            if step.kind is Kind.REQUIREMENT:
                rows = {origin.row for origin in step.value.uses if origin.row}
                is_about_source = any(row.name in sources for row in rows)
                if CALLER in step.value.uses or is_about_source or self._protects_more(rows):
                    self._entry.required.append(fingerprint(step.value))
                    self._show(step)

    def _protects_more(self, rows: set[Row]) -> bool:
        """Return whether only some users see these rows, while all could use another slot."""
        if not any(self._tests_caller(row.slot, (READ,)) for row in rows):
            return False
        return any(
            x.slot and not self._tests_caller(x.slot, x.operations) for x in self._trace.steps
        )

    def _add_guarded_steps(self, steps: Iterable[Step]) -> None:
        """Record the tests of the caller that lead to steps, as in `if is_admin(req.user) { … }`.

        The steps of one kind have one fingerprint, so that none can leave its guard unseen.
        """
        kinds: dict[str, list[str]] = {}
        shown: set[str] = set()
        for step in steps:
            if (tests := self._tests_before(step)) is None:
                continue
            kind = f"{step.operations} {slot_names(self._program).get(id(step.slot))}"
            kinds.setdefault(kind, []).append(guard := all_hold(tests).digest)
            if tests and not (
                step.kind is Kind.READ and guard in shown
            ):  # One read stands for all.
                shown.add(guard)
                self._show(step)
        for kind, guards in kinds.items():
            if {*guards} != {v.TRUE.digest}:
                self._entry.required.append(fingerprint(v.apply(f"{kind} {sorted(guards)}")))

    def _tests_before(self, step: Step) -> Path | None:
        """Return the tests of the caller on the way to a step, or None if the step does not count.

        Helpers often choose what to read for a caller, so a read counts only under the route's own
        tests, and only if no returned field accounts for it.
        """
        tests = tuple(x for x in step.path if x.heading and CALLER in x.value.uses)
        if step.kind in (Kind.WRITE, Kind.OUTPUT):
            return tests
        is_returned = any(x.row and x.row.slot is step.slot for x in self._result.shows)
        if step.kind is not Kind.READ or is_returned:
            return None
        return tuple(test for test in tests if test.is_own) or None

    def _add_guarded_fields(self) -> None:
        """Record the tests of the caller on which it depends whether the response has a field."""
        ways: dict[str, dict[str, set[str]]] = {}
        behind: dict[str, set[tuple[str, str]]] = {}
        for row, name, guards in self._result.shows:
            if row and not row.is_unchecked:
                way = v.junction("&&", guards).digest
                ways.setdefault(row.name, {}).setdefault(name, set()).add(way)
                for test in guards:
                    behind.setdefault(self._trace.text_of(test), set()).add((row.name, name))
        for slot, fields in ways.items():
            # If all fields have the same guards, the type of the slot may change.
            is_uniform = len({frozenset(digests) for digests in fields.values()}) == 1
            for name, digests in fields.items():
                if digests != {v.TRUE.digest}:
                    subject = slot if is_uniform else f"{slot}.{name}"
                    self._entry.required.append(
                        fingerprint(v.apply(f"{subject} {sorted(digests)}"))
                    )
        for text, parts in sorted(behind.items()):
            whole = {slot for slot in ways if parts.issuperset((slot, x) for x in ways[slot])}
            names = (slot if slot in whole else f"{slot}.{name}" for slot, name in parts)
            self._show_fields((Condition(v.TRUE, text),), "return", names)

    def _add_bypass(self) -> None:
        """Record all requirements, and all that is done as the system or with unchecked rows."""
        trace = self._trace
        self._entry.required += map(fingerprint, trace.requirements)
        for param in self._body.handler.params if self._body.handler else ():
            self._entry.required += map(fingerprint, constraints_of(self._program, param))
        others = []
        for step in trace.steps:
            value = v.apply(step.kind.name, step.value, all_hold(step.path))
            if trace.has_commits:
                value = v.apply(
                    "after", value, v.junction("||", trace.requirements[: step.earlier])
                )
            if step.kind in (Kind.REQUIREMENT, Kind.FILTER):
                self._show(step)
            elif step.bypasses or (
                step.kind is not Kind.READ and (step.as_system or value.is_unchecked)
            ):
                self._allow(value, self._show(step), step.node, step.kind is Kind.OUTPUT)
            else:
                others.append(step)
        self._add_guarded_steps(others)
        self._add_response()

    def _add_response(self) -> None:
        for part in v.leaves(self._result):
            has_secret = any(isinstance(origin, v.Draw) for origin in part.shows)
            if has_secret:
                self._lines[("return a random value",)] = None
            if part.is_unchecked or has_secret or self._identifies:
                fields = _fields_by_slot(x for x in part.shows if x.row and x.row.is_unchecked)
                text = "; ".join(f"return {slot}: {', '.join(x)}" for slot, x in fields.items())
                value = v.apply(text, part)
                self._allow(
                    value, text or "its response", self._body.handler or self._body.root, True
                )
        shown = (x for x in self._result.shows if x.row and x.row.is_unchecked)
        for slot, names in _fields_by_slot(shown).items():
            self._show_fields((), f"return {slot}:", names)

    def _add_copies(self) -> None:
        groups: dict[tuple[Path, str, str], list[Copy]] = {}
        for copy in self._copies:
            if self._entry.bypasses and copy.sink.as_system:
                continue  # The whole value has a fingerprint already.
            groups.setdefault((copy.sink.path, copy.source, copy.sink.name), []).append(copy)
        for (path, source, target), copies in groups.items():
            self._entry.copied.add(source)
            self._show_fields(path, f"copy {source} to {target}:", [x.field for x in copies])
            for copy in copies:
                text = f"copy {source} to {target}: {copy.field}"
                self._allow(copy.value, text, copy.sink.node, ignores_wording=True)

    def _show_fields(self, path: Path, start: str, names: Iterable[str]) -> None:
        for names_in_line in wrap(", ".join(sorted({*names})), WIDTH - len(start)):
            self._lines[(*_headings(path), f"{start} {names_in_line}")] = None


def _declared_guards(access: AccessPolicy | None) -> Iterator[str]:
    if access is None:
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


def _headings(path: Path) -> Iterator[str]:
    for condition in path:
        if condition.text:
            yield shortened(f"{condition.heading} {condition.text}".strip())


def _indented(lines: Iterable[tuple[str, ...]]) -> Iterator[str]:
    """Yield each line, after those of its headings that the previous one lacks."""
    previous: tuple[str, ...] = ()
    for line in lines:
        for depth, text in enumerate(line):
            if line[: depth + 1] != previous[: depth + 1]:
                yield "  " * depth + text
        previous = line
