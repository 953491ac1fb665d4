"""Digests of what migrations and rules compute (design/schemas.md).

They are stored with the data, so a later compiler must give the same ones.
"""

from hashlib import sha256

from somart.core.model.migration_spec import unmarked

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.expansion.constant_defaults import digested_default
from ...frontend.linking.slot_names import has_namesake
from ...frontend.program import Program, handlers_of, per_program, sections, slots_of
from ...frontend.syntax.digest_printer import DigestPrinter
from ..code.bodies import Body, handler_body
from ..code.call_syntax import literal_string
from ..code.callgraph import call_graph
from ..code.name_resolution import HandlerCall, LocalCall, resolve
from .backfills import backfill_bodies
from .stored_names import stored_name, stored_names

_SPELLING = frozenset(
    {"span", "text", "digits", "error", "is_tuple", "is_operand", "sugar", "type_name"}
)
"""The members of nodes that say only how something was written."""


def migration_digests(program: Program, cell: n.Cell, migration: n.Migration) -> list[str]:
    """Return a migration's digest, and then those that it is the `same` as. None if it is empty."""
    steps = [one for step in migration.steps if (one := _step(program, cell, step))]
    for backfill, root in zip(migration.backfills, backfill_bodies(cell, migration), strict=True):
        bodies = call_graph(program).reachable([root])
        forms = [NormalForm(program, body, bodies).whole() for body in bodies]
        steps.append(("backfill", backfill.source, forms))
    found = [sha256(ascii(steps).encode()).hexdigest()[:12]] if steps else []
    for digest in found:  # grows during iteration
        found += [old for new, old in migration.same if new == digest and old not in found]
    return found


def condition_digest(program: Program, body: Body) -> str:
    """Return the digest of a rule or an invariant, with the handlers that it calls."""
    bodies = call_graph(program).reachable([body])
    forms = [_ConditionForm(program, one, bodies).whole() for one in bodies]
    return sha256(ascii(forms).encode()).hexdigest()[:12]


def _step(
    program: Program,
    cell: n.Cell,
    step: n.Conversion | n.StateConversion | n.RunConversion | n.Drop,
) -> object:
    if isinstance(step, n.Drop):
        return "drop", step.stored
    if isinstance(step, n.StateConversion):
        machines = [one for one in sections(cell, n.Machine) if one.name == step.machine]
        stored = {one.name: stored_name(one) for machine in machines for one in machine.renamed}
        moves = sorted([unmarked(stored.get(x, x)) for x in move] for move in step.moves)
        return "state", [*map(stored_name, machines)] or [step.machine], moves
    if isinstance(step, n.RunConversion):
        text = DigestPrinter().expr
        return "runs", [
            (move.source, move.target, move.skipped, [(x, text(v)) for x, v in move.values])
            for move in step.moves
        ]
    if step.kind == "revert":  # it has no effect on the converted rows
        return None
    named = handlers_of(cell) if step.kind == "jobs" else slots_of(cell)
    ends = [stored_name(named[one]) if one in named else one for one in (step.source, step.target)]
    bodies = call_graph(program).reachable([handler_body(cell, handlers_of(cell)[step.handler])])
    return step.kind, ends, [NormalForm(program, body, bodies).whole() for body in bodies]


class NormalForm:
    """A body without its layout and without the names of variables, handlers and declared types.

    Loading has replaced constants by their values. A call refers to its position in `bodies`.
    """

    def __init__(self, program: Program, body: Body, bodies: list[Body]) -> None:
        self._program = program
        self._body = body
        self._callees = {id(one.root): at for at, one in enumerate(bodies)}
        names = [*body.params, *(*bound_names(node) for node in walk(body.root))]
        self._variables = {name: at for at, name in enumerate(dict.fromkeys(names))}
        self._params = body.handler.params if body.handler else ()
        self._read = self._fields(*(one.type for one in self._params))
        self._written = self._fields(body.handler.returns if body.handler else None)

    def _fields(self, *types: n.TypeRef | None) -> dict[str, n.Param]:
        records = (self._program.records.get(one.name) for one in types if one)
        return {field.name: field for one in records if one for field in one.fields}

    def whole(self) -> object:
        params = ((param.type, digested_default(param, self._program)) for param in self._params)
        return self._of((*params, self._body.root))

    def _of(self, node: object) -> object:
        match node:
            case tuple():
                return [self._of(one) for one in node]
            case n.Call():
                return self._call(node)
            case n.Record() if node.name in self._program.records:
                return self._record(node)
            case n.Field() if field := self._read.get(node.name):
                return ".", self._of((node.target, field.default)), stored_name(field)
            case n.Str():
                return "Str", self._of(node.type or node.parts or node.value)
            case n.Hole():
                return self._of(node.expr or node.text)
            case n.TypeRef():
                is_declared = node.name in self._program.records or node.name in self._program.sums
                return "" if is_declared else node.name, self._of(node.args)
            case n.Fail():  # Stored digests name it as they name any `require`.
                return "Require", self._members(node)
            case n.Node():
                is_operand = isinstance(node, n.If) and node.is_operand
                return "IfExpr" if is_operand else type(node).__name__, self._members(node)
        return node

    def _members(self, node: n.Node) -> list[object]:
        """Unset members are left out, so that a node class can get new ones."""
        found: list[object] = []
        names = bound_names(node)
        if isinstance(node, n.Name | n.Record | n.VariantPattern):
            names = (node.name,)
        for member in type(node).kinds:
            if member not in _SPELLING and (value := getattr(node, member)):
                found.append((member, self._name(value) if value in names else self._of(value)))
        return found

    def _name(self, name: str) -> object:
        variant = self._program.variants.get(name)
        return self._variables.get(name, name) if variant is None else stored_name(variant.decl)

    def _call(self, node: n.Call) -> object:
        target, name, args = resolve(self._program).call(self._body, node), node.name, node.args
        if isinstance(target, HandlerCall):
            return "handler", self._callees.get(id(target.body.root)), self._of(args)
        if isinstance(target, LocalCall) or name in self._program.variants:
            return "value", self._name(name), self._of(args)
        found = [self._of(one) for one in args]
        if isinstance(node, n.RecordBuilder):
            for at in range(1 if node.base else 0, len(args), 2):
                if (key := literal_string(args[at])) is not None:
                    found[at] = self._key(key)
        return node.digest_name, found

    def _key(self, name: str) -> str:
        return stored_name(self._written[name]) if name in self._written else name

    def _record(self, node: n.Record) -> object:
        """Leave out the defaults that loading has added, since the type may get more of them."""
        fields = self._program.records[node.name].fields
        added = {(one.name, one.default.span) for one in fields if one.default is not None}
        given = [(name, value) for name, value in node.fields if (name, value.span) not in added]
        return "map", [one for name, value in given for one in (self._key(name), self._of(value))]


@per_program
def _stored_field_names(program: Program) -> dict[str, set[str]]:
    """Return the stored names that each name of a field has in the program's records."""
    names: dict[str, set[str]] = {}
    for record in program.own_records.values():
        for field in record.fields:
            names.setdefault(field.name, set()).add(stored_name(field))
    return names


class _ConditionForm(NormalForm):
    """A body that reads slots. Renaming them, or the fields of their rows, does not change it."""

    def _names(self) -> set[str]:
        return {node.name for node in walk(self._body.root) if isinstance(node, n.Name)}

    def _of(self, node: object) -> object:
        if isinstance(node, n.Name) and (slot := resolve(self._program).slot(self._body, node)):
            if "." in node.name and has_namesake(node.name, self._names()):
                return "slot", stored_names(self._program).of(*slot)
            return "slot", stored_name(slot[1])
        if isinstance(node, n.Field):
            names = _stored_field_names(self._program).get(node.name, set())
            return ".", self._of(node.target), min(names) if len(names) == 1 else node.name
        return super()._of(node)
