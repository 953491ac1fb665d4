"""The types that a program writes to its untyped slots and fields, for `lost_types.py`.

    memory { cache: Map<String, Any> }
    cache.set("lines", lines)    // the slot's readers are checked with `Map<String, List<Line>>`

Each type is tried alone, because a union of unrelated types decides nothing. A slot or field is
identified by the id of its `TypeRef`.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.expansion.type_forms import type_variables
from ...frontend.program import sections
from ...resolve.code.bodies import Body
from .. import model as t
from ..context import BodyContext
from ..findings import NodeFacts
from ..model import Absence, Type
from ..program_types import ProgramTypes

WRITTEN_TYPES_MAX = 16  # that are tried for one slot or field


class Written(NamedTuple):
    """The type that a declaration would need for some writes, and their keys in a slot."""

    type: Type
    keys: set[str]

    def may_be_at(self, key: n.Expr) -> bool:
        """Return whether a lookup may find one of these values."""
        start = _known_start(key)
        return any(start.startswith(other) or other.startswith(start) for other in self.keys)


def _known_start(key: n.Expr | None) -> str:
    """Return the constant start of a key, followed by NUL if that is the whole key."""
    if not isinstance(key, n.Str):
        return ""
    start, brace, _ = key.value.partition("{")
    return start if brace else f"{start}\0"


def slot_lookup(context: BodyContext, node: n.Node) -> tuple[n.Slot, n.Expr] | None:
    """Return the slot and the key of `slot.get(key)`, or None for any other node."""
    if isinstance(node, n.Method) and node.name == "get" and node.args:
        slot = context.resolution.slot(context.body, node.target)
        return slot and (slot[1], node.args[0])
    return None


class WrittenTypes:
    """Collects the writes, and hands out each type once."""

    def __init__(self, types: ProgramTypes) -> None:
        self._types, self._declarations = types, types.declarations
        self._written: dict[int, dict[object, Written]] = {}
        self._untried: dict[int, list[Written]] = {}
        self._used: dict[int, set[int]] = {}
        program = types.declarations.program
        memories = (memory for cell in program.all_cells for memory in sections(cell, n.Memory))
        self._slots = {
            id(x) for memory in memories for x in memory.slots if self._is_untyped(x.type)
        }
        fields = [(name, x.type) for name, record in program.records.items() for x in record.fields]
        for info in program.variants.values():
            refs = (*info.decl.types, *dict(info.decl.fields).values())
            fields += [(info.type_name, ref) for ref in refs]
        self._owners = {id(ref): owner for owner, ref in fields if self._is_untyped(ref)}
        self.has_targets = bool(self._slots or self._owners)

    def _is_untyped(self, ref: n.TypeRef) -> bool:
        return t.has_untyped_part(self._declarations.type(ref)) and not type_variables(ref)

    def take_untried(self) -> dict[int, Written]:
        """Return the next type of each slot and field that has one."""
        return {ref: pending.pop(0) for ref, pending in self._untried.items() if pending}

    def used_by(self, body: Body) -> set[int]:
        """Return the slots that a body names, and the untyped fields of its values."""
        if id(body.root) not in self._used:
            resolution = self._types.signatures.graph.resolution
            nodes = resolution.nodes(body)
            slots = (resolution.slot(body, x) for x in nodes if isinstance(x, n.Name))
            kinds = list(map(self._types.of, nodes)) if self._owners else []
            for kind in kinds:
                kinds += t.inner_types(kind)
            names = {kind.name for kind in kinds}
            fields = {ref for ref, owner in self._owners.items() if owner in names}
            self._used[id(body.root)] = fields | {id(slot[1].type) for slot in slots if slot}
        return self._used[id(body.root)]

    def collect(self, context: BodyContext, all_facts: Collection[NodeFacts]) -> None:
        """Add the writes of a body. Those of a test stand for untyped data."""
        if context.body.is_test:
            return
        for node in context.resolution.nodes(context.body):
            if (write := _slot_write(context, node)) and id(write[0]) in self._slots:
                slot, key, value = write
                declared = self._declarations.type(slot.type)
                for item in (facts.types.get(id(value), t.NEVER) for facts in all_facts):
                    if item.kind != "Never":
                        for option in _alternatives(item):
                            self._add(slot.type, declared._replace(item=option), key)
            if not self._owners:
                continue
            for facts in [x for x in all_facts if id(node) in x.types]:
                for ref, kind in _field_writes(context, facts, node):
                    if id(ref) in self._owners:
                        for option in _alternatives(kind):
                            self._add(ref, option)

    def _add(self, ref: n.TypeRef, kind: Type, key: n.Expr | None = None) -> None:
        declared = self._declarations.type(ref)
        if t.fingerprint(kind) in map(t.fingerprint, (declared.present, t.ANY, t.NEVER)):
            return
        known = self._written.setdefault(id(ref), {})
        if len(known) >= WRITTEN_TYPES_MAX and _identity(kind) not in known:
            kind = declared._replace(item=t.CUT_OFF) if declared.item else t.CUT_OFF
        absence = Absence.UNCHECKED if declared.dynamic else declared.absence
        new = Written(t.detached(kind).optional(absence), set())
        written = known.setdefault(_identity(kind), new)
        if (start := _known_start(key)) not in written.keys:
            written.keys.add(start)
            pending = self._untried.setdefault(id(ref), [])
            if not any(other is written for other in pending):
                pending.append(written)


def _identity(kind: Type) -> Hashable:
    """Return the fingerprint of a written type, whatever the order of a row's fields.

    Handlers that each add a field to a row would otherwise write every permutation of them.
    """
    row = kind.item or kind
    if row.kind != "Shape" or not row.fields:
        return t.fingerprint(kind)
    row = row._replace(fields={name: row.fields[name] for name in sorted(row.fields)})
    return t.fingerprint(kind._replace(item=row) if kind.item else row)


def _alternatives(kind: Type) -> list[Type]:
    """Split the unions in a collection, whose combinations would soon exceed the limit.

    A record among literals stays with them too, since it decides which of them are equal.
    """
    kind = kind.present
    if kind.members:
        has_one_record = [member.kind for member in kind.members].count("Record") == 1
        members = [option for member in kind.members for option in _alternatives(member)]
        return [*members, kind] if has_one_record else members
    if kind.item and not kind.parts:
        return [kind._replace(item=option) for option in _alternatives(kind.item)]
    return [kind]


def _slot_write(context: BodyContext, node: n.Node) -> tuple[n.Slot, n.Expr | None, n.Expr] | None:
    """Return the slot, the key and the value that a node writes.

    The default of a lookup counts too, as the first value of `push(carts.get(id) ?? [], line)`.
    """
    if isinstance(node, n.Binary) and node.op == "??":
        lookup = slot_lookup(context, node.left)
        return lookup and (*lookup, node.right)
    if isinstance(node, n.Method) and node.args and node.name in ("set", "append"):
        slot = context.resolution.slot(context.body, node.target)
        return slot and (slot[1], node.args[0] if node.args[1:] else None, node.args[-1])
    return None


def _field_writes(
    context: BodyContext, facts: NodeFacts, node: n.Node
) -> Iterator[tuple[n.TypeRef, Type]]:
    """Yield the fields of the records and variants that a node creates, with their values."""
    declarations, program = context.declarations, context.resolution.program
    values: list[tuple[n.TypeRef | None, n.Expr]] = []
    if isinstance(node, n.Call) and node.name in program.variants:
        values += zip(program.variants[node.name].decl.types, node.args, strict=False)
    elif isinstance(node, n.Record):
        values += ((_field_refs(context, node.name).get(name), x) for name, x in node.fields)
    given = [(ref, facts.types.get(id(value), t.ANY)) for ref, value in values if ref]
    yield from given
    uses = [(kind, declarations.type(ref)) for ref, kind in given]
    if id(node) in facts.expected:
        uses.append((facts.types.get(id(node), t.ANY), facts.expected[id(node)]))
    for value, wanted in (pair for use in uses for pair in declarations.paired_parts(*use)):
        if wanted.kind == "Record" and (value.kind, value.name) != ("Record", wanted.name):
            refs, fields = _field_refs(context, wanted.name), declarations.fields(value) or {}
            yield from ((refs[name], kind) for name, kind in fields.items() if name in refs)


def _field_refs(context: BodyContext, name: str) -> dict[str, n.TypeRef]:
    program = context.resolution.program
    if name in program.variants:
        return dict(program.variants[name].decl.fields)
    return {x.name: x.type for x in program.records[name].fields} if name in program.records else {}
