"""The output of `soma describe` (a program's outline) and `soma props` (slot properties)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ..check.types.sum_types import states
from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.annotations import Target, annotations_of
from ..frontend.catalogue.builtins import BUILTINS
from ..frontend.declarations.policies import operations_of
from ..frontend.linking.migration_files import without_migration_files
from ..frontend.program import Program, handlers_of, sections, stated_rules
from ..frontend.syntax.printer import calendar_text, type_text
from ..resolve.annotations.scale_settings import scale_json
from ..resolve.annotations.slot_properties import BUILT_IN, PropertyInfo
from ..resolve.code.jobs import internal_handlers
from ..workflows.sequential import without_generated_code

BACKENDS = (
    ("memory", "[ephemeral], [local], [ephemeral, local]"),
    (
        "sqlite",
        "[persistent], [persistent, consistent], [persistent, consistent, encrypted],"
        " [persistent, immutable]",
    ),
    ("file", 'chosen by a `cell backend` with native "file"'),
)


def describe(program: Program) -> dict[str, Any]:
    """Return a program's outline for tools, as JSON data with sorted keys."""
    program = without_migration_files(without_generated_code(program))
    inner = internal_handlers(program)
    found: dict[str, Any] = {
        "cells": [_cell(cell, inner) | _workflows(program, cell) for cell in program.live],
        "file": program.source.path,
        "imports": [source.path for source in program.sources[1:]],
    }
    if program.records:
        found["records"] = [
            {"name": name, "fields": _params(record.fields)}
            for name, record in program.records.items()
        ]
    outline: dict[str, Any] = _sorted(found)
    return outline


def _workflows(program: Program, cell: n.Cell) -> dict[str, Any]:
    flows = [
        {
            "name": flow.name,
            "steps": [
                {"name": step.name, "kind": step.kind, "line": step.line, "undo": step.in_undo}
                for step in flow.steps
            ],
            "ends": list(flow.ends),
        }
        for flow in program.workflows_of(cell).values()
    ]
    return {"workflows": flows} if flows else {}


def _cell(cell: n.Cell, inner: frozenset[int]) -> dict[str, Any]:
    found: dict[str, Any] = {
        "name": cell.name,
        "handlers": [_handler(h, id(h.body) in inner) for h in handlers_of(cell).values()],
        "memory": [
            _slot(slot, memory) for memory in sections(cell, n.Memory) for slot in memory.slots
        ],
        "state_machines": [_machine(m) for m in sections(cell, n.Machine)],
        "scheduled": [_timer(t) for t in cell.sections if isinstance(t, (n.Every, n.After))],
        "rules": [_rule(rule) for rule in stated_rules(cell)],
        "policies": [
            {"name": one.name, "slot": one.slot, "operations": list(operations_of(one))}
            for one in sections(cell, n.Policy)
        ],
        "tenant": next((tenant.slot for tenant in sections(cell, n.Tenant)), None),
        "face": _face(cell),
        "kind": "agent" if cell.kind == "agent" else None,
    }
    found["scale"] = scale_json(cell)
    request = handlers_of(cell).get("request")
    if request is not None:
        found["web"] = True
        found["routes"] = _routes(request)
    always = ("name", "handlers", "memory")
    return {key: value for key, value in found.items() if value or key in always}


def _handler(handler: n.Handler, inner: bool) -> dict[str, Any]:
    found: dict[str, Any] = {
        "name": handler.name,
        "params": _params(handler.params),
        "is_public": not (inner or handler.name.startswith("_")),
        "line": handler.span.line,
    }
    if handler.annotations:
        found["properties"] = list(handler.annotations)
    return found


def _rule(rule: n.DataRule) -> dict[str, Any]:
    found = {"name": rule.name, "condition": source_text(rule.value), "line": rule.span.line}
    return {**found, "properties": list(rule.annotations)}


def _params(params: Sequence[n.Param]) -> list[dict[str, Any]]:
    found = []
    for param in params:
        shown: dict[str, Any] = {"name": param.name, "type": type_text(param.type)}
        if param.default is not None:
            shown["default"] = source_text(param.default)
        found.append(shown)
    return found


def _slot(slot: n.Slot, memory: n.Memory) -> dict[str, Any]:
    return {
        "name": slot.name,
        "type": type_text(slot.type),
        "properties": [property_text(p) for p in slot.all_properties],
        "invariants": [source_text(rule) for rule in memory.invariants],
    }


def _machine(machine: n.Machine) -> dict[str, Any]:
    transitions = [{"from": t.source, "to": t.target, **_extras(t)} for t in machine.transitions]
    found: dict[str, Any] = {
        "name": machine.name,
        "initial": machine.initial,
        "states": sorted(states(machine)),
        "transitions": transitions,
    }
    if machine.type is not None:
        found["type"] = machine.type
    return found


def _extras(transition: n.Transition) -> dict[str, Any]:
    found: dict[str, Any] = {}
    if transition.guard is not None:
        found["guard"] = source_text(transition.guard)
    if transition.effect is not None:
        found["effect"] = True
    return found


def _timer(timer: n.Every | n.After) -> dict[str, Any]:
    kind = "every" if isinstance(timer, n.Every) else "after"
    if isinstance(timer, n.Every) and timer.calendar is not None:
        return {"kind": kind, "calendar": calendar_text(timer.calendar)}
    state = {"state": timer.state} if isinstance(timer, n.After) and timer.state else {}
    return {"kind": kind, "interval_ms": timer.milliseconds, **state}


def _face(cell: n.Cell) -> dict[str, Any]:
    found: dict[str, Any] = {"signals": [], "promises": promise_texts(cell), "tools": []}
    for face in sections(cell, n.Face):
        for declaration in face.declarations:
            if isinstance(declaration, n.Signature) and declaration.kind != "await":
                found[f"{declaration.kind}s"].append(_signature(declaration))
    if not found["tools"]:
        del found["tools"]
    return found if sections(cell, n.Face) else {}


def promise_texts(cell: n.Cell) -> list[str]:
    """Return the promises in a cell's faces as written, without quotes."""
    declared = [d for face in sections(cell, n.Face) for d in face.declarations]
    values = [d.value for d in declared if isinstance(d, n.Promise)]
    return [value.value if isinstance(value, n.Str) else source_text(value) for value in values]


def _signature(declared: n.Signature) -> dict[str, Any]:
    found: dict[str, Any] = {
        "name": declared.name,
        "params": _params(declared.params),
    }
    if declared.returns is not None:
        found["returns"] = type_text(declared.returns)
    if declared.description is not None:
        found["description"] = declared.description
    return found


def _routes(handler: n.Handler) -> list[str]:
    """Return the paths that a `request` handler compares with or matches on, in order."""
    paths: dict[str, None] = {}
    for node in walk(handler.body):
        if isinstance(node, n.Binary) and node.op == "==":
            for side in (node.left, node.right):
                if isinstance(side, n.Str) and side.value.startswith("/"):
                    paths[side.value] = None
        elif isinstance(node, n.LiteralPattern) and isinstance(node.value, n.Str):
            if node.value.value.startswith("/"):
                paths[node.value.value] = None
        elif isinstance(node, n.PrefixPattern) and node.prefix.startswith("/"):
            paths[f"{node.prefix}{{{node.rest}}}"] = None
    return list(paths)


def property_text(prop: n.Property) -> str:
    """Format a property as in the source: `capacity(500)`."""
    if not prop.args:
        return prop.name
    return f"{prop.name}({', '.join(_argument(a) for a in prop.args)})"


def _argument(arg: n.Node) -> str:
    if isinstance(arg, (n.Duration, n.Percent)):
        return arg.text
    if isinstance(arg, n.Bool):
        return "true" if arg.value else "false"
    return str(getattr(arg, "value", ""))


def source_text(node: n.Node) -> str:
    """Return the source text of a node, collapsed to one line."""
    written = node.span.source.text[node.span.start : node.span.end]
    return " ".join(written.split())


def _sorted(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [_sorted(item) for item in value]
    return value


def props_text() -> str:
    """Return the built-in properties and their rules, as `soma props` prints them."""
    lines = [f"Registered properties ({len(BUILT_IN)} total):", ""]
    for info in BUILT_IN:
        lines.extend(_property_lines(info))
    lines += ["", "Mutex groups:"]
    groups: dict[str, list[str]] = {}
    for info in BUILT_IN:
        if info.group is not None:
            groups.setdefault(info.group, []).append(info.name)
    lines += [f"  {group}: {', '.join(names)}" for group, names in groups.items()]
    lines += ["", "Backends:"]
    lines += [f"  {name}: {matches}" for name, matches in BACKENDS]
    lines += ["", f"Builtins: {len(BUILTINS)}"]
    return "\n".join(lines)


def _property_lines(info: PropertyInfo) -> list[str]:
    lines = [f"  {'●' if info.parameterised else '○'} {info.name}"]
    lines.append(f"      promise: {annotations_of(Target.SLOT)[info.name].summary}")
    rules = (
        ("contradicts", info.contradicts),
        ("implies", info.implies),
        ("requires", info.requires),
    )
    lines += [f"      {word}: {', '.join(names)}" for word, names in rules if names]
    lines += [f"      mutex_group: {info.group}"] if info.group else []
    return lines
