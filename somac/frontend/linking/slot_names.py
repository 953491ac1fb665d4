"""Resolves `Cell.slot`, wherever a program names a slot (design/compiler.md).

    Shop.items.get(id)  →  Method(Name("items"), "get", …)       if `items` means the same there
                        →  Method(Name("Shop.items"), "get", …)  otherwise

`Program.slots_for` looks up both names, so later phases need not tell them apart.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace

from .. import nodes as n
from ..ast_walk import bound_names, rewrite, walk
from ..declarations.foreign_keys import ARROW, REFERENCES
from ..declarations.identity_handlers import FIRST_LOGIN
from ..expansion.value_names import IMPLICIT_VARIABLES
from ..program import Program, bare_name, handlers_of, slots_of

_QUALIFIED = re.compile(r"(?:\w+\.)?[A-Z]\w*\s*\.([a-z_]\w*)")
"""`Shop.items` or `shop.Shop.items`. The name of a variant or a type is capitalized."""


def with_slot_names(program: Program) -> Program:
    """Return the program with the qualified names of slots resolved."""

    def in_section(cell: n.Cell, section: n.Section) -> n.Section:
        if isinstance(section, n.Interior):
            return replace(section, cells=tuple(map(in_cell, section.cells)))
        return resolve_slot_names(program, cell, section)

    def in_cell(cell: n.Cell) -> n.Cell:
        return replace(cell, sections=tuple(in_section(cell, part) for part in cell.sections))

    return program.with_cells(tuple(map(in_cell, program.cells)))


def resolve_slot_names[N: n.Node](program: Program, cell: n.Cell, section: N) -> N:
    """Return a section of `cell` with the qualified names of slots resolved."""
    nodes = list(walk(section))
    return rewrite(section, _SlotNames(program, cell, nodes).resolved, nodes)


def spelling_of(program: Program, cell: n.Cell, slot: n.Slot) -> str:
    """Return how the code of `cell` names a slot, for a fix."""
    for owner, namesake in program.slots.get(slot.name, ()):
        if namesake is slot:
            return _shortest(program, cell, f"{owner.name}.{slot.name}")
    return slot.name


def _shortest(program: Program, cell: n.Cell, qualified: str) -> str:
    """Return the bare name if it means the same slot in `cell` and no other, or `qualified`."""
    owner, _, name = qualified.partition(".")
    owners = [cell] if name in slots_of(cell) else [c for c, _ in program.slots_for(cell, name)]
    return name if [other.name for other in owners] == [owner] else qualified


def without_qualifiers(text: str, *code: n.Node) -> str:
    """Return the text of some code with the bare names of its slots.

    The titles of rules and the digests of timeouts are stored, and must stay when a new module
    forces a name to be qualified. Code that uses two slots of one name keeps what tells them apart.
    """
    nodes = [node for root in code for node in walk(root) if isinstance(node, n.Name)]
    names = {node.name for node in nodes}
    for node in filter(is_qualified_slot, nodes):
        if not has_namesake(node.name, names):
            text = _respelled(text, node, bare_name(node.name))
    return text


def with_shortest_names(text: str, *code: n.Node) -> str:
    """Return the text of some code with `Cell.slot` only where the bare name would not do.

    Unfinished work must not take `Blog.tags` for `Shop.tags`, so its digests use this text.
    """
    nodes = (node for root in code for node in walk(root) if isinstance(node, n.Name))
    for node in filter(is_qualified_slot, nodes):
        text = _respelled(text, node, node.name)
    return text


def _respelled(text: str, slot: n.Name, name: str) -> str:
    spellings = "|".join(map(re.escape, (slot.span.text, slot.name)))
    return re.sub(rf"\b(?:{spellings})\b", name, text)


def is_qualified_slot(node: n.Name) -> bool:
    """Return whether a name of a loaded program was written as `Cell.slot`."""
    written = _QUALIFIED.fullmatch(node.span.text)
    return written is not None and written[1] == bare_name(node.name)


def has_namesake(name: str, names: Collection[str]) -> bool:
    """Return whether one of `names` differs from `name` only in its cell."""
    return any(other != name and bare_name(other) == bare_name(name) for other in names)


class _SlotNames:
    """Resolves the names in one section, which consists of `nodes`."""

    def __init__(self, program: Program, cell: n.Cell, nodes: Sequence[n.Node]) -> None:
        self._program = program
        self._cell = cell
        self._nodes = nodes

    def resolved(self, node: n.Node) -> n.Node:
        match node:
            case n.Field(n.Name(owner), name) if self._is_slot(node, owner):
                return n.Name(self._shortest(f"{owner}.{name}"), span=node.span)
            case n.RowRange(slot=slot) if "." in slot.name:
                return replace(node, slot=replace(slot, name=self._shortest(slot.name)))
            case n.Audience(slot=name) if "." in name:
                return replace(node, slot=self._shortest(name))
            case n.Property(name, (n.Str() as first, *_)) if "." in first.value:
                if name == REFERENCES:
                    return self._reference(node, first)
                if name == "rows":
                    return _with_first_argument(node, self._own(first.value))
            case n.Policy(slot=name) | n.Tenant(slot=name):
                return replace(node, slot=self._own(name))
            case n.ScaleEntry("shard", str(name), others):
                return replace(node, value=self._own(name), others=tuple(map(self._own, others)))
            case n.Annotation(word, names) if word == FIRST_LOGIN:
                return replace(node, names=tuple(map(self._own, names)))
            case n.Migration():
                return with_own_slots(node, self._cell.name)
        return node

    def _own(self, name: str) -> str:
        """Return a name where only the cell's own slots are allowed. `check` reports any other."""
        return name.removeprefix(f"{self._cell.name}.")

    def _is_cell(self, name: str) -> bool:
        if name != self._cell.name and name not in self._program.cells_by_name:
            return False
        is_slot = name in slots_of(self._cell) or self._program.slots_for(self._cell, name)
        return not (is_slot or self._is_variable(name))

    def _is_variable(self, name: str) -> bool:
        return name in IMPLICIT_VARIABLES or any(name in bound_names(x) for x in self._nodes)

    def _is_slot(self, node: n.Field, owner: str) -> bool:
        if not self._is_cell(owner) or node.name in self._program.sums.get(owner, ()):
            return False
        slots = self._program.slots_for(self._cell, f"{owner}.{node.name}")
        if slots and node.name in handlers_of(slots[0][0]):  # `map(Shop.items)` passes the handler
            members = (x for x in self._nodes if isinstance(x, n.Field | n.Method))
            return any(member.target is node for member in members)
        return bool(slots)

    def _shortest(self, qualified: str) -> str:
        name = _shortest(self._program, self._cell, qualified)
        return qualified if self._is_variable(name) else name

    def _reference(self, node: n.Property, argument: n.Str) -> n.Property:
        """Take the cell out of `a -> Shop.items.sku`, since the text is in the stored schema."""
        path, _, target = argument.value.partition(ARROW)
        owner, _, rest = target.partition(".")
        if not (rest and self._is_cell(owner)):
            return node
        node = _with_first_argument(node, f"{path}{ARROW}{rest}")
        return replace(node, target=self._shortest(f"{owner}.{rest.partition('.')[0]}"))


def with_own_slots(migration: n.Migration, cell: str) -> n.Migration:
    """Return a migration whose steps name the slots of its own `cell` without that cell."""

    def own(name: str) -> str:
        return name.removeprefix(f"{cell}.")

    def step(node: n.Node) -> n.Node:
        match node:
            case n.Conversion(source, target):
                return replace(node, source=own(source), target=own(target))
            case n.Backfill(source=source):
                return replace(node, source=own(source))
            case n.Drop(name):
                return replace(node, name=own(name))
            case n.SlotUse(owner) if owner == cell:
                return replace(node, cell="")
        return node

    return rewrite(migration, step)


def _with_first_argument(node: n.Property, text: str) -> n.Property:
    first, *others = node.args
    return replace(node, args=(n.Str(text, (text,), span=first.span), *others))
