"""The data properties of a program and its manifest, as formulas about one state.

Their names and meanings are those of `somac/verify/search/model/properties.py`.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial

from ....analyses.rule_checks import is_checked
from ....frontend import nodes as n
from ....frontend.declarations.foreign_keys import REFERENCES
from ....frontend.declarations.row_rules import change_of
from ....frontend.program import sections
from ....frontend.source import Span
from ....manifest import Manifest
from ....resolve.code.bodies import Body, all_bodies
from ....resolve.data_flow.rule_reads import rule_reads
from ...model_checker.results.findings import PropertyKind
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE, ORIGIN, WRITTEN, columns
from ..memory_model.tables import Table, states_of
from ..smt import terms as t
from ..smt.terms import TRUE, Term
from ..symbolic.execution import Execution, Gap, Unmodelled, gap_of
from ..symbolic.interpreter import Interpreter
from ..symbolic.memory import counter, status

KEY = t.variable("_id")
"""The variable of every property and lemma. They hold for all its values."""

_TRANSITION = re.compile(r"\s*(\*|\w+)\s*->\s*(\w+)\s*")


@dataclass(eq=False)
class Property:
    """A property. After `translate`, it holds for `KEY` if and only if `holds` does.

    No transaction commits a violation of one that `has_check`, and it `is_checked` if programs may
    rely on that, because it is `enforced`. Proofs use `violation`, which holds for some `KEY` if
    `holds` does not for all. A rule about changes has the table that it watches in `change`, and a
    foreign key `is_reference`. A rule that is marked `[proved]` `demands_proof`.
    """

    kind: PropertyKind
    name: str
    formula: Callable[[Interpreter], Term]
    span: Span | None = None
    enforced: bool = False
    covers_all_ids: bool = False
    is_reference: bool = False
    change: Table | None = None
    bodies: tuple[Body, ...] = ()  # of a rule
    number: int = 0
    violation: Term = t.FALSE
    tables: frozenset[str] = frozenset()  # that `violation` reads
    uses_id: bool = False
    has_check: bool = False
    demands_proof: bool = False
    holds: Term = TRUE
    gap: Gap | None = None
    run: Execution = field(init=False)

    @property
    def is_checked(self) -> bool:
        return self.enforced and self.has_check

    @property
    def is_foreign_key(self) -> bool:
        """Whether it is a foreign key on whose check at commit other proofs can rely."""
        return self.is_reference and self.is_checked

    def translate(self, context: Context, number: int) -> None:
        self.number, self.gap = number, None
        self.run = Execution(f"property {number}", context.types, instant=True, bound=(KEY,))
        try:
            self.holds = t.and_(self.formula(Interpreter(context, self.run)), self.run.alive)
            self.violation = _with_shared_unknowns(t.not_(self.holds))
            self.uses_id = KEY in self.violation.free and not self.change
            self.violation = t.not_(self.holds) if self.uses_id else _by_row(self.violation)
            if self.change is not None:
                self.violation = t.and_(_differs(self.change, self.violation), self.violation)
        except (Unmodelled, RecursionError) as error:
            self.gap = gap_of(error)
        self.tables = frozenset(t.tables_of(self.violation))
        self.has_check = self.covers_all_ids
        # The check sees one value of an unknown, but a lemma has to hold for all.
        self.has_check &= not any(t.has_role(term, "unknown") for term in t.subterms([self.holds]))
        self.has_check &= not any(context.tables.by_name[x].is_weak for x in self.run.tables_read)


def properties_of(context: Context, manifest: Manifest) -> list[Property]:
    """Return the well-formed properties. Call this before the steps are translated."""
    cells = [cell for cell in context.program.all_cells if cell.kind == "cell"]
    found = [
        _of_rule(context, body, rule)
        for cell in cells
        for rule, body in zip(
            sections(cell, n.DataRule),
            (body for body in all_bodies(cell) if body.kind == "rule"),
            strict=True,
        )
    ]
    machines = [*sections(cell, n.Machine) for cell in cells]
    return [*found, *_MachineProperties(context, machines, manifest).all()]


def _of_rule(context: Context, body: Body, rule: n.DataRule) -> Property:
    prop = Property("rule", rule.name, partial(_rule, body), rule.span, rule.enforced)
    prop.is_reference = REFERENCES in rule.annotations or rule.of_tenant
    prop.demands_proof = "proved" in rule.annotations
    prop.bodies = (body,)
    if not rule.of_changes:
        prop.covers_all_ids = _is_checked(context, body, rule)
        return prop
    change = change_of(rule.value)
    slot = context.resolution.slot(body, change.old.target)
    assert slot is not None
    table = prop.change = context.tables.of("slot", slot[1])

    def formula(code: Interpreter) -> Term:
        if table.annotations.expires:
            raise Unmodelled("the changes of rows that expire", rule)
        code.memory.see_change(change, KEY)
        return _rule(body, code)

    prop.formula = formula
    return prop


def _with_shared_unknowns(term: Term) -> Term:
    """Return a formula whose unknowns do not depend on `KEY`."""

    def change(one: Term, args: tuple[Term, ...]) -> Term | None:
        return t.apply(one.data, one.sort, *args[1:]) if t.has_role(one, "unknown") else None

    return t.rewriter(change)(term)


def _by_row(term: Term) -> Term:
    """Turn "some row is bad" into "the row at `KEY` is bad", which needs no sum."""
    inner = term.args[0] if term.op == "not" else term
    if inner.op in ("and", "or") and term.height:
        parts = [arg if inner is term else t.not_(arg) for arg in inner.args]
        if (inner.op == "or") == (inner is term):
            return t.or_(*map(_by_row, parts))
        for at, part in enumerate(parts):  # Two conjuncts may be about different rows.
            if KEY in (found := _by_row(part)).free:
                return t.and_(*parts[:at], found, *parts[at + 1 :])
    elif term.op == "not" and inner.op in ("<=", "=") and inner.args[1] is t.ZERO:
        body = t.summand(inner.args[0], KEY) if inner.args[0].op == "sum" else term
        if body is t.ONE or (body.op == "ite" and {*body.args[1:]} == {t.ONE, t.ZERO}):
            return t.eq(body, t.ONE)
    return term


def _differs(table: Table, test: Term) -> Term:
    """Return a condition that holds if the row at `KEY` has changed, and for no untouched row."""
    old, has = BEFORE.arbitrary([table.name], ORIGIN).resolve, BEFORE.has(table.name, KEY)
    read = [
        t.apply(one.data._replace(version=""), one.sort, KEY)
        for one in t.subterms([test])
        if t.has_role(one, "column") and one.data.name == table.name and one.args == (KEY,)
    ]
    parts = (columns(table.name)((), WRITTEN, "Bool", (KEY,)), *read)
    is_same = t.and_(*(t.eq(one, old(one)) for one in parts))
    return t.not_(t.and_(t.eq(has, old(has)), t.implies(has, is_same)))


def _is_checked(context: Context, body: Body, rule: n.DataRule) -> bool:
    """Return whether the check at commit covers all ids, although scans skip some with `__`."""
    if not is_checked(context.program, rule):
        return False
    reads = rule_reads(context.program, body.cell, rule).reads
    return all(read.rows == "key" for read in reads) or all(
        isinstance(read.member, n.Slot) for read in reads
    )


def _rule(body: Body, code: Interpreter) -> Term:
    result = code.call(body, [v.of_string(KEY)], body.root)
    if code.run.now.writes:
        raise Unmodelled("a rule that writes", body.root)
    return t.and_(result.is_(v.BOOL), result.truth)


class _MachineProperties:
    """The properties `together`, `at_most_one` and `once` of a manifest."""

    def __init__(self, context: Context, machines: list[n.Machine], manifest: Manifest) -> None:
        self._tables = context.tables
        self._machines = machines
        names = {machine.name for machine in machines}
        self._wanted = {key: value for key, value in manifest.verify.items() if key not in names}

    def all(self) -> Iterator[Property]:
        together = self._wanted.get("together")
        if isinstance(together, Mapping):
            for state, others in together.items():
                also = _strings([others] if isinstance(others, str) else others)
                if also and all(map(self._with, (state, *also))):
                    title = f"{state} together with {' or '.join(also)}"
                    yield Property("together", title, partial(self._together, state, also))
        for state in _strings(self._wanted.get("at_most_one")):
            if self._with(state):
                yield Property("at_most_one", f"at most one {state}", partial(self._unique, state))
        for transition in _strings(self._wanted.get("once")):
            if (found := _TRANSITION.fullmatch(transition)) and (
                counts := self._counts(found[1], found[2])
            ):
                yield Property("once", f"{found[1]} -> {found[2]} once", partial(_once, counts))

    def _with(self, state: str) -> list[Table]:
        having = (machine for machine in self._machines if state in states_of(machine))
        return [self._tables.of("machine", machine) for machine in having]

    def _together(self, state: str, others: list[str], code: Interpreter) -> Term:
        def is_in(table: Table, states: list[str]) -> Term:
            return t.or_(*(t.eq(status(code.run, table, KEY), t.string(one)) for one in states))

        partners = (*self._with(other) for other in others)
        return t.implies(
            t.or_(*(is_in(table, [state]) for table in self._with(state))),
            t.and_(*(is_in(table, others) for table in partners)),
        )

    def _unique(self, state: str, code: Interpreter) -> Term:
        holds = []
        for table in self._with(state):
            if state == table.states[0]:
                return t.FALSE
            with code.run.for_each() as key:
                there = t.count(key, t.eq(status(code.run, table, key), t.string(state)))
            holds.append(t.le(there, t.ONE))
        return t.and_(*holds)

    def _counts(self, source: str, target: str) -> list[Table]:
        return [
            self._tables.count_transition(machine, source, target)
            for machine in self._machines
            if any(
                transition.target == target
                and (source == "*" or transition.source in (source, "*"))
                for transition in machine.transitions
            )
        ]


def _once(counts: list[Table], code: Interpreter) -> Term:
    return t.and_(*(t.le(counter(code.run, table, KEY), t.ONE) for table in counts))


def _strings(value: object) -> list[str]:
    is_valid = isinstance(value, list | tuple) and all(isinstance(one, str) for one in value)
    return list(value) if is_valid and isinstance(value, list | tuple) else []
