"""The rules of a program's cells, and the properties of its states in `[verify]` of soma.toml."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import chain
from typing import Any

from somart.core.model.rule_spec import AT_MOST_ONE, ONCE, TOGETHER, StateRule, qualified_title

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.catalogue.builtins import Effect, builtins_with
from ..frontend.program import Program, per_program, sections, stated_rules
from ..frontend.source import Source, Span
from ..manifest import DATA_KEYS, Manifest, span_of_key
from ..resolve.data_flow.rule_reads import RULE_HANDLER

TRANSITION = re.compile(r"\s*(\*|\w+)\s*->\s*(\w+)\s*")
_BY_KEY = builtins_with(Effect.READ_STATE) | {"get", "has"}


@per_program
def as_verified(program: Program) -> Program:
    """Put its cell before each title that several cells use, since verdicts go by the title."""
    titles = ({rule.name for rule in sections(cell, n.DataRule)} for cell in program.all_cells)
    shared = {title for title, count in Counter(chain.from_iterable(titles)).items() if count > 1}

    def qualified(cell: n.Cell) -> n.Cell:
        parts: list[n.Section] = []
        for part in cell.sections:
            if isinstance(part, n.DataRule) and part.name in shared:
                parts.append(replace(part, name=qualified_title(cell.name, part.name)))
            elif isinstance(part, n.Interior):
                parts.append(replace(part, cells=tuple(map(qualified, part.cells))))
            else:
                parts.append(part)
        return replace(cell, sections=tuple(parts))

    return program.with_cells(tuple(map(qualified, program.cells))) if shared else program


def possible_title(state: str) -> str:
    """Return the name of the property `possible = [state]`."""
    return f"{state} is possible"


def manifest_line(section: str, name: str, manifest: Source | None) -> Span | None:
    """Return the span from a key in soma.toml to the end of its line."""
    if manifest is None:
        return None
    key = span_of_key(manifest, section, name)
    end = manifest.text.find("\n", key.start)
    return Span(manifest, key.start, len(manifest.text) if end < 0 else end)


def as_handlers(program: Program) -> tuple[Program, dict[str, n.DataRule]]:
    """Return the program with each rule turned into a handler, and the rules by handler name.

    An enforced rule also stays a rule, so that it rejects transactions. So does one about
    changes, which only the runtime's evaluator can decide.
    """
    rules: dict[str, n.DataRule] = {}

    def handler(rule: n.DataRule) -> n.Handler:
        name = f"{RULE_HANDLER}{len(rules) + 1}"
        rules[name] = rule
        param = n.Param("_id", n.TypeRef("String"))
        body = n.Block((n.ExprStmt(rule.value, span=rule.value.span),), span=rule.span)
        return n.Handler(name, (param,), (), body, span=rule.span)

    def section(part: Any) -> Iterator[Any]:
        if isinstance(part, n.DataRule) and not part.of_tenant:
            yield handler(part)
            if part.enforced or part.of_changes:  # a copy, as names are resolved by identity
                yield rewrite(part, replace)
        elif isinstance(part, n.Interior):
            yield replace(part, cells=tuple(map(cell, part.cells)))
        else:
            yield part

    def cell(one: n.Cell) -> n.Cell:
        return replace(one, sections=tuple(*section(old) for old in one.sections))

    cells = tuple(map(cell, program.cells))
    return program.with_cells(cells), rules


def uses_id(rule: n.DataRule) -> bool:
    """Return whether a rule speaks of each entity, rather than of the data as a whole."""
    return bool(_uses_of_id(rule))


def id_is_only_a_key(rule: n.DataRule) -> bool:
    """Return whether a rule uses `_id` only to look up entries, and not to compare it."""
    calls = (node for node in walk(rule.value) if isinstance(node, n.Call | n.Method))
    keys = {id(call.args[0]) for call in calls if call.args and call.name in _BY_KEY}
    return all(id(use) in keys for use in _uses_of_id(rule))


def _uses_of_id(rule: n.DataRule) -> list[n.Name]:
    return [node for node in walk(rule.value) if isinstance(node, n.Name) and node.name == "_id"]


def has_properties(program: Program, manifest: Manifest) -> bool:
    """Return whether the program or its manifest declares a property that needs exploration."""
    has_rules = any(stated_rules(cell) for cell in program.all_cells)
    return has_rules or has_manifest_properties(program, manifest)


def has_manifest_properties(program: Program, manifest: Manifest) -> bool:
    """Return whether `[verify]` has a property that needs exploration."""
    machines = {m.name for cell in program.all_cells for m in sections(cell, n.Machine)}
    return any(manifest.verify.get(key) for key in DATA_KEYS - machines)


def named_states(value: object) -> tuple[str, ...]:
    """Return the states in a string or a list of strings, or none for any other value."""
    states: list[Any] = value if isinstance(value, list) else [value]
    return tuple(states) if all(isinstance(state, str) for state in states) else ()


def state_rules(program: Program, manifest: Manifest) -> list[StateRule]:
    """Return the well-formed properties of entities in `[verify]`. The search reports others."""
    machines = [*sections(cell, n.Machine) for cell in program.all_cells]
    wanted = {key: manifest.verify.get(key) for key in DATA_KEYS - {x.name for x in machines}}
    together = wanted.get(TOGETHER)
    pairs = together.items() if isinstance(together, Mapping) else ()
    rules = [StateRule(TOGETHER, state, named_states(x)) for state, x in pairs if named_states(x)]
    rules += (StateRule(AT_MOST_ONE, state) for state in named_states(wanted.get(AT_MOST_ONE)))
    edges = filter(None, map(TRANSITION.fullmatch, named_states(wanted.get(ONCE))))
    rules += (StateRule(ONCE, edge[2], (edge[1],)) for edge in edges)
    known = {state for x in machines for e in x.transitions for state in (e.source, e.target)}
    return [rule for rule in dict.fromkeys(rules) if {rule.state, *rule.others} <= known | {"*"}]


def final_states_of(table: Mapping[str, Any], machine: str) -> frozenset[str] | None:
    """Return a machine's `final` states in `[verify]`, or None if no property requires progress."""
    parts = [part for part in (table, table.get(machine)) if isinstance(part, Mapping)]
    after = [*part.get("after", {}).values() for part in parts]
    if not any(part.get("eventually") or part.get("deadlock_free") for part in (*parts, *after)):
        return None
    return frozenset(*part.get("final", ()) for part in parts)
