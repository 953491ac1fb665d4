"""The operators of `somart.ops` on symbolic values.

Each is exact for scalars other than Floats. For other operands the result is arbitrary, and the
operation may fail.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import has_tuple_keys
from ....frontend.program import Program
from ..memory_model import values as v
from ..memory_model.values import (
    BOOL,
    DECIMAL,
    EXACT,
    FLOAT,
    INT,
    LIST,
    MAP,
    NULL,
    OTHER,
    SCALARS,
    STRING,
    UNIT,
    VARIANT,
    Value,
    choice,
)
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Path, Sort, Symbol, Term
from .execution import Execution, Gap
from .functions import rank
from .times import common_scale

_EXACT: dict[str, Callable[[Term, Term], Term]] = {"+": t.add, "-": t.sub, "*": t.mul}
_LARGEST_INT64 = t.number(2**63 - 1)


def both(a: Value, b: Value, *types: str) -> Term:
    return t.and_(a.is_(*types), b.is_(*types))


def described(*operands: Value) -> str:
    """Name the type of some operands in a hint, without guessing one that they may not have."""
    kinds = {*operand.cases for operand in operands} - {UNIT, INT}
    return f"{kinds.pop()}s" if len(kinds) == 1 else "values of unknown type"


def first_of(*cases: tuple[Term, Value]) -> Value:
    """Return the value of the first case that holds. If none does, the caller has failed."""
    found = v.NOTHING
    for condition, value in reversed(cases):
        if condition is not FALSE:
            found = choice(condition, value, found)
    return found


def is_json(atom: Term) -> Term:
    """Return whether a String holds a JSON Map or List, which some operations then parse."""
    if atom.op == "ite":
        return t.ite(atom.args[0], is_json(atom.args[1]), is_json(atom.args[2]))
    if atom.op == "text" or (atom.op == "constant" and atom.data.strip()[:1] not in ("{", "[")):
        return FALSE
    return t.pure("is_json", "Bool", atom)


def parsed(atom: Term) -> Value:
    """Return the Map or List in a String for which `is_json` holds."""

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        return t.apply(Symbol("pure", "from_json", path, part), sort, atom, *at)

    return v.symbolic(read, lambda path: v.ANY if path else (LIST, MAP))


class Operators:
    """The operators in one execution."""

    def __init__(self, run: Execution, program: Program) -> None:
        self._run, self._program = run, program
        self._payloads = {
            t.string(name): [*map(str, range(len(info.decl.types))), *dict(info.decl.fields)]
            for name, info in program.variants.items()
        }
        self._unit_variants = [
            t.string(name) for name, info in program.variants.items() if info.decl.shape == "unit"
        ]
        self._texts: dict[tuple[Value, tuple[Term, ...]], Term] = {}
        self._fields: dict[tuple[Value, str, tuple[Term, ...]], Value] = {}

    def opaque(self, condition: Term, what: str, node: n.Node, types: v.Types = v.ANY) -> Value:
        """Return the result of an operation that is not modelled if `condition` holds."""
        if condition is FALSE:
            return v.NOTHING
        gap = Gap(what, node.span)
        self._run.may_fail(condition, gap)
        return self._run.unknown(types, gap)

    # --- Conversions ------------------------------------------------------------------------------

    def truthy(self, a: Value) -> Term:
        return t.or_(
            t.and_(a.is_(BOOL), a.truth),
            t.and_(a.is_(*EXACT), t.not_(t.eq(a.number, t.ZERO))),
            t.and_(a.is_(STRING), t.not_(t.eq(a.atom, t.EMPTY))),
            t.and_(a.is_(LIST), t.lt(t.ZERO, a.size)),
            a.is_(FLOAT, MAP, VARIANT),
            t.and_(a.is_(OTHER), self._run.fresh("Bool")),
        )

    def negation(self, a: Value) -> Term:
        self._run.fail(t.not_(a.is_(BOOL, *EXACT)))
        return t.not_(self.truthy(a.only(BOOL, *EXACT)))

    def text(self, a: Value) -> Term:
        """Return the printed form of a value, which is also the key that it stands for."""
        key = (a, self._run.bound)
        if key not in self._texts:
            self._texts[key] = self._text(a)
        return self._texts[key]

    def _text(self, a: Value) -> Term:
        cases = [
            (t.and_(a.is_(VARIANT), t.eq(a.atom, one)), v.of_string(one.data.partition(".")[2]))
            for one in self._unit_variants
            if "." in one.data  # a qualified variant prints without its type
        ]
        cases += [
            (t.or_(a.is_(STRING), self._is_unit_variant(a)), v.of_string(a.atom)),
            (a.is_(INT), v.of_string(t.text(t.floor(a.number)))),
            (a.is_(BOOL), choice(a.truth, v.of_string("true"), v.of_string("false"))),
            (a.is_(UNIT), v.of_string("null")),
        ]
        if a.may_be(DECIMAL, FLOAT, LIST, MAP, VARIANT, OTHER):
            cases.append((TRUE, v.of_string(self._run.fresh("String"))))
        return first_of(*cases).atom

    def _is_unit_variant(self, a: Value) -> Term:
        return t.and_(a.is_(VARIANT), t.or_(*(t.eq(a.atom, one) for one in self._unit_variants)))

    # --- Comparisons ------------------------------------------------------------------------------

    def same(self, a: Value, b: Value, node: n.Node) -> Term:
        """Compare two values without failing: those of different types are unequal."""
        variants = t.and_(both(a, b, VARIANT), t.eq(a.atom, b.atom))
        lists = t.and_(both(a, b, LIST), t.eq(a.size, b.size))
        known = FALSE
        if (pairs := _scalar_pairs(a.elements, b.elements)) is not None:
            known, lists = t.and_(lists, *(self.same(x, y, node) for x, y in pairs)), FALSE
        names = self._payloads.get(a.atom, self._payloads.get(b.atom))
        if variants is not FALSE and names is not None:
            pairs = _scalar_pairs(*([side.field(name) for name in names] for side in (a, b)))
            if pairs is not None:
                known = t.or_(known, t.and_(variants, *(self.same(x, y, node) for x, y in pairs)))
                variants = FALSE
        unclear = t.or_(
            variants,
            lists,
            both(a, b, MAP),
            t.and_(t.or_(a.is_(OTHER), b.is_(OTHER)), t.not_(a.is_(UNIT)), t.not_(b.is_(UNIT))),
        )
        if a.declared == b.declared:
            identified = t.and_(a.identified, b.identified)
            known = t.or_(known, t.and_(unclear, identified, t.eq(a.identity, b.identity)))
            unclear = t.and_(unclear, t.not_(identified))
        gap = Gap(f"the comparison of {described(a, b)}", node.span)
        return t.or_(
            known,
            both(a, b, UNIT),
            t.and_(_ordered_numbers(a, b), t.eq(a.number, b.number)),
            t.and_(both(a, b, BOOL), t.eq(a.truth, b.truth)),
            t.and_(both(a, b, STRING), t.eq(a.atom, b.atom)),
            t.and_(variants, self._is_unit_variant(a)),
            t.and_(lists, t.eq(a.size, t.ZERO)),
            t.and_(unclear, self._run.fresh("Bool", gap=gap)),
        )

    def equal(self, a: Value, b: Value, node: n.Node) -> Term:
        alike = (both(a, b, name) for name in (BOOL, STRING, LIST, MAP, VARIANT))
        self._fail_unless(t.or_(a.is_(UNIT), b.is_(UNIT), _numbers(a, b), *alike), a, b)
        return self.same(a, b, node)

    def less(self, a: Value, b: Value, strict: bool, node: n.Node) -> Term:
        """Evaluate `a < b`, or `a <= b` if not `strict`."""
        pairs = _scalar_pairs(a.elements, b.elements) if both(a, b, LIST) is TRUE else None
        is_alike = pairs and all(TRUE in (both(*x, INT), both(*x, STRING)) for x in pairs)
        if pairs and is_alike and has_tuple_keys(self._program):
            found = (t.lt if strict else t.le)(a.size, b.size)
            for x, y in reversed(pairs):
                found = t.ite(self.same(x, y, node), found, self.less(x, y, True, node))
            return found
        compare = t.lt if strict else t.le
        strings, units = both(a, b, STRING), t.or_(a.is_(UNIT), b.is_(UNIT))
        self._fail_unless(t.or_(units, _numbers(a, b), strings), a, b)
        scale = common_scale(a, b)
        ranks = (scale.number(one.atom) if scale else rank(one.atom) for one in (a, b))
        unclear = t.and_(t.not_(units), both(a, b, LIST, OTHER, STRING, v.VARIANT), t.not_(strings))
        gap = Gap(f"the order of {described(a, b)}", node.span)
        return t.or_(
            t.and_(_ordered_numbers(a, b), compare(a.number, b.number)),
            t.and_(strings, compare(*ranks)),
            t.and_(unclear, self._run.fresh("Bool", gap=gap)),
        )

    def _fail_unless(self, valid: Term, a: Value, b: Value) -> None:
        certain = t.or_(both(a, b, *SCALARS), a.is_(BOOL, *v.NUMBERS), b.is_(BOOL, *v.NUMBERS))
        self._run.fail(t.and_(t.not_(valid), certain))
        self._run.may_fail(t.and_(t.not_(valid), t.not_(certain)))

    # --- Arithmetic -------------------------------------------------------------------------------

    def arithmetic(self, op: str, a: Value, b: Value, node: n.Node) -> Value:
        """Apply `+`, `-`, `*`, `/`, `%`, or `//`, which is a `/` that truncates Ints."""
        exact, numbers = both(a, b, *EXACT), _numbers(a, b)
        joins = both(a, b, STRING, LIST, OTHER) if op == "+" else FALSE
        self._run.fail(t.not_(t.or_(numbers, joins)))
        cases = []
        if exact is not FALSE:
            cases.append((exact, self._exact(op, a.only(*EXACT), b.only(*EXACT), exact, node)))
        if numbers is not FALSE and (a.may_be(FLOAT) or b.may_be(FLOAT)):
            floats = t.and_(numbers, t.not_(exact))
            what = f"arithmetic on {described(*(x for x in (a, b) if x.may_be(FLOAT)))}"
            cases.append((floats, self.opaque(floats, what, node, (FLOAT,))))
        if joins is not FALSE:
            cases.append((joins, self._joined(a, b, joins, node)))
        return first_of(*cases)

    def _exact(self, op: str, a: Value, b: Value, applies: Term, node: n.Node) -> Value:
        ints = both(a, b, INT)
        if op in _EXACT:
            amount = _EXACT[op](a.number, b.number)
            return Value(v.possible({INT: ints, DECIMAL: t.not_(ints)}), amount)
        self._run.fail(t.and_(applies, t.eq(b.number, t.ZERO)))
        x, y = a.only(INT).number, b.only(INT).number
        result = v.of_int(t.remainder(x, y) if op == "%" else t.quotient(x, y))
        gap = Gap("an inexact division", node.span)
        if op == "/":
            small = (t.le(side, _LARGEST_INT64) for side in (x, y, t.neg(x), t.neg(y)))
            truncates = t.and_(t.not_(t.and_(*small)), self._run.fresh("Bool"))
            whole = t.or_(t.eq(t.remainder(x, y), t.ZERO), truncates)
            result = choice(whole, result, self._run.unknown((FLOAT,), gap))
        inexact = self._run.unknown((DECIMAL,), gap)
        if op == "/":
            ratio = t.pure("divided", "Real", t.real(a.number), t.real(b.number))
            inexact = replace(inexact, number=ratio)
        return first_of((ints, result), (t.not_(ints), inexact))

    def _joined(self, a: Value, b: Value, applies: Term, node: n.Node) -> Value:
        strings, lists = both(a, b, STRING), both(a, b, LIST)
        rest = t.and_(applies, t.not_(strings), t.not_(lists))
        if not (a.may_be(OTHER) or b.may_be(OTHER)):
            self._run.fail(rest)
            rest = FALSE
        cases = [(strings, v.of_string(t.concat(a.atom, b.atom)))]
        if lists is not FALSE:
            with self._run.when(lists):
                cases.append((lists, self._concatenation(a, b)))
        return first_of(*cases, (rest, self.opaque(rest, f"`+` on {described(a, b)}", node)))

    def _concatenation(self, a: Value, b: Value) -> Value:
        if b.elements is not None:
            return self.pushed(a, b.elements)
        member, source = Symbol("unknown", self._run.new_name()), self._run.new_name()
        bound = self._run.bound

        def item(position: Term) -> Value:
            first = t.apply(Symbol("unknown", source, part="first"), "Bool", *bound, position)
            origin = t.apply(Symbol("unknown", source), "String", *bound, position)
            return choice(first, a.item(origin), b.item(origin))

        size = t.add(a.size, b.size)
        return v.of_list(size, lambda at: t.apply(member, "Bool", *bound, at), item)

    def pushed(self, items: Value, more: tuple[Value, ...]) -> Value:
        """Return a List with further items."""
        if items.elements is not None:
            return v.of_elements((*items.elements, *more))
        items = items.only(LIST)
        for item in more:
            position = self._run.fresh("String")
            self._run.assume(t.not_(items.member(position)))
            items = v.with_item(items, position, item)
        return items

    # --- Fields and items -------------------------------------------------------------------------

    def field(self, a: Value, name: str, node: n.Node) -> Value:
        self._run.fail(a.is_(UNIT, BOOL, *v.NUMBERS, VARIANT))
        if name in ("len", "length"):
            self._run.fail(a.is_(LIST, STRING))
        cases = []
        if a.may_be(MAP):
            cases.append((a.is_(MAP), self._map_field(a, name, node)))
        if a.may_be(LIST):
            found = NULL
            if name in ("first", "last"):
                with self._run.when(a.is_(LIST)):
                    found = self.item_at(a, t.ZERO if name == "first" else t.sub(a.size, t.ONE))
            cases.append((a.is_(LIST), found))
        if a.may_be(STRING):
            inside = parsed(a.atom)
            holds_map = t.and_(is_json(a.atom), inside.is_(MAP))
            found = first_of((holds_map, self._map_field(inside, name, node)), (TRUE, NULL))
            cases.append((a.is_(STRING), found))
        if a.may_be(OTHER):
            self._run.may_fail(a.is_(OTHER))
            cases.append((TRUE, self._run.unknown()))
        # Even a field that is not modelled is the same each time that it is read.
        return self._fields.setdefault((a, name, self._run.bound), first_of(*cases))

    def _map_field(self, a: Value, name: str, node: n.Node) -> Value:
        if name in ("keys", "values"):
            return self._run.unknown((LIST,), Gap(f"`{name}` of a Map value", node.span))
        return a.field(name)

    def entry(self, a: Value, key: Value, node: n.Node) -> Value:
        """Return the entry of a Map for a key, or `()`."""
        name = self.text(key)
        if name.op == "constant":
            return v.field_of(a, name.data)
        return self._run.unknown(gap=Gap("a computed key of a Map value", node.span))

    def item_at(self, items: Value, index: Term) -> Value:
        """Return the item of a List at an index from zero, or `()` if there is none."""
        if items.elements is not None:
            known = ((t.eq(index, t.number(at)), one) for at, one in enumerate(items.elements))
            return first_of(*known, (TRUE, NULL))
        inside = t.and_(t.le(t.ZERO, index), t.lt(index, items.size))
        position = self._run.fresh("String")
        self._run.assume(t.implies(inside, items.member(position)))
        return choice(inside, v.item_of(items, position), NULL)


def length(atom: Term) -> Term:
    return t.number(len(atom.data)) if atom.op == "constant" else t.pure("len", "Int", atom)


def _scalar_pairs(
    a: Sequence[Value] | None, b: Sequence[Value] | None
) -> list[tuple[Value, Value]] | None:
    """Pair up the parts of two values, if all are known and compare exactly."""
    if a is None or b is None or any(x.may_be(FLOAT, LIST, MAP, VARIANT, OTHER) for x in (*a, *b)):
        return None
    return list(zip(a, b, strict=False))


def _numbers(a: Value, b: Value) -> Term:
    """Return whether both are numbers that can be combined, which Decimals and Floats cannot."""
    return t.or_(both(a, b, *EXACT), both(a, b, INT, FLOAT))


def _ordered_numbers(a: Value, b: Value) -> Term:
    nan = (t.and_(one.is_(FLOAT), one.nan) for one in (a, b))
    return t.and_(_numbers(a, b), t.not_(t.or_(*nan)))
