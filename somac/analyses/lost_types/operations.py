"""Rejects the operations that would silently behave differently because a value's type is lost.

    on _page<T>(rows: List<T>) { rows |> sort_by("sku") }     // "9", "10", though `sku` is a String

Values carry no types at run time, and a generic handler, a stored lambda or one with a declaration
such as `Any` is compiled once for all of them. So each operation that depends on a type asks which
types its untyped operands hide.
"""

from collections.abc import Iterator
from functools import cached_property
from itertools import product

from ...flow.terms import Step
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import ROW_STREAMS, has_trait
from ...frontend.program import Program, per_program, tracked
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...typecheck import model as t
from ...typecheck.context import BodyContext, quoted
from ...typecheck.conversions import is_widened
from ...typecheck.findings import RESETTING_PATCH, UNTYPED_WIRE, Trap
from ...typecheck.model import Type
from ...typecheck.program_types import ProgramTypes, infer_sequentially
from ...typecheck.rules.field_names import declared_rows
from ...typecheck.rules.generics import given_types, unconverted_record
from ...typecheck.rules.members import positional_index
from ...typecheck.rules.operators import ORDERINGS, compared_enums, time_function
from ...typecheck.rules.orders import (
    DIRECTIONS,
    KEYED,
    has_typed_items,
    is_ordered,
    sort_keys,
    typed_fields,
)
from ...typecheck.rules.record_equality import ignored_fields
from .hidden_types import HiddenTypes
from .lost_conversions import NumberUses
from .stored_reads import stored_reads

Path = tuple[str | Step, ...]
LOST_TYPE = "A467"
_CAUSE = "because its type was lost on the way here"
_FIX = (
    "declare the type in place of `Any`, `Map`, `List` or `T`, or as in `let rows: List<Row> = …`"
)


def lost_types(program: Program) -> list[Trap]:
    """Return a finding for each operation whose result depends on a type that was lost."""
    types = infer_sequentially(program)  # a type that is lost stays lost across a step
    if types.mismatches:
        return []
    hidden, traps = _hidden_types(program), dict[int, Trap]()
    for body in types.signatures.graph.bodies:
        if not body.is_test:
            for trap in _traps_in(hidden, body):
                traps.setdefault(id(trap.node), trap)
    return list(traps.values())


@per_program
def _hidden_types(program: Program) -> HiddenTypes:
    return HiddenTypes(infer_sequentially(program))


@per_program
def _reported_codes(types: ProgramTypes) -> set[str]:
    return {trap.code for trap in types.traps}


@tracked
def _traps_in(hidden: HiddenTypes, body: Body) -> list[Trap]:
    operations = _Operations(hidden.types, hidden, body, _reported_codes(hidden.types))
    if traps := [*stored_reads(operations.context, hidden), *operations.traps()]:
        hidden.analyses.drop_at_each_edit()
    return traps


def _lost(node: n.Node, effect: str, is_unchecked_name: bool = False) -> Trap:
    return Trap(LOST_TYPE, node, t.ANY, f"{effect}, {_CAUSE}", _FIX, (), is_unchecked_name)


def _is_inexact(kind: Type) -> bool:
    """Return whether the compiled code may not know all that a value's origins do."""
    return bool(kind.members) or t.has_untyped_part(kind)


def _untyped_paths(kind: Type, path: Path = ()) -> Iterator[Path]:
    """Yield where a type has `Any`, or a Map that may stand for a record."""
    if kind.kind == "Any" or (kind.kind == "Map" and kind.element.dynamic and not kind.is_response):
        yield path
    elif kind.fields:
        for name, field in kind.fields.items():
            yield from _untyped_paths(field, (*path, name))
    elif not kind.is_response:
        for inner in t.inner_types(kind):
            yield from _untyped_paths(inner, path if kind.members else (*path, Step.ANY))


class _Operations:
    """The operations of one body. A loss whose code is `reported` has its error where it occurs."""

    def __init__(
        self, types: ProgramTypes, hidden: HiddenTypes, body: Body, reported: set[str]
    ) -> None:
        self.context = BodyContext(types.signatures, body, types.facts)
        self._body, self._hidden, self._reported = body, hidden, reported
        self._facts, self._declarations, self._type = types.facts, types.declarations, types.of
        self._nodes = self.context.resolution.nodes(body)

    def _hidden_in(self, node: n.Node, *path: str | Step) -> list[Type]:
        return self._hidden.of(self._body, node, *path)

    def traps(self) -> Iterator[Trap]:
        """Yield the findings, of which a node may have several."""
        for node in [node for node in self._nodes if id(node) in self._facts.too_deep][:1]:
            fix = "move a part into a handler whose parameters have declared types"
            yield Trap(LOST_TYPE, node, t.ANY, "this code is nested too deeply to be typed", fix)
        for node in self._nodes:
            if id(node) in self._facts.types:  # or else it is unreachable
                yield from self._of(node)
        if self._body.handler and self._body.handler.routes:
            yield from self._route_results()

    def _of(self, node: n.Node) -> Iterator[Trap]:
        if isinstance(node, (n.Binary, n.Assign)):
            yield from self._operator(node)
        elif isinstance(node, n.Call):
            yield from self._call(node)
        elif isinstance(node, (n.Field, n.Method)):
            yield from self._member(node)
        elif isinstance(node, n.For):
            yield from self._int_keys(node.iterable)
        if self._type(node).kind == "Any":
            yield from self._number(node)
        if id(node) in self._facts.sent:
            yield from self._wire_names(node)
        if rows := self._facts.named_rows.get(id(node)):
            yield from self._computed_name(node, rows)

    # --- Operators and members --------------------------------------------------------------------

    def _operator(self, node: n.Binary | n.Assign) -> Iterator[Trap]:
        is_binary = isinstance(node, n.Binary)
        left, right = (node.left, node.right) if isinstance(node, n.Binary) else (node, node.value)
        op = node.op if is_binary else node.op[:-1]
        before = self._type(left) if is_binary else self._facts.operands.get(id(node), t.NEVER)
        compiled = before, self._type(right)
        if not any(map(_is_inexact, compiled)):
            return
        if op in ("==", "!="):
            yield from self._comparison(left, right)
        elif op in ("+", "-", *ORDERINGS):
            lefts = self._left_operands(left) if _is_inexact(before) else []
            for sides in product(lefts or [before], self._hidden_in(right) or compiled[1:]):
                if time_function(op, *sides) not in (None, time_function(op, *compiled)):
                    yield _lost(node, f"`{node.op}` takes a time for a String")
                if compared_enums(op, *sides) and not compared_enums(op, *compiled):
                    yield _lost(node, f"`{node.op}` cannot order these variants")

    def _left_operands(self, left: n.Node) -> list[Type]:
        if isinstance(left, n.Assign) and (var := self.context.scopes.var(left)):
            values = self._hidden.graph.variable(self._body, var)
            return [found.type for found in self._hidden.in_term(values)]
        return self._hidden_in(left)

    def _comparison(self, left: n.Node, right: n.Node, *path: str | Step) -> Iterator[Trap]:
        """Report a record that is compared with a Map, which may lack its optional fields."""
        if (
            self._type(right).kind in (*t.SCALARS, "Unit")
            or id(left) in self._facts.last_conversions
        ):
            return
        pairs = product(self._hidden_in(left, *path) or [t.ANY], self._hidden_in(right) or [t.ANY])
        if any(ignored_fields(self._declarations, *pair) for pair in pairs):
            effect = "differs from a record that only lacks its optional fields"
            yield _lost(left, f"`{quoted(left)}` {effect}")

    def _member(self, node: n.Field | n.Method) -> Iterator[Trap]:
        target, compiled = node.target, self._type(node.target)
        if self.context.resolution.slot(self._body, target):
            return
        if node.name in ("keys", "values"):
            yield from self._int_keys(target)
        if not _is_inexact(compiled) or id(node) in self._facts.properties:
            return
        if node.name in ("status", "reason") and any(x.is_outcome for x in self._hidden_in(target)):
            yield _lost(node, f"`{quoted(node)}` gives `()` for the result of a `try`")
        is_lookup = node.name in (n.INDEX, "get", "has") and compiled.kind in ("Any", "Map")
        if is_lookup and isinstance(node, n.Method) and node.args:
            key, kinds = node.args[0], self._hidden_in(target)
            is_lowercase = (literal_string(key) or "").islower()
            if any(map(t.is_headers, kinds)) and not (is_lowercase or t.is_headers(compiled)):
                yield _lost(key, f"`{quoted(key)}` is a case-sensitive header name")
            traps = (positional_index(self.context, target, key, kind) for kind in kinds)
            yield from (trap._replace(edits=()) for trap in traps if trap)

    def _int_keys(self, entries: n.Node) -> Iterator[Trap]:
        compiled = self._type(entries)
        has_string_keys = compiled.kind in ("Any", "Map", "Union") and not compiled.key
        if has_string_keys and any(kind.key for kind in self._hidden_in(entries)):
            yield _lost(entries, f"`{quoted(entries)}` is listed with String keys")

    # --- Calls ------------------------------------------------------------------------------------

    def _call(self, call: n.Call) -> Iterator[Trap]:
        resolution, name = self.context.resolution, call.name
        if callee := resolution.callee(self._body, call):
            yield from self._generic_call(call, callee)
        if not (call.args and resolution.builtin(self._body, call)):
            return
        rows, last = call.args[0], call.args[-1]
        if name in ROW_STREAMS or name == "response":
            contents = call.args[1:2] if name == "response" else [rows]
            for content in contents:
                yield from self._wire_names(content)
        elif isinstance(call, n.Merge):
            yield from self._nested_patches(last)
        elif name in ("contains", "index_of") and self._type(rows).kind != "String":
            if _is_inexact(self._type(rows)) or _is_inexact(self._type(last)):
                yield from self._comparison(rows, last, Step.ANY)
        else:
            yield from self._rows(call, rows)

    def _rows(self, call: n.Call, rows: n.Expr) -> Iterator[Trap]:
        """Report a builtin that orders or compares items whose type it does not know."""
        name, is_alone = call.name, len(call.args) == 1
        is_inexact = _is_inexact(self._type(rows).element)
        if name == "sort" and is_inexact and not has_typed_items(self._type(rows)):
            if any(has_typed_items(t.list_of(item)) for item in self._hidden_in(rows, Step.ANY)):
                yield _lost(call, "`sort` orders variants and Lists as untyped data")
        elif name == "distinct" and is_inexact and is_alone:
            items = (
                [] if id(rows) in self._facts.last_conversions else self._hidden_in(rows, Step.ANY)
            )
            if any(ignored_fields(self._declarations, *pair) for pair in product(items, items)):
                effect = "keeps the duplicates that only lack a record's optional fields"
                yield _lost(rows, f"`{quoted(rows)}` {effect}")
        elif name == "agg" or (name in KEYED and has_trait(name, "sorts")):
            keys = self._key_fields(call, rows)
            for field in sorted(
                keys - typed_fields(self._declarations, self._type(rows).element).keys()
            ):
                for kind in filter(is_ordered, self._written_fields(rows, field)):
                    # A Date is never read as a number, so it has the same order without its type.
                    is_same = name == "sort_by" and len(keys) == 1 and str(kind) == "Date"
                    if name == "agg" or not (is_same or kind.kind in t.NUMBERS):
                        yield _lost(
                            call, f'`{name}` treats "{field}" as untyped data instead of {kind}'
                        )

    def _key_fields(self, call: n.Call, rows: n.Expr) -> set[str]:
        """Return the fields that the keys and measures of a call may name."""
        keys = [key for key in call.args[1:] if self._type(key).kind != "Lambda"]
        names = {name.partition(":")[0] for key in keys if (name := literal_string(key))}
        if call.name == "sort_by":
            keys = [key.by for key in sort_keys(self._declarations, call.args, self._type)]
        if any(literal_string(x) is None and self._type(x).kind != "Lambda" for x in keys):
            for row in self._hidden_in(rows, Step.ANY):
                names.update(self._declarations.fields(row) or ())
        return names - DIRECTIONS.keys()

    def _written_fields(self, rows: n.Expr, field: str) -> Iterator[Type]:
        """Yield the types of a field. A default such as `row.name ?? ""` declares no order."""
        for _, path, kind in self._hidden.traced(self._body, rows, (Step.ANY, field)):
            if path or kind.kind != "String" or kind.format or kind.ref:
                yield kind

    def _computed_name(self, name: n.Node, lists: tuple[n.Expr, ...]) -> Iterator[Trap]:
        for item in (*self._hidden_in(rows, Step.ANY) for rows in lists):
            if rows := declared_rows(self.context, item):
                if any(field != wire for field, wire in rows.wire_names.items()):
                    yield _lost(name, f"`{quoted(name)}` cannot be a wire name")
                effect = "is accepted even if no field has that name"
                yield _lost(name, f"`{quoted(name)}` {effect}", is_unchecked_name=True)

    def _nested_patches(self, patch: n.Expr) -> Iterator[Trap]:
        declarations = self._declarations
        is_known = id(patch) in self._facts.last_conversions or RESETTING_PATCH in self._reported
        if declarations.has_deep_patches and not is_known and _is_inexact(self._type(patch)):
            fields = ((declarations.fields(kind) or {}).values() for kind in self._hidden_in(patch))
            if any(any(map(declarations.is_patch, types)) for types in fields):
                yield _lost(patch, f"`{quoted(patch)}` replaces nested records instead of merging")

    def _generic_call(self, call: n.Call, callee: Body) -> Iterator[Trap]:
        """Report the values that a handler would convert, if it declared its type parameters."""
        if not (callee.handler and callee.handler.type_params):
            return
        passed_off = self.context.signatures.passed_off.get(id(callee.root))
        returns_variable = callee.handler.returns and callee.handler.returns.variable
        if returns_variable and not t.has_untyped_part(self._facts.expected.get(id(call), t.ANY)):
            passed_off = None  # this caller converts the result
        is_generic = self._body.handler is not None and bool(self._body.handler.type_params)
        for given in given_types(self.context, callee, call.args).values():
            if record := unconverted_record(self._declarations, given):
                fix = f"write `{record} {{ … }}`, or declare it as in `let value: {record} = …`"
                message = f"an argument of the generic '{callee.name}' is not converted to {record}"
                yield Trap(LOST_TYPE, call, t.ANY, message, fix)
            if passed_off and (is_generic or not all(kind.dynamic for kind in given)):
                yield _lost(passed_off, f"`{quoted(passed_off)}` is not converted to its type")

    # --- Numbers and wire names -------------------------------------------------------------------

    def _number(self, node: n.Node) -> Iterator[Trap]:
        """Report an untyped Decimal or Float that may be an Int, such as the sum of no rows."""
        if not self._numbers.may_be_int(node):
            return
        for body, path, kind in self._hidden.traced(self._body, node):
            is_operand = not path and body.root is self._body.root  # as in `row.n * 1.5`
            if not is_operand and is_widened(kind) and self._numbers.need_conversion(node, kind):
                yield _lost(node, f"`{quoted(node)}` is not converted to {kind.present}")

    @cached_property
    def _numbers(self) -> NumberUses:
        return NumberUses(self.context)

    def _wire_names(self, value: n.Node, layout: object = "") -> Iterator[Trap]:
        """Report the wire names that a value lacks as it leaves the program with a `layout`."""
        layouts, handler = self._declarations.layouts, self._body.handler
        is_restored = handler and handler.type_params and handler.response  # by its callers
        if not layouts.renamed or UNTYPED_WIRE in self._reported or is_restored:
            return
        for path in _untyped_paths(self._type(value)):
            for kind in self._hidden_in(value, *path, Step.CONTENT):
                if not layouts.renamings(layouts.of(kind)) <= layouts.renamings(layout):
                    yield _lost(value, f"`{quoted(value)}` is sent without its wire names")

    def _route_results(self) -> Iterator[Trap]:
        if t.has_untyped_part(self._declarations.result(self._body)):
            layout = self.context.signatures.layouts.get(id(self._body.root), "")
            own = walk(self._body.root, lambda node: not isinstance(node, n.Lambda))
            for result in (self._body.root, *(x.value for x in own if isinstance(x, n.Return))):
                for leaf, _ in self.context.results(result):
                    yield from self._wire_names(leaf, layout)
