"""Decides whether the policies of one version admit a caller whom those of another reject.

Both versions are evaluated for the same arbitrary caller, row and other data. No rule is assumed.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.declarations.settings import setting_read
from ....frontend.program import Program
from ....manifest import Manifest
from ....resolve.code.effects import effects_of
from ..invariants.descriptions import Model, literal
from ..memory_model import values as v
from ..memory_model.state import HAS
from ..smt import terms as t
from ..smt.solver import Solver, SolverError
from ..smt.terms import ITEM, Term
from ..symbolic.execution import Caller, Unmodelled
from ..symbolic.interpreter import Interpreter
from .queries import Query, columns_in
from .rows import ANY_KEY, NEW, AccessContext, any_access, any_request
from .standing import Judgement, permitted


class Outcome(Enum):
    NO_WIDER = auto()
    WIDER = auto()
    UNDECIDED = auto()


class Verdict(NamedTuple):
    """An outcome, with the labelled lines of an example unless there is none."""

    outcome: Outcome
    example: tuple[tuple[str, str], ...] = ()


class _SharingInterpreter(Interpreter):
    """Gives both versions the same clock and the same settings."""

    shared: dict[str, v.Value]

    def value(self, node: n.Node) -> v.Value:
        use = effects_of(self.context.program).at(self.frame.body, node)
        is_clock = use is not None and use.effects == Effect.CLOCK and not use.args
        if not (is_clock or setting_read(node)):
            return super().value(node)
        if repr(node) not in self.shared:
            bound, self.run.bound = self.run.bound, ()  # It is the same for all items of a List.
            self.shared[repr(node)] = super().value(node)
            self.run.bound = bound
        return self.shared[repr(node)]


class PolicyComparison:
    """The policies of two versions of a program that have the same slots and types."""

    def __init__(self, old: Program, new: Program, manifest: Manifest) -> None:
        self.old, self.new = AccessContext(old, manifest), AccessContext(new, manifest)
        self._solver = Solver()
        self._shared: dict[str, v.Value] = {}

    def widening(
        self, narrow: AccessContext, wide: AccessContext, table: str, operation: str
    ) -> Verdict:
        """Decide whether `wide` permits an operation on a table's rows that `narrow` does not."""
        try:
            exists, before, narrow_run = self._permitted(narrow, table, operation, "narrow")
            _, after, wide_run = self._permitted(wide, table, operation, "wide")
            formula = t.and_(exists, after, t.not_(before), *narrow_run.choices, *wide_run.choices)
            bounds = _small_number_bounds(formula)
            query = Query(self.new, formula, bounds, self._declared_variants)
            query.load(self._solver)
            if not query.may_hold():
                return Verdict(Outcome.NO_WIDER)
            _prefer(query, bounds)
            example = tuple(_Example(self.new, table, query).lines())
        except SolverError, Unmodelled, RecursionError:
            return Verdict(Outcome.UNDECIDED)
        is_exact = self._is_exact(formula, {**narrow_run.gaps, **wide_run.gaps})
        return Verdict(Outcome.WIDER if is_exact else Outcome.UNDECIDED, example)

    def _permitted(
        self, context: AccessContext, table: str, operation: str, name: str
    ) -> tuple[Term, Term, Judgement]:
        """Return the conditions that a row fits an operation, and that the policies permit it."""
        access, exists = any_access(context, context.tables.by_name[table], operation)
        run = Judgement(name, context.types, instant=True, caller=Caller(any_request(context)))
        code = _SharingInterpreter(context, run)
        code.shared = self._shared
        return exists, permitted(code.memory, access), run

    def _declared_variants(self, formulas: Sequence[Term]) -> Iterator[Term]:
        """Yield that each stored variant is one of its type."""
        for column in columns_in(formulas):
            if variants := self.new.variants_in(column):
                yield t.or_(*(t.eq(column, t.string(name)) for name in variants))

    def _is_exact(self, formula: Term, gaps: dict[str, object]) -> bool:
        """Return whether a formula has no part of which the solver may choose a wrong value."""
        scalars = (x for y in self._shared.values() for x in (y.number, y.atom, y.truth))
        known = {term.data.name for term in t.subterms(scalars) if term.op == "apply"}
        symbols = (term.data for term in t.subterms([formula]) if term.op == "apply")
        return not any(
            (symbol.role == "unknown" or symbol.name in gaps) and symbol.name not in known
            for symbol in symbols
        )


def _small_number_bounds(formula: Term) -> list[Term]:
    """Return, for each Int in a formula, the condition that it is from 1 to 99."""
    ints = (x for x in t.subterms([formula]) if x.op == "apply" and x.sort == "Int" and not x.free)
    return [t.and_(t.le(t.ONE, x), t.le(x, t.number(99))) for x in ints]


def _prefer(query: Query, conditions: Sequence[Term]) -> None:
    """Leave a satisfiable query with a model that meets each condition that it still can."""
    if query.may_hold(conditions):
        return
    # One value that must be large, such as a time, is no reason for a large key.
    kept: list[Term] = []
    for condition in conditions:
        if query.may_hold([*kept, condition]):
            kept.append(condition)
    query.may_hold(kept)


class _Example:
    """The caller and the rows on which the solver's counterexample depends."""

    def __init__(self, context: AccessContext, table: str, query: Query) -> None:
        self._context, self._table = context, table
        self._model: Model = query.model()
        deciding = self._model.deciding(query.parts[0])
        self._terms = [term for term in deciding if term.op == "apply" and term.data.part]

    def lines(self) -> Iterator[tuple[str, str]]:
        yield "caller", self._caller()
        rows: dict[tuple[str, str, str], list[Term]] = {}
        own_key = self._model.key(ANY_KEY)
        for term in (x for x in self._terms if x.data.role == "column"):
            row = term.data.name, self._model.key(term.args[0]), term.data.version
            rows.setdefault(row, []).append(term)
        for table, key, version in sorted(rows, key=lambda x: (x[:2] != (self._table, own_key), x)):
            terms, name = rows[table, key, version], self._context.names_except().get(table, table)
            label = "row" if (table, key) == (self._table, own_key) else "given"
            if any(x.data.part == HAS and not self._model.value(x) for x in terms):
                yield "given", f"{name}[{key}] does not exist"
            else:
                yield (
                    "new row" if version == NEW else label,
                    f"{name}[{key}] {self._content(terms)}",
                )

    def _caller(self) -> str:
        request = any_request(self._context)
        user, is_anonymous = request.field("user").atom, request.field("user").is_(v.UNIT)
        if self._model.knows(is_anonymous) and self._model.value(is_anonymous):
            return "anonymous"
        name = literal(self._model.value(user)) if self._model.knows(user) else "anybody"
        sent = [x for x in self._terms if x.data.role == "input" and x.data.name != "the user"]
        parts = dict.fromkeys(filter(None, (self._part(x, x.data.name[4:]) for x in sent)))
        return ", ".join([f"the user {name}", *parts])

    def _content(self, terms: list[Term]) -> str:
        parts = dict.fromkeys(filter(None, map(self._part, terms)))
        return f"has {', '.join(parts)}" if parts else "exists"

    def _part(self, term: Term, start: str = "") -> str:
        """Describe what a term says about a field, or return "" if it is only about its type."""
        symbol, value = term.data, self._model.value(term)
        name = (start + "".join(x for x in symbol.path if x != ITEM)).lstrip(".") or "the value"
        if symbol.part == v.UNIT:
            return f"{name} = ()" if value else ""
        if symbol.part == "size":
            return f"len({name}) = {value}"
        if symbol.part not in ("atom", "int", "real", "truth"):
            return ""
        text = str(value) if self._context.variants_in(term) else literal(value)
        if ITEM not in symbol.path:
            return f"{name} = {text}"
        path = symbol.path[: symbol.path.index(ITEM)]
        member = t.apply(symbol._replace(path=path, part="member"), "Bool", *term.args)
        return (
            f"{text} in {name}" if self._model.knows(member) and self._model.value(member) else ""
        )
