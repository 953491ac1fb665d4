"""Makes the entries of routes: their guards, what they do under a bypass, and what they copy.

A route that stays within the policies has only its guards, its copies and its writes to the inputs
of policies and guards.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import product
from typing import NamedTuple

from ...flow import values as v
from ...flow.trace import Kind, Step, Trace, all_hold
from ...flow.typed_values import any_request, argument_of, constraints_of, default_text, narrowed
from ...flow.values import Origin, Value
from ...flow.wording import IDENTIFIER, shortened
from ...frontend import nodes as n
from ...frontend.declarations.foreign_keys import KEY
from ...frontend.declarations.identity_handlers import identity_kind
from ...frontend.declarations.policies import READ
from ...frontend.declarations.tenant_slots import tenant_path
from ...frontend.program import Program
from ...resolve.access.entry_names import slot_names
from ...resolve.access.policies import restricting
from ...resolve.access.rights import client_handlers, only_redraws
from ...resolve.annotations.access_control import EVENTS, enforced_access, names_of
from ...resolve.annotations.routes import START_HOOKS, redraw_handler
from ...resolve.code.bodies import Body, handler_body
from ...resolve.code.effects import effects_of
from .copies import Copy, CopyFinder
from .guards import decisions, guarded_fields, guarded_steps, streams
from .inputs import Inputs, fields_read, path_remark
from .normal_form import clauses
from .operations import evaluator_of
from .route_lines import WHERE, RouteLines, indented
from .slots import USER, constant_texts, slot_policies
from .table import PART, REMARK, Entry, Reason, Use, clause_fingerprint, fingerprint
from .twins import NEEDS_USER, UseFinder
from .writes import DEFAULT, Operation, Write, is_new, writes_in

_USER = "a user"
_ERROR = v.apply("the rejection")
_OF_EVENTS = (Kind.AUDIENCE, Kind.PUBLIC, Kind.CHANNELS)
"""The steps that are recorded in the same way with and without a bypass."""


def entry_points(program: Program) -> list[Body]:
    """Return the routes, and the code that a node starts by itself."""
    served = (body for body in client_handlers(program) if not only_redraws(program, body))
    # The post of a button can only do what its route can, and that has an entry.
    clients = {id(x.root) for x in served if x.handler and x.handler.page_role != n.BUTTON_POST}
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


class RouteTrace:
    """What one entry point does, before it is known which stored data decides access."""

    def __init__(self, program: Program, body: Body) -> None:
        self.program, self.body = program, body
        self.identifies = _identifies(program, body)
        self.is_for_clients = _is_for_clients(body)
        self.labels = _argument_labels(program, body.handler) if body.handler else {}
        self.trace, self.result = self._evaluated(Trace(as_system=self.identifies))
        if guarding := _guarding_slots(program, self.trace):
            trace = Trace(as_system=self.identifies, guarding_slots=guarding)
            self.trace, self.result = self._evaluated(trace)
        self.bypasses = self.is_for_clients and any(x.bypasses for x in self.trace.steps)
        self.bypasses |= self.identifies
        self.writes = writes_in(program, self.trace)
        self.guards = dict(_declared_guards(program, body.handler)) if body.handler else {}

    def _evaluated(self, trace: Trace) -> tuple[Trace, Value]:
        args = {}
        params = self.body.handler.params if self.body.handler else ()
        for param in params:
            label = self.labels.get(param.name)
            args[param.name] = argument_of(self.program, param, label) if label else any_request()
        evaluator, cell = evaluator_of(self.program, trace), self.body.cell
        if (redraw := self.body.handler and redraw_handler(cell, self.body.handler)) is None:
            return trace, evaluator.call(self.body, [*args.values()])
        # It comes first, because no `require` of the route protects what it shows.
        args_of_page = [
            any_request() if x.name in self.program.requests(redraw) else args.get(x.name, _ERROR)
            for x in redraw.params
        ]
        with trace.inside(is_rejected := trace.drawn("rejection"), "after a rejection"):
            page = evaluator.call(handler_body(cell, redraw), args_of_page)
        return trace, v.choice(is_rejected, page, evaluator.call(self.body, [*args.values()]))

    def bypasses_only_as(self, other: RouteTrace) -> bool:
        """Return whether another route makes each call under a bypass too, and shows as much."""
        return not self.writes and self._bypassed() <= other._bypassed()

    def _bypassed(self) -> set[object]:
        steps = (x for x in self.trace.steps if x.bypasses)
        shown = (x for x in self.result.shows if x.row and x.row.is_unchecked)
        return {(id(x.node), *(call.text for call in x.calls)) for x in steps} | {
            (slot, name) for slot, names in _fields_by_slot(shown).items() for name in names
        }

    def tests(self) -> list[Value]:
        """Return the tests that decide access: those of the caller, and those under a bypass."""
        trace = self.trace
        if self.identifies:
            return [*trace.tests, *trace.requirements, self.result]
        tests = [*v.parts_of("&&", test) for test in (*trace.tests, *trace.filters)]
        tests += (v.junction("&&", x) for failure in trace.requirements for x in clauses(failure))
        return [x for x in tests if v.CALLER in x.uses or (self.bypasses and x.is_unchecked)]

    def uses(self, finder: UseFinder) -> list[Use]:
        if self.identifies or not self.is_for_clients:
            return []
        return list(finder.uses_in(self.trace, self.result, self.writes, self.guards.values()))


class ProgramFacts(NamedTuple):
    """What the entry of a route needs to know about all routes.

    Only guarded routes update the `guarded_fields`. An identity handler makes the `path_tests`.
    """

    inputs: Inputs
    copies: CopyFinder
    guarded_fields: set[str]
    path_tests: list[tuple[str, str]]


class RouteRecorder:
    """Makes the entry of one entry point, and its `lines`."""

    def __init__(self, route: RouteTrace, facts: ProgramFacts) -> None:
        self._route, self._facts = route, facts
        self._program, self._body = route.program, route.body
        self._trace, self._result = route.trace, route.result
        self._identifies, self._bypasses = route.identifies, route.bypasses
        self._copies = list(facts.copies.copies_in(self._trace))
        self._entry = Entry("", location=(self._body.handler or self._body.root).span)
        self.lines = RouteLines()

    def entry(self) -> Entry:
        entry, handler, guards = self._entry, self._body.handler, self._route.guards
        paths = [f"{route.method} {route.path}" for route in handler.routes] if handler else []
        self._add_paths(paths)
        if self._route.is_for_clients:
            if self._bypasses:
                self._add_bypass()
            else:
                self._add_requirements()
                self._add_guarded_steps(self._trace.steps)
            self._require(guarded_fields(self._trace, self._result, self.lines))
            self._require(decisions(self._trace, self._result, self.lines))
            self._require(streams(self._trace, self.lines))
        self._add_input_writes()
        self._add_copies()
        self._add_audiences()
        self._add_channels()
        self._add_named_values()
        entry.news = self._news()
        has_guard = bool(guards) and not ([*guards] == [_USER] and self._needs_user_anyway())
        entry.is_recorded = has_guard or bool(entry.required or entry.allowed or entry.named)
        entry.required += guards.values()
        entry.identity = fingerprint(v.apply(repr([*map(_unnamed, paths)] or self._body.name)))
        entry.heading, lines = self._heading(paths, [*guards]), list(indented(self.lines.own))
        if not entry.heading.endswith(f", for {_USER}"):  # which goes without saying
            lines.insert(0, REMARK + entry.heading)
        entry.text = "\n".join(lines)
        entry.required, entry.allowed = sorted({*entry.required}), sorted({*entry.allowed})
        return entry

    def _add_named_values(self) -> None:
        """Show the constants and the defaults of parameters that the route's own lines name."""
        lines = (" ".join([line[-1], *items]) for line, items in self.lines.own.items())
        words = {*IDENTIFIER.findall(line) for line in lines}
        params = self._body.handler.params if self._body.handler else ()
        values = {x.name: default_text(self._program, x) for x in params if x.default}
        values |= constant_texts(self._program, self._body.cell.name)
        named = [f"{name} = {values[name]}" for name in sorted(words & values.keys())]
        if named:
            self.lines.add((), "with", named)

    def _news(self) -> str:
        if self._bypasses:
            return "now gets around the policies"
        if self._copies:
            return "now copies protected values"
        is_public = any(step.kind is Kind.PUBLIC for step in self._trace.steps)
        if is_public:
            return "now has a public event or job"
        has_channel = any(step.kind in (Kind.CHANNELS, Kind.STREAM) for step in self._trace.steps)
        is_by_path = bool(self._facts.path_tests) and not has_channel
        return "has a path that authentication tests" if is_by_path else "now uses a channel"

    def _heading(self, paths: list[str], guards: list[str]) -> str:
        if self._identifies or not self._route.is_for_clients:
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
        closed = {*policy.operations for policy in policies if not policy.is_public}
        return closed.issuperset(step.operations) and bool(closed)

    # --- Fingerprints -----------------------------------------------------------------------------

    def _allow(self, value: Value, text: str, node: n.Node, ignores_wording: bool = False) -> None:
        self._entry.allow(fingerprint(value, ignores_wording), text, node.span)

    def _require(self, values: Iterable[Value]) -> None:
        self._entry.required += map(fingerprint, values)

    def _add_guarded_steps(self, steps: Iterable[Step]) -> None:
        self._require(guarded_steps(steps, self._result, slot_names(self._program), self.lines))

    def _add_paths(self, paths: list[str]) -> None:
        """Record what the tests of an identity handler make of the route's paths."""
        for path, test in product(paths, self._facts.path_tests):
            if remark := path_remark(_unnamed(path).partition(" ")[2], *test):
                line = f"authentication tests its path, which {remark}"
                self.lines.add((), line)
                self._allow(v.apply(remark), line, self._body.handler or self._body.root)
                self._require([v.apply(remark)])  # The test may be one that rejects.

    # --- Within the policies ----------------------------------------------------------------------

    def _add_requirements(self) -> None:
        """Record the requirements that decide access, and the constraints on stored inputs."""
        steps = [step for step in self._trace.steps if step.kind is Kind.REQUIREMENT]
        has_guard = any(v.CALLER in step.value.uses for step in steps)
        stored: set[Origin] = set()  # what the route writes to inputs
        for write, path, _ in self._input_writes():
            stored |= write.fields[path].uses if path else set()
        for step in steps:
            outer = {test.digest for test in v.parts_of("&&", all_hold(step.path))}
            for clause in clauses(step.value):
                own = [test for test in clause if test.digest not in outer]
                is_guard = any(v.CALLER in test.uses for test in clause)
                if is_guard or self._supports_access(own, stored, has_guard):
                    self.lines.add_step(step)
                    self._entry.required.append(clause_fingerprint(clause))
                else:
                    self._entry.unrecorded.add(clause_fingerprint(clause))
        for path, constraint in self._constraints():
            if Origin(None, path) in stored:
                self._require([constraint])
            else:
                self._entry.unrecorded.add(fingerprint(constraint))

    def _supports_access(self, tests: list[Value], stored: set[Origin], has_guard: bool) -> bool:
        """Return whether some tests, which are not of the caller, protect what decides access."""
        inputs = self._facts.inputs
        grants = any(name in inputs.about_callers for _, _, name in self._input_writes())
        sources = {copy.source for copy in self._copies}
        for row, path in fields_read(tests):
            name = f"{row.name}{PART}{path}"
            if name in inputs.by_name or name in self._facts.guarded_fields:
                return True
            if grants or (row.name in sources and path != tenant_path(row.slot)):
                return True
            # A guard about one tenant relies on the test that a row is in it.
            if has_guard and path == tenant_path(row.slot) != KEY:
                return True
        return any(origin.row is None and origin in stored for x in tests for origin in x.uses)

    def _constraints(self) -> Iterator[tuple[str, Value]]:
        params = self._body.handler.params if self._body.handler else ()
        for param in params:
            if label := self._route.labels.get(param.name):
                yield from constraints_of(self._program, param, label)

    def _input_writes(self) -> Iterator[tuple[Write, str, str]]:
        """Yield each write with the path and the name of each input that it changes."""
        for write in self._route.writes:
            names = {path: f"{write.row.name}{PART}{path}" for path in write.fields}
            if write.operation is not Operation.UPDATE:
                names[""] = write.row.name
            inputs = self._facts.inputs.by_name
            yield from ((write, path, name) for path, name in names.items() if name in inputs)

    def _add_input_writes(self) -> None:
        entry = self._entry
        for write, path, name in self._input_writes():
            digest = fingerprint(write.change(path) if path else write.target)
            entry.named[name] = sorted({*entry.named.get(name, ()), digest})
            if self._may_grant(write, path, name):
                line = self.lines.add_step(write.step)
                entry.reasons.setdefault(digest, Reason(line, write.step.node.span))
            elif write.operation is Operation.DELETE:  # Without it, a row may grant for longer.
                self.lines.add_step(write.step)

    def _may_grant(self, write: Write, path: str, name: str) -> bool:
        """Return whether it needs a review that a route begins to make a write to an input."""
        inputs = self._facts.inputs
        if write.operation is Operation.DELETE:
            return name in inputs.about_callers  # It may lift a ban.
        if write.operation is not Operation.INSERT:
            return True
        value = write.fields.get(path, DEFAULT)
        is_own = value is DEFAULT or value.digest == USER.digest or is_new(value)
        # A row that nothing looks up only decides who sees that row, which `copies` judges.
        is_limited = name in inputs.checked or write.row.name not in inputs.by_name
        return not (is_own or (is_limited and value.uses))

    # --- Under a bypass ---------------------------------------------------------------------------

    def _add_bypass(self) -> None:
        """Record all requirements, and all that is done as the system or with unchecked rows."""
        trace, others = self._trace, []
        ways = (*clauses(failure) for failure in trace.requirements)
        self._entry.required += map(clause_fingerprint, ways)
        self._require(constraint for _, constraint in self._constraints())
        names = slot_names(self._program)
        slots = (id(step.slot) for step in trace.steps if step.bypasses)
        self._entry.bypassed = {names[slot] for slot in slots if slot in names}
        writes = {id(write.step): write for write in self._route.writes}
        for step in (step for step in trace.steps if step.kind not in _OF_EVENTS):
            # Whatever depends on a read has the conditions under which it is made.
            path = () if step.kind is Kind.READ else step.path
            value = v.apply(step.kind.name, step.value, all_hold(path))
            if step.kind in (Kind.REQUIREMENT, Kind.FILTER):
                self.lines.add_step(step)
            elif step.bypasses or (
                step.kind is not Kind.READ and (step.as_system or value.is_unchecked)
            ):
                line, write = self.lines.add_step(step), writes.get(id(step))
                parts = self._written_parts(write) if write else [value]
                for part in parts:
                    if trace.has_commits:
                        earlier = v.junction("||", trace.requirements[: step.earlier])
                        part = v.apply("after", part, earlier)
                    self._allow(part, line, step.node, step.kind is Kind.OUTPUT)
            else:
                others.append(step)
        self._add_guarded_steps(others)
        self._add_response()

    def _written_parts(self, write: Write) -> Iterator[Value]:
        """Yield the allowed parts of a write. A whole row may gain a field without stored data."""
        yield write.target
        fixed = []
        for path, value in write.fields.items():
            if write.operation is Operation.UPDATE or any(origin.row for origin in value.uses):
                yield write.change(path)
            else:
                fixed.append(write.change(path))
        self._require(fixed)
        if write.step.operations == ("update",):  # A transition has the states that it may leave.
            yield write.step.value

    def _add_response(self) -> None:
        result, handler = self._result, self._body.handler
        assert handler is not None
        if handler.response and handler.returns:  # It also narrows the pages of a stream.
            result = narrowed(self._program, result, handler.returns)
        for part in v.leaves(result):
            has_secret = any(isinstance(origin, v.Draw) for origin in part.shows)
            if has_secret:
                self.lines.add((), "return a random value")
            if part.is_unchecked or has_secret or self._identifies:
                fields = _fields_by_slot(x for x in part.shows if x.row and x.row.is_unchecked)
                text = "; ".join(f"return {slot}: {', '.join(x)}" for slot, x in fields.items())
                value = v.apply(text, part)
                # In an identity, a string with a space is a role and no sentence.
                self._allow(value, text or "its response", handler, not self._identifies)
        shown = (x for x in self._result.shows if x.row and x.row.is_unchecked)
        for slot, names in _fields_by_slot(shown).items():
            self.lines.add((), f"return {slot}:", names)

    # --- Copies and events ------------------------------------------------------------------------

    def _add_copies(self) -> None:
        for copy in self._copies:
            if self._bypasses and copy.sink.as_system:
                continue  # The whole value has a fingerprint already.
            source = f"{copy.source} of all tenants" if copy.spans_tenants else copy.source
            start = f"copy {source} to {copy.sink.name}:"
            self.lines.add_copy(copy.sink, start, [copy.field])
            self._add_filters(copy)
            self._entry.copied.add(copy.source)
            self._allow(copy.value, f"{start} {copy.field}", copy.sink.node, True)
            readers = f"`{copy.sink.name}`" if copy.sink.is_stored else copy.sink.name
            exposure = f"`{copy.source}.{copy.field}` to the readers of {readers}"
            self._entry.exposures[fingerprint(copy.value, True)] = exposure

    def _add_filters(self, copy: Copy) -> None:
        """Show the filters that select the rows of a copy by an input, such as `!note.draft`."""
        rows = {x.row for x in copy.sink.value.shows if x.row and x.row.name == copy.source}
        tests = (test for test in self._trace.filters if any(x.row in rows for x in test.uses))
        for test in tests:
            names = (f"{row.name}{PART}{path}" for row, path in fields_read([test]) if row in rows)
            if any(name in self._facts.inputs.by_name for name in names):
                text = shortened(self._trace.text_of(test))
                self.lines.add_copy(copy.sink, WHERE, [text])

    def _add_audiences(self) -> None:
        """Record who sees each event and job, which is their read policy."""
        for step in self._trace.steps:
            if step.kind is Kind.AUDIENCE:
                self.lines.add_step(step)
                self._require([step.value])
            elif step.kind is Kind.PUBLIC:
                self._allow(step.value, self.lines.add_step(step), step.node)

    def _add_channels(self) -> None:
        """Record where events are sent and what is listened on. Each addition needs a review."""
        for step in self._trace.steps:
            value = v.apply(step.kind.name, step.value, all_hold(step.path))
            if step.kind is Kind.CHANNELS:
                self._allow(value, self.lines.add_step(step), step.node)
                self._require([value])  # without its `to`, an event would go to another channel
            elif step.kind is Kind.STREAM:
                self._allow(value, step.text, step.node)
        if handler := self._body.handler:
            for channel in names_of(handler, EVENTS):
                self._allow(v.apply(f"{EVENTS} {channel}"), f"{EVENTS}({channel})", handler)


def _guarding_slots(program: Program, trace: Trace) -> set[int]:
    """Return the ids of the slots that only some users can read, if all may use something else."""
    policies = slot_policies(program)
    uses = {(id(x.slot), x.operations) for x in trace.steps if x.slot and not x.as_system}
    is_open = any(step.kind is Kind.STREAM for step in trace.steps)  # It may have public events.
    if not is_open and all(policies[key].tests_caller(some) for key, some in uses):
        return set()
    return {key for key, _ in uses if policies[key].tests_caller([READ])}


def _argument_labels(program: Program, handler: n.Handler) -> dict[str, str]:
    """Return a label for each argument of a client, by which it can be renamed but not swapped."""
    labels, counts = {}, Counter[str]()
    for param in (x for x in handler.params if x.name not in program.requests(handler)):
        is_declared = param.type.name in program.records or param.type.name in program.sums
        kind = "a declared type" if is_declared else param.type.name
        for word, name in param.type.notes:
            if word in ("header", "cookie"):
                kind = f"{word} {name or param.name}"
        counts[kind] += 1
        labels[param.name] = f"{kind} {counts[kind]}"
    return labels


def _unnamed(path: str) -> str:
    return re.sub(r"{.*?}", "{}", path)


def _declared_guards(program: Program, handler: n.Handler) -> Iterator[tuple[str, str]]:
    """Yield the text and the fingerprint of each. One with fewer roles implies one with more."""
    for annotation in handler.named:
        if annotation.word == EVENTS:
            text = f"{EVENTS}({', '.join(sorted(annotation.names))})"
            yield text, fingerprint(v.apply(text))
    if (access := enforced_access(program, handler)) is None:
        return
    if access.user or access.roles:
        yield _USER, NEEDS_USER
    for guard in (access, *access.also):
        for word, names in (("role", guard.roles), ("signed", guard.signed)):
            if names:
                tests = (v.apply(f"lacks {word} {name}") for name in names)
                yield f"{word}({', '.join(sorted(names))})", clause_fingerprint(tests)


def _fields_by_slot(origins: Iterable[Origin]) -> dict[str, list[str]]:
    fields: dict[str, list[str]] = {}
    for slot, name in sorted({(x.row.name, x.field) for x in origins if x.row}):
        fields.setdefault(slot, []).append(name)
    return fields
