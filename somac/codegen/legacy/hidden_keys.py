"""In which slots of an older program a key that begins with `__` cannot hide a row."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...frontend.program import Program, bare_name
from ...manifest import Manifest
from ...resolve.annotations.slot_annotations import written_annotations
from ...resolve.annotations.unique_fields import unique_fields
from ...resolve.data_flow.rule_reads import RULE_HANDLER, enforced_rules, rule_reads

_DATA_PROPERTIES = {"together", "at_most_one", "once"}


def fully_listed_slots(program: Program, manifest: Manifest) -> frozenset[str]:
    """Return the names of the slots whose rows `unique` or a rule must all see."""
    if "rules" in manifest.verify:
        from ...verify.data_rules import with_rules  # most runs never load the verifier

        program = with_rules(program, manifest)[0]
    nodes = _nodes(program)
    slots = [node for node in nodes if isinstance(node, n.Slot)]
    found = {slot.name for slot in slots if unique_fields(program, slot)}
    if manifest.verify.keys() & _DATA_PROPERTIES or any(map(_is_rule, nodes)):
        found.update(_scanned(nodes, slots), _scanned_at_commit(program))
    return _unless_hiding(found, nodes)


def unreserved_slots(program: Program, fully_listed: frozenset[str]) -> frozenset[str]:
    """Return the names of the other slots that list such a key, instead of hiding it."""
    nodes = _nodes(program)
    slots = (node for node in nodes if isinstance(node, n.Slot))
    found = {
        slot.name
        for slot in slots
        if program.has.visible_keys or written_annotations(slot).has_capacity
    }
    return _unless_hiding(found - fully_listed, nodes)


def _nodes(program: Program) -> list[n.Node]:
    return [node for cell in program.cells if cell.kind != "test" for node in walk(cell)]


def _unless_hiding(found: set[str], nodes: Sequence[n.Node]) -> frozenset[str]:
    literals = {id(node) for node in nodes if _is_reserved(node)}
    for name, key in _keyed_operations(nodes):
        if id(key) in literals:  # The program hides rows of this slot on purpose.
            found.discard(name)
            literals.remove(id(key))
    return frozenset() if literals else frozenset(found)  # Those left may reach any slot.


def _is_rule(node: n.Node) -> bool:
    is_converted = isinstance(node, n.Handler) and node.name.startswith(RULE_HANDLER)
    return is_converted or isinstance(node, n.DataRule)


def _is_reserved(node: n.Node) -> bool:
    return isinstance(node, n.Str) and node.value.startswith("__")


def _keyed_operations(nodes: Sequence[n.Node]) -> Iterator[tuple[str, n.Node]]:
    """Yield the slot name and the first argument of each operation on a single row."""
    for node in nodes:
        if isinstance(node, n.Method) and isinstance(node.target, n.Name) and node.args:
            operation = OPERATIONS.get(node.name)
            if operation is not None and operation.arguments:
                yield bare_name(node.target.name), node.args[0]


def _scanned(nodes: Sequence[n.Node], slots: Sequence[n.Slot]) -> Iterator[str]:
    uses = Counter(bare_name(node.name) for node in nodes if isinstance(node, n.Name))
    uses.subtract(name for name, _ in _keyed_operations(nodes))
    for slot in slots:
        if uses[slot.name] or uses["_slot_len"] or written_annotations(slot).has_capacity:
            yield slot.name


def _scanned_at_commit(program: Program) -> Iterator[str]:
    """Yield the slots whose keys the check of an enforced rule may have to list."""
    for cell in program.all_cells:
        for rule in enforced_rules(cell):
            reads = rule_reads(program, cell, rule).reads
            if any(read.rows != "key" for read in reads):
                yield from (read.member.name for read in reads if isinstance(read.member, n.Slot))
