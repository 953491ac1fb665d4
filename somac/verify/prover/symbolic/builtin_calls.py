"""The builtins on symbolic values. One that is not listed here returns anything, or fails."""

import re
from collections.abc import Sequence
from dataclasses import replace
from fractions import Fraction

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import HIGHER_ORDER, ROUND_PLACES, Builtin, Effect
from ....frontend.declarations.settings import setting_read
from ....resolve.access.tenant_scopes import WITHIN_TENANT
from ....typecheck import infer
from ....typecheck.rules.orders import named_fields
from ..limits import PLACES
from ..memory_model import values as v
from ..memory_model.type_paths import validated_types
from ..memory_model.values import DECIMAL, EXACT, INT, LIST, MAP, NULL, STRING, UNIT, Value, choice
from ..smt import terms as t
from ..smt.terms import TRUE, Term
from . import assumptions
from .declared_types import decoded, within_bounds
from .distinct import distinct
from .evaluator import Evaluator
from .execution import Gap, Unmodelled
from .functions import ROUNDINGS, applied, key_number, new_uuid, rounded
from .list_queries import QUERIES, Function, ListQueries
from .memory import Memory
from .operators import both, first_of, length
from .times import time_call

Case = tuple[Term, Value]
"""The condition under which a builtin is modelled, and its result then."""


class Builtins:
    """The builtins of one interpreter."""

    def __init__(self, code: Evaluator, memory: Memory, queries: ListQueries) -> None:
        self._code = code
        self._memory = memory
        self._run = code.run
        self._ops = code.ops
        self._queries = queries

    def call(self, builtin: Builtin, written: Sequence[n.Expr], node: n.Node) -> Value:
        name, code = builtin.name, self._code
        if name == "decimal" and len(written) == 1 and isinstance(written[0], n.Float):
            return v.of_fraction(DECIMAL, Fraction(written[0].digits or repr(written[0].value)))
        if setting := setting_read(node):
            return self._setting(setting)
        args = [code.value(arg) for arg in written]
        if not all(arg.cases for arg in args):
            return v.NOTHING
        if builtin.convention == "context":
            return self._of_cell(builtin, args, written, node)
        if builtin.convention == "run":  # only `FallibleInterpreter` needs more
            return self._run.unknown(builtin.result_types or v.ANY)
        if isinstance(node, n.MapLit):
            return self._with(v.of_map({}, t.ZERO), args, node)
        if name in QUERIES:
            return self._queries.higher_order(name, args, node)
        if any(arg.call for arg in args) and name not in _STORING:
            return self._with_lambda(builtin, args, node)
        if name in HIGHER_ORDER and args[1:] and args[-1].may_be(v.OTHER):
            return code.unknown_call(f"`{name}` with a computed lambda", node)
        if time := time_call(self._run, name, args):
            return time
        declared = _decoded_type(name, written)
        if declared and declared.name in (LIST, *code.context.program.records):
            gap = Gap("the exact result of `from_json`", node.site)
            return decoded(self._run, code.context.program, declared, gap)
        if name in _STORING:
            return self.update(name, args, node)
        if builtin.family == "HTTP client":
            self._run.assumptions[assumptions.REENTRANT] = None
        found = (
            self._rounding(builtin, args)
            or self._scalar(name, args, node)
            or self._list(name, args, node)
            or self._map(name, args, node)
        )
        applies, result = found or (t.FALSE, v.NOTHING)
        return choice(applies, result, self._unmodelled(builtin, args, t.not_(applies), node))

    def _with_lambda(self, builtin: Builtin, args: list[Value], node: n.Node) -> Value:
        """Evaluate a builtin that applies a lambda to each item, such as `sum_by` or `sort_by`."""
        is_list = args[0].is_(LIST) is TRUE
        items = args[0] if is_list else self._run.unknown((LIST,))
        results = [self._queries.mapped(items, arg.call, node) for arg in args if arg.call]
        if is_list and builtin.name == "sum_by" and len(args) == 2:
            modelled = self._list("sum", results, node)
        else:
            modelled = self._list(builtin.name, args, node) if is_list else None
        return modelled[1] if modelled else self._unmodelled(builtin, args, TRUE, node)

    def update(self, name: str, args: list[Value], node: n.Node) -> Value:
        """Evaluate `{ ...row, a: 1 }`, `push` or `append`."""
        if name == n.MAP_UPDATE:
            self._run.fail(t.not_(args[0].is_(MAP)))
            return self._with(args[0].only(MAP), args[1:], node)
        if len(args) < 2 or not args[0].may_be(LIST):
            self._run.fail(t.boolean(name == "append"))
            return v.of_elements(args)
        if name == "append":
            self._run.fail(t.not_(args[0].is_(LIST)))
        return self._code.branch(
            args[0].is_(LIST),
            lambda: self._ops.pushed(args[0], tuple(args[1:])),
            lambda: v.of_elements(args),
        )

    def _setting(self, name: str) -> Value:
        """Return any value of a setting with which a node would start."""
        program = self._code.context.program
        declared = program.settings[name].field.type
        value = self._run.unknown(validated_types(program, declared, ()))
        self._run.assume(within_bounds(program, declared, value))
        return value

    def _unmodelled(self, builtin: Builtin, args: list[Value], used: Term, node: n.Node) -> Value:
        if used is t.FALSE:
            return v.NOTHING
        types = builtin.result_types or v.ANY
        if builtin.name == "slice" and args and tuple(args[0].cases) in ((STRING,), (LIST,)):
            types = tuple(args[0].cases)
        # A page's own call hides rows from no write: its buttons' routes read those of all tenants.
        handler = self._code.frame.body.handler
        if builtin.name == WITHIN_TENANT and not (handler and handler.page_role):
            raise Unmodelled(f"`{WITHIN_TENANT}`", node)
        if builtin.effects:
            self._run.may_fail(t.FALSE if builtin.never_fails else used)
            return self._run.unknown(types)
        # No rule is about a page, whose text would be most of each formula about a form's handler.
        if builtin.name == "markup":
            return self._ops.opaque(used, "`markup`", node, types)
        kinds = [INT if arg.may_be(INT) else STRING for arg in args]
        if any(set(x.cases) - {UNIT} != {kind} for x, kind in zip(args, kinds, strict=True)):
            return self._ops.opaque(used, f"`{builtin.name}`", node, types)
        present = t.and_(*map(Value.is_, args, kinds))
        other = self._ops.opaque(t.and_(used, t.not_(present)), f"`{builtin.name}`", node, types)
        given = [arg.number if arg.may_be(INT) else arg.atom for arg in args]
        self._run.gaps[builtin.name] = Gap(f"the exact result of `{builtin.name}`", node.site)
        with self._run.when(t.and_(used, present)):
            return choice(present, applied(self._run, builtin.name, given, types), other)

    def _of_cell(
        self, builtin: Builtin, args: list[Value], written: Sequence[n.Expr], node: n.Node
    ) -> Value:
        code, memory = self._code, self._memory
        named = code.context.resolution.named_machine
        match builtin.name, args:
            case "transition", [entity, target]:
                return memory.transition(entity, target, node)
            case "get_status", [entity]:
                return memory.get_status(entity)
            case "get_status", [entity, _] if machine := named(code.frame.body.cell, written):
                return memory.get_status(entity, machine)
            case "forget", [entity]:
                return memory.forget(entity, node)
            case "forget", [entity, _] if machine := named(code.frame.body.cell, written):
                return memory.forget(entity, node, machine)
            case "next_id", []:
                return memory.next_id()
            case "delegate", [cell, name, *rest]:
                callees = code.context.resolution.delegates(code.frame.body.cell, written)
                is_literal = all(isinstance(one, n.Str) for one in written[:2])
                if is_literal and cell.literal and name.literal and len(callees) == 1:
                    return code.call(callees[0], rest, node)
                return code.unknown_call("`delegate` with a computed name", node, callees)
            case _ if builtin.effects & (Effect.WRITE_DATA | Effect.NEXT_ID):
                raise Unmodelled(f"`{builtin.name}` with these arguments", node)
        return self._ops.opaque(TRUE, f"`{builtin.name}`", node)

    # --- Numbers and Strings ----------------------------------------------------------------------

    def _rounding(self, builtin: Builtin, args: list[Value]) -> Case | None:
        name, number = builtin.name, args[0].only(*EXACT) if args else v.NOTHING
        if name in _TO_INT and len(args) == 1 and number.cases:
            return args[0].is_(*EXACT), v.of_int(rounded(number.number, 0, _TO_INT[name]))
        if not (args[1:] and number.cases and (name == "decimal" or builtin is ROUND_PLACES)):
            return None
        places = args[1].number.data if tuple(args[1].cases) == (INT,) else None
        mode = args[2].literal if args[2:] and name == "decimal" else "half_up"
        if (
            type(places) is not int
            or not 0 <= places <= PLACES
            or not mode
            or mode not in ROUNDINGS
        ):
            return None
        self._run.places[places] = None
        found = Value({DECIMAL: TRUE}, t.real(rounded(number.number, places, mode)))
        stays_int = t.and_(t.boolean(name == "round"), number.is_(INT))
        return args[0].is_(*EXACT), choice(stays_int, number.only(INT), found)

    def _scalar(self, name: str, args: list[Value], node: n.Node) -> Case | None:
        match name, args:
            case "min" | "max", [a, b]:
                low, high = (a, b) if name == "max" else (b, a)
                larger = choice(t.lt(low.number, high.number), b.only(*EXACT), a.only(*EXACT))
                known = first_of((a.is_(UNIT), b), (b.is_(UNIT), a), (TRUE, larger))
                return both(a, b, UNIT, *EXACT), known.only(UNIT, *EXACT)
            case "abs", [a]:
                amount = t.ite(t.lt(a.number, t.ZERO), t.neg(a.number), a.number)
                self._run.may_fail(t.and_(a.is_(INT), t.eq(a.number, t.number(-(2**63)))))
                return a.is_(*EXACT), replace(a, number=amount).only(*EXACT)
            case "clamp", [a, low, high]:
                applies = t.and_(a.is_(*EXACT), both(low, high, *EXACT))
                self._run.fail(t.and_(applies, t.lt(high.number, low.number)))
                below, above = t.lt(a.number, low.number), t.lt(high.number, a.number)
                return applies, first_of((below, low), (above, high), (TRUE, a)).only(*EXACT)
            case "idiv", [a, b]:
                x, y = a.only(INT).number, b.only(INT).number
                self._run.fail(t.and_(both(a, b, INT), t.eq(y, t.ZERO)))
                return both(a, b, INT), v.of_int(t.quotient(x, y))
            case "to_int", [a]:
                spelled = key_number(a.atom)
                return t.and_(a.is_(STRING), t.eq(a.atom, t.text(spelled))), v.of_int(spelled)
            case "decimal", [a] if a.literal and re.fullmatch(_PLAIN_NUMBER, a.literal):
                return TRUE, v.of_fraction(DECIMAL, Fraction(a.literal))
            case "decimal", [a]:
                self._run.may_fail(t.boolean(a.number.op != "constant" and not self._run.instant))
                return a.is_(*EXACT), Value({DECIMAL: TRUE}, t.real(a.number))
            case "random", [*bounds] if bounds and len(bounds) <= 2:
                low, high = [v.of_int(0), *bounds][-2:]
                return both(low, high, INT), self._between(low.only(INT), high.only(INT))
            case "to_string", [a]:
                return TRUE, v.of_string(self._ops.text(a))
            case "lowercase", [a] if a.may_be(STRING):
                return a.is_(STRING), v.lowercased(a)
            case "uuid", [] if not self._run.instant:
                self._run.assumptions[assumptions.UUIDS] = None
                return TRUE, v.of_string(new_uuid(self._run))
            case "utc_now", [] if not self._run.instant:
                return TRUE, applied(self._run, "datetime", [self._run.fresh("Int")], (STRING,))
            case "concat", [a, b]:
                return TRUE, v.of_string(t.concat(self._ops.text(a), self._ops.text(b)))
            case "len", [a]:
                self._run.fail(t.not_(a.is_(LIST, MAP, STRING, v.OTHER)))
                size = first_of((a.is_(STRING), v.of_int(length(a.atom))), (TRUE, v.of_int(a.size)))
                return t.not_(a.is_(v.OTHER)), size
        return None

    def _between(self, low: Value, high: Value) -> Value:
        found = self._run.fresh("Int")
        inside = t.and_(t.le(low.number, found), t.lt(found, high.number))
        return v.of_int(t.ite(inside, found, low.number))

    # --- Lists ------------------------------------------------------------------------------------

    def _list(self, name: str, args: list[Value], node: n.Node) -> Case | None:
        if name == "range" and len(args) == 2:
            return both(args[0], args[1], INT), self._range(args[0].only(INT), args[1].only(INT))
        if not args or not args[0].may_be(LIST):
            return None
        applies = t.and_(args[0].is_(LIST), *(arg.is_(INT) for arg in args[1:] if name in _COUNTED))
        with self._run.when(applies):
            found = self._of_list(name, args[0].only(LIST), args[1:], node)
        return None if found is None else (applies, found)

    def _of_list(self, name: str, items: Value, args: list[Value], node: n.Node) -> Value | None:
        ops, queries, size = self._ops, self._queries, items.size
        match name, args:
            case "first" | "last", []:
                return ops.item_at(items, t.ZERO if name == "first" else t.sub(size, t.ONE))
            case "reverse" | "sort" | "sort_by", _:
                self._run.may_fail(t.boolean(name != "reverse"))
                return replace(items, elements=None, identified=t.FALSE)
            case "enumerate", []:
                return queries.mapped(items, self._numbered, node)
            case "text_search", _:
                self._run.may_fail(TRUE)
                matches = self._between(v.of_int(t.ZERO), v.of_int(t.add(size, t.ONE)))
                return self._part_of(items, matches.number)
            case "take" | "drop", [wanted]:
                count = wanted.only(INT).number
                taken = t.ite(t.lt(size, count), size, count)
                retained = t.sub(size, taken) if name == "drop" else taken
                return self._part_of(items, t.ite(t.lt(count, t.ZERO), size, retained))
            case "distinct", []:
                return distinct(self._code, items, node)
            case "distinct", [field] if field.literal is not None:
                return self._distinct_fields(items, field.literal, node)
            case "min_by" | "max_by", [key] if (read := self._typed_key(key, node)) is not None:
                return queries.extreme(name, items, read, node)
            case "contains", [wanted]:
                return queries.select("any", items, lambda item: ops.same(item, wanted, node), node)
            case "sum_by", [field] if field.literal is not None:
                return queries.sum_by(items, field.literal, node)
            case "sum", [] if set(items.item(t.variable("any")).cases) <= {UNIT, *EXACT}:
                rows = queries.mapped(items, lambda item: v.of_map({"n": item}, t.ONE), node)
                return queries.sum_by(rows, "n", node)
        return None

    def _numbered(self, item: Value) -> Value:
        index = v.of_int(self._run.fresh("Int"))
        pair = v.of_map({"index": index, "value": item}, t.number(2))
        return replace(pair, elements=(index, item))  # which `(i, x)` takes apart

    def _distinct_fields(self, rows: Value, name: str, node: n.Node) -> Value | None:
        if tuple(rows.item(t.variable("any")).cases) != (MAP,):
            return None
        column = v.of_list(rows.size, rows.member, lambda at: rows.item(at).field(name))
        return distinct(self._code, column, node)

    def _typed_key(self, key: Value, node: n.Node) -> Function | None:
        """Return what reads the key of `min_by` or `max_by`, if its type gives the order."""
        if key.call or not isinstance(node, n.Call) or (name := key.literal) is None:
            return key.call
        types = infer(self._code.context.program)
        is_typed = name in named_fields(types.declarations, node.args[0], node.args[1:], types.of)
        return (lambda row: self._cell(row, name, node)) if is_typed else None

    def _cell(self, row: Value, name: str, node: n.Node) -> Value:
        other = self._ops.opaque(t.not_(row.is_(MAP)), "a row that is not a Map", node)
        return choice(row.is_(MAP), v.field_of(row, name), other)

    def _part_of(self, items: Value, size: Term) -> Value:
        some = self._run.unknown((LIST,))
        return v.of_list(size, lambda at: t.and_(items.member(at), some.member(at)), items.item)

    def _range(self, low: Value, high: Value) -> Value:
        some = self._run.unknown((LIST,))

        def item(position: Term) -> Value:
            return some.item(position).only(INT)

        def member(position: Term) -> Term:
            found = item(position).number
            return t.and_(some.member(position), t.le(low.number, found), t.lt(found, high.number))

        size = t.ite(t.lt(low.number, high.number), t.sub(high.number, low.number), t.ZERO)
        return v.of_list(size, member, item)

    # --- Maps -------------------------------------------------------------------------------------

    def _map(self, name: str, args: list[Value], node: n.Node) -> Case | None:
        match name, args:
            case "without", [base, *keys] if all(key.literal is not None for key in keys):
                gone = dict.fromkeys((key.literal or "" for key in keys), NULL)
                rest = v.of_map(gone, self._some_size(), base.only(MAP))
                self._run.fail(t.not_(base.is_(MAP)))
                return TRUE, replace(rest, names=None, nullable=base.nullable)
            case n.MAP_MERGE, [a, b]:
                b = b.over(a) if b.over else b
                return both(a, b, MAP), self._merged(a.only(MAP), b.only(MAP))
        return None

    def _merged(self, a: Value, b: Value) -> Value:
        """Merge two Maps. An entry of `b` that is `()` may be missing, or hide that of `a`."""
        hidden = self._run.unknown((MAP,))
        if b.names is not None:
            return v.of_map({name: b.field(name) for name in b.names}, hidden.size, a)

        def field(name: str) -> Value:
            if b.nullable is not None and name not in b.nullable:
                given = b.field(name)
                return choice(given.is_(UNIT), a.field(name), given.only(*v.PRESENT))
            is_missing = t.and_(b.field(name).is_(UNIT), hidden.field(name).truth)
            if a.field(name).is_(UNIT) is TRUE:
                return b.field(name)
            return choice(is_missing, a.field(name), b.field(name))

        return Value({MAP: TRUE}, size=hidden.size, field=field)

    def _with(self, base: Value, pairs: list[Value], node: n.Node) -> Value:
        keys = [self._ops.text(key) for key in pairs[::2]]
        if any(key.op != "constant" for key in keys):
            return self._run.unknown((MAP,), Gap("a computed key of a Map value", node.site))
        fields = {key.data: value for key, value in zip(keys, pairs[1::2], strict=False)}
        if base.names is not None:
            return v.of_map(fields, t.number(len({*base.names, *fields})), base)
        nullable = None if base.nullable is None else (*base.nullable, *fields)
        return replace(v.of_map(fields, self._some_size(), base), nullable=nullable)

    def _some_size(self) -> Term:
        return self._run.unknown((MAP,)).size


_TO_INT = {"round": "half_up", "floor": "floor", "ceil": "ceil", "to_int": "down"}
_PLAIN_NUMBER = r"-?[0-9]{1,30}(\.[0-9]{1,30})?"
_STORING = frozenset({"push", n.MAP_UPDATE})
_COUNTED = frozenset({"take", "drop"})
"""The builtins that take a List and an Int."""


def _decoded_type(name: str, written: Sequence[n.Expr]) -> n.TypeRef | None:
    """Return the `T` of `from_json(text, T)`."""
    match name, written:
        case "from_json", [_, n.Str(type=declared)]:
            return declared
    return None
