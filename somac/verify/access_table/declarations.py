"""Makes the entries of what decides access outside routes and slots: machines and authentication.

They are compared like routes, and stand among them in the file.
"""

import json
from collections.abc import Iterator, Sequence

from ...flow import values as v
from ...flow.trace import Trace
from ...flow.typed_values import property_text, signature
from ...flow.values import Value
from ...flow.wording import one_line
from ...frontend import nodes as n
from ...frontend.declarations.identity_handlers import (
    FIRST_LOGIN,
    LOGIN,
    SESSION_ROLES,
    identity_handlers,
)
from ...frontend.program import Program, sections
from ...frontend.source import Span
from ...manifest import Manifest, ProviderSection
from ...resolve.access.policies import policies_of
from ...resolve.annotations.claims import CLAIMS
from ...resolve.code.effects import effects_of
from ..model_checker.machines.state_graph import state_names
from .operations import evaluator_of
from .table import REMARK, Entry, fingerprint

_UNRECORDED_KEYS = ("secret", "client_secret", "redirect_uri")
"""The keys of an identity provider that do not decide who a caller is."""


def declaration_entries(program: Program, manifest: Manifest) -> Iterator[tuple[str, Entry]]:
    """Yield each entry with its name."""
    yield "authentication", _authentication(program, manifest)
    if not policies_of(program):
        return
    for cell in program.live:
        for machine in sections(cell, n.Machine):
            yield f"state {cell.name}.{machine.name}", _machine(program, cell, machine)


def _machine(program: Program, cell: n.Cell, machine: n.Machine) -> Entry:
    """Record whose policies the entities follow, where they begin, and what guards a state."""
    listed = ", ".join(property_text(part) for part in machine.properties)
    lines = [f"a state machine [{listed}]"]
    states: Sequence[str] = ()
    if machine.name not in program.workflows_of(cell):  # The names of steps decide nothing.
        states = state_names(machine)
        lines.append(f"initial: {machine.initial}")
    header = fingerprint(v.apply(repr(lines)))
    entry = Entry("", header, location=machine.span, news="is new")
    entry.allow(header, lines[0], machine.span)
    if states:  # Without one of them, a recorded policy that names it would mean something else.
        entry.required += (fingerprint(v.apply(f"state {state}")) for state in states)
        lines.append(f"states: {', '.join(states)}")
    for target in dict.fromkeys(edge.target for edge in machine.transitions if edge.guard):
        ways = [edge for edge in machine.transitions if edge.target == target]
        entry.required.append(fingerprint(v.apply(target, *(_way(program, x) for x in ways))))
        for edge in ways:
            guard = f" if {one_line(edge.guard, {})}" if edge.guard else ""
            lines.append(f"{edge.source} -> {target}{guard}")
    entry.text = REMARK + "\n".join(lines)
    return entry


def _way(program: Program, edge: n.Transition) -> Value:
    """Return a transition with the condition of its guard."""
    bodies = (body for body in effects_of(program).graph.bodies if body.root is edge.guard)
    if (guard := next(bodies, None)) is None:
        return v.apply(edge.source)
    trace = Trace()
    result = evaluator_of(program, trace).call(guard, [v.apply(name) for name in guard.params])
    return v.apply(edge.source, result, *trace.requirements)


def _authentication(program: Program, manifest: Manifest) -> Entry:
    """Record who can become a caller. The code of identity handlers has entries of its own."""
    start = Span(manifest.source or program.source, 0, 0)
    entry = Entry("", location=start, news="has a new identity provider")
    lines = []
    for kind in (LOGIN, FIRST_LOGIN):
        if identity_handlers(program, kind):
            lines.append(f"a [{kind}] handler admits users")
            entry.required.append(fingerprint(v.apply(kind)))
    if identity_handlers(program, SESSION_ROLES):
        lines.append(f"a [{SESSION_ROLES}] handler gives the roles at each request")
        entry.required.append(fingerprint(v.apply(SESSION_ROLES)))
    if claims := program.records.get(CLAIMS):
        lines += (f"the claim {part.name}: {part.type.span.text}" for part in claims.fields)
        entry.required.append(fingerprint(v.apply(signature(program, n.TypeRef(CLAIMS)))))
    providers = [("oidc", section) for section in manifest.oidc]
    for name, settings in (*providers, *manifest.login.items()):
        text = "\n".join([f"the provider {name}", *_settings(settings)])
        entry.allow(fingerprint(v.apply(text)), f"the provider {name}", start)
        lines.append(text)
    entry.text = "\n".join([f"{REMARK}who can be a caller", *lines])
    entry.is_recorded = bool(lines)
    return entry


def _settings(provider: ProviderSection) -> Iterator[str]:
    for key in sorted(type(provider).positional):
        value = getattr(provider, key)
        if value is not None and key not in _UNRECORDED_KEYS:
            yield f"  {key} = {json.dumps(value, sort_keys=True, ensure_ascii=False)}"
