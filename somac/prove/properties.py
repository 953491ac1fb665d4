"""The data properties of a program and its manifest, as formulas about one state.

Their names and meanings are those of `somac/explore/properties.py`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial

from ..frontend import nodes as n
from ..frontend.program import sections
from ..frontend.source import Span
from ..manifest import Manifest
from ..resolve.bodies import Body, all_bodies
from ..resolve.rule_reads import rule_reads
from . import terms as t
from . import values as v
from .context import Context
from .execution import Execution, Gap, Unmodelled, gap_of
from .interpreter import Interpreter
from .memory import counter, status
from .tables import Table, states_of
from .terms import TRUE, Term

KEY = t.variable("_id")
"""The variable of every property and lemma. They hold for all its values."""

_TRANSITION = re.compile(r"\s*(\*|\w+)\s*->\s*(\w+)\s*")


@dataclass(eq=False)
class Property:
    """A property. After `translate`, it holds for `KEY` if and only if `holds` does.

    It `is_checked` if it is `enforced` so that no transaction can commit a violation.
    """

    kind: str
    name: str
    formula: Callable[[Interpreter], Term]
    span: Span | None = None
    enforced: bool = False
    is_checked: bool = False
    holds: Term = TRUE
    gap: Gap | None = None
    run: Execution = field(init=False)

    def translate(self, context: Context, name: str) -> None:
        self.run = Execution(name, context.types, instant=True, bound=(KEY,))
        try:
            self.holds = t.and_(self.formula(Interpreter(context, self.run)), self.run.alive)
        except (Unmodelled, RecursionError) as error:
            self.gap = gap_of(error)
        # The check sees one value of an unknown, but a lemma has to hold for all.
        self.is_checked &= not any(t.has_role(term, "unknown") for term in t.subterms([self.holds]))


def properties_of(context: Context, manifest: Manifest) -> list[Property]:
    """Return the well-formed properties. Call this before the steps are translated."""
    cells = [cell for cell in context.program.all_cells if cell.kind in ("cell", "agent")]
    found = [
        Property(
            "rule",
            rule.name,
            partial(_rule, body),
            rule.span,
            rule.enforced,
            _is_checked(context, body, rule),
        )
        for cell in cells
        for rule, body in zip(
            sections(cell, n.DataRule),
            (body for body in all_bodies(cell) if body.kind == "rule"),
            strict=True,
        )
    ]
    machines = [machine for cell in cells for machine in sections(cell, n.Machine)]
    return [*found, *_MachineProperties(context, machines, manifest).all()]


def _is_checked(context: Context, body: Body, rule: n.DataRule) -> bool:
    """Return whether the check at commit covers all ids, although scans skip some with `__`."""
    if not rule.enforced:
        return False
    reads = rule_reads(context.program, body.cell, rule).reads
    return all(read.rows == "key" for read in reads) or all(
        isinstance(read.member, n.Slot) and read.member.name in context.fully_listed
        for read in reads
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
        for state, others in together.items() if isinstance(together, Mapping) else ():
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

        partners = (table for other in others for table in self._with(other))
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
