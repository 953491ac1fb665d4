"""The properties that one run verifies.

A selection leaves out properties and never code, so a verdict is always about the whole program.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Literal, NamedTuple

from ...analyses.rule_checks import CommitCheck, commit_check
from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.program import Program, sections, stated_rules
from ...frontend.source import Source
from ...manifest import Manifest
from ...properties.data_rules import named_states, possible_title, state_rules
from ...resolve.access.policies import RowPolicy, policies_of
from .influence import Influence, users_of
from .machines.state_graph import state_names

Kind = Literal["rule", "foreign key", "policy", "state machine"]


class SelectionError(Exception):
    """An option names nothing in the program. The message says what to write instead."""


class Selection(NamedTuple):
    """What a run skips: data properties by name, policies by the id of their node, and cells.

    Of a skipped cell, the state machines, costs and failing calls are not reported. The `requested`
    rules were named, and get a proof even if they are enforced. `left_out` counts by kind. The
    `excused` rules need no proof in this run, although they are marked `[proved]`.
    """

    skipped_rules: frozenset[str] = frozenset()
    skipped_policies: frozenset[int] = frozenset()
    skipped_cells: frozenset[str] = frozenset()
    requested: frozenset[str] = frozenset()
    left_out: tuple[tuple[str, int], ...] = ()
    excused: frozenset[str] = frozenset()

    def policies_in(self, program: Program) -> list[RowPolicy]:
        return [x for x in policies_of(program) if id(x.node) not in self.skipped_policies]

    def size_in(self, program: Program) -> int:
        """Return the number of selected rules, foreign keys and policies."""
        rules = _rule_names(list(_in_cells(program))) - self.skipped_rules
        return len(rules) + len(self.policies_in(program))


EVERYTHING = Selection()


class _Declared(NamedTuple):
    """A property, the `titles` that select it, and the `cells` that it belongs to."""

    kind: Kind
    name: str
    titles: tuple[str, ...]
    cells: tuple[str, ...]
    node: n.DataRule | n.Policy | None = None

    @property
    def is_required(self) -> bool:
        return self.node is not None and "proved" in self.node.annotations


def declared_rules(program: Program, manifest: Manifest) -> frozenset[str]:
    """Return the names of the rules, the foreign keys and the data properties of the manifest."""
    return _rule_names([*_in_cells(program), *_in_manifest(program, manifest)])


def required_rules(program: Program) -> frozenset[str]:
    """Return the names of the rules that are marked `[proved]`."""
    return frozenset(x.name for x in _in_cells(program) if x.kind == "rule" and x.is_required)


def tenant_rules(program: Program) -> frozenset[str]:
    """Return the names of the rules of a tenant. Proofs may use them, but they get no verdict."""
    rules = (*sections(cell, n.DataRule) for cell in program.all_cells)
    return frozenset(rule.name for rule in rules if rule.of_tenant)


def required_selection(
    program: Program, manifest: Manifest, beside: Collection[str] = ()
) -> Selection:
    """Select the proofs that a build needs, and the rules that share a cell with those in `beside`.

    It needs that of each `[proved]` policy, and of each rule whose check `[proved]` skips.
    """
    declared = [*_in_cells(program), *_in_manifest(program, manifest)]
    owners = {prop.cells for prop in declared if prop.name in beside}
    needed = [prop for prop in declared if prop.node and is_needed_by_build(program, prop.node)]
    chosen = [*needed, *(x for x in declared if x.kind == "rule" and x.cells in owners)]
    excused = required_rules(program) - _rule_names(needed)
    return _selection(program, declared, chosen, set())._replace(excused=excused)


def is_needed_by_build(program: Program, node: n.DataRule | n.Policy) -> bool:
    """Return whether a package may be built only with the proof of a rule or policy."""
    if "proved" not in node.annotations:
        return False
    return isinstance(node, n.Policy) or commit_check(program, node) is CommitCheck.BY_PROOF


def select(
    program: Program,
    manifest: Manifest,
    files: Sequence[str],
    cells: Sequence[str],
    titles: Sequence[str],
) -> Selection:
    """Select what any of the files, folders, cells or titles names. Raises SelectionError.

    A cell brings its own properties, and those that it may break. The program must
    come from `as_verified`.
    """
    if not (files or cells or titles):
        return EVERYTHING
    declared = [*_in_cells(program), *_in_manifest(program, manifest)]
    sources = {*_sources_in(program, path) for path in files}
    names = {cell.name for cell in _live_cells(program) if cell.span.source in sources}
    names.update(cell.name for name in cells for cell in _cells_named(program, name))
    named = [*_with_title(declared, title) for title in titles]
    chosen = [*named, *(prop for prop in declared if not names.isdisjoint(prop.cells))]
    users = users_of(program, sources)
    affected = names.union(cell.name for cell in _live_cells(program) if cell.span.source in users)
    chosen += _exposed(program, declared, affected)
    names.update(prop.cells[0] for prop in chosen if prop.kind == "state machine")
    selection = _selection(program, declared, chosen, names)
    return selection._replace(requested=frozenset(prop.name for prop in named))


def _selection(
    program: Program, declared: list[_Declared], chosen: list[_Declared], cells: set[str]
) -> Selection:
    chosen_ids = set(map(id, chosen))
    others = [prop for prop in declared if id(prop) not in chosen_ids]
    return Selection(
        skipped_rules=_rule_names(others) - _rule_names(chosen),
        skipped_policies=frozenset(id(prop.node) for prop in others if prop.kind == "policy"),
        skipped_cells=frozenset(cell.name for cell in _live_cells(program)) - cells,
        left_out=tuple(Counter(prop.kind for prop in others).most_common()),
    )


def _exposed(program: Program, declared: list[_Declared], cells: set[str]) -> Iterator[_Declared]:
    """Yield the properties of what some cells use, and the required ones that they influence.

    Through an audit log, a cell can influence most rules, so the others are not followed as far.
    """
    nodes = [(prop, prop.node) for prop in declared if prop.node is not None]
    influence = Influence(program, cells)
    has_spread = influence.spread()
    yield from (prop for prop, node in nodes if influence.reaches(node))
    machines = influence.cells_of_machines()
    yield from (prop for prop in declared if prop.node is None and machines & set(prop.cells))
    while has_spread:
        has_spread = influence.spread()
    yield from (prop for prop, node in nodes if prop.is_required and influence.reaches(node))


def _rule_names(declared: list[_Declared]) -> frozenset[str]:
    return frozenset(prop.name for prop in declared if prop.kind in ("rule", "foreign key"))


def _live_cells(program: Program) -> list[n.Cell]:
    return [cell for cell in program.all_cells if cell.kind == "cell"]


def _in_cells(program: Program) -> Iterator[_Declared]:
    for cell in _live_cells(program):
        owner = (cell.name,)
        for rule in stated_rules(cell):
            kind: Kind = "foreign key" if REFERENCES in rule.annotations else "rule"
            yield _Declared(kind, rule.name, (rule.name,), owner, rule)
        for policy in sections(cell, n.Policy):
            titles = policy.name, f'policy "{policy.name}"'
            yield _Declared("policy", policy.name, titles, owner, policy)
        for machine in sections(cell, n.Machine):
            yield _Declared("state machine", machine.name, (), owner)


def _in_manifest(program: Program, manifest: Manifest) -> Iterator[_Declared]:
    """Yield the properties of entities in soma.toml. Each belongs to the cells with its states."""
    states = {rule.name: {rule.state, *rule.others} for rule in state_rules(program, manifest)}
    states |= {possible_title(x): {x} for x in named_states(manifest.verify.get("possible"))}
    machines = [(cell, x) for cell in _live_cells(program) for x in sections(cell, n.Machine)]
    for name, own in states.items():
        cells = (cell.name for cell, x in machines if not own.isdisjoint(state_names(x)))
        yield _Declared("rule", name, (name,), tuple(cells))


def _sources_in(program: Program, path: str) -> list[Source]:
    """Return a file of the program, or those below a folder."""
    wanted = Path(path).resolve()
    sources = [x for x in program.sources if Path(x.path).resolve().is_relative_to(wanted)]
    if not sources:
        reason = f"{program.source.path} does not import it" if wanted.exists() else "no such file"
        hint = _suggestion(path, [source.path for source in program.sources])
        raise SelectionError(f"cannot select '{path}': {reason}{hint}")
    return sources


def _cells_named(program: Program, name: str) -> list[n.Cell]:
    """Return a cell and those in its interior."""
    cells = [cell for cell in _live_cells(program) if cell.name == name]
    if not cells:
        hint = _suggestion(name, [cell.name for cell in _live_cells(program)])
        raise SelectionError(f"there is no cell '{name}'{hint}")
    for cell in cells:  # The list grows during iteration.
        cells += (*interior.cells for interior in sections(cell, n.Interior))
    return cells


def _with_title(declared: list[_Declared], title: str) -> list[_Declared]:
    """Return the properties that have a title, or else those whose name contains it."""
    titled = [prop for prop in declared if prop.titles]
    matches = [prop for prop in titled if title in prop.titles]
    matches = matches or [prop for prop in titled if title and title in prop.name]
    if not matches:
        hint = _suggestion(title, [prop.name for prop in titled])
        hint = hint or "; the properties of a state machine are selected with --cell"
        raise SelectionError(f"no rule, policy or foreign key has '{title}' in its name{hint}")
    return matches


def _suggestion(name: str, known: Sequence[str]) -> str:
    near = nearest(name, known)
    return f"; did you mean '{near}'?" if near else ""
