"""Checks the prover's model against the runtime, one construct at a time.

A probe is a handler of one line with some arguments. Each call runs on an empty node. The model
must then allow the same result and the same rows, or else a rule that this call violates could be
proved. If the call fails, the model of the liveness proofs must allow a failure.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from fractions import Fraction
from functools import cached_property
from itertools import combinations
from math import isfinite
from pathlib import Path
from typing import NamedTuple

from somac.check import check
from somac.frontend import nodes as n
from somac.frontend.ast_walk import rewrite, walk
from somac.frontend.catalogue.builtins import Effect
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.resolve.code.effects import effects_of
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.invariants.queries import script_of
from somac.verify.prover.memory_model import values as v
from somac.verify.prover.memory_model.state import BEFORE
from somac.verify.prover.smt import terms as t
from somac.verify.prover.smt.solver import Solver
from somac.verify.prover.smt.terms import Term
from somac.verify.prover.symbolic.execution import Execution, Progress, Unmodelled, stored_row
from somac.verify.prover.symbolic.failures import FallibleExecution, FallibleInterpreter
from somac.verify.prover.symbolic.interpreter import Interpreter
from somac.verify.prover.symbolic.steps import transactions_of
from somac.verify.prover.symbolic.times import SCALES
from somart import SomaError
from somart.core.values import Variant
from somart.core.values.slot_keys import unescaped
from tests.compiler.prove.real_node import RealNode

FAILS = object()
"""The result of a call that fails."""
_LONGEST_LIST = 5  # whose items are compared
_COMPILABLE = {
    *("A446", "A456", "A467", "A481", "A482", "A499", "A502", "A503", "A506", "A512", "A514"),
    "E650",
}
"""Errors about code that compiles. The same can happen in code for which `check` cannot see it."""


class Probe(NamedTuple):
    """The parameters and body of a handler, and the arguments of its calls in their JSON form.

    A probe that `is_generated` may be rejected by `check`, and is compared with the model only once
    for each combination of the types of its arguments and its result.
    """

    params: str
    calls: Sequence[Sequence[object]]
    body: str
    is_generated: bool = False


@dataclass
class Report:
    """The disagreements, and the nodes of the probes for which results or failures were checked."""

    disagreements: list[str] = field(default_factory=list)
    in_results: list[n.Node] = field(default_factory=list)
    in_failures: list[n.Node] = field(default_factory=list)
    calls: int = 0


def read_probes(name: str) -> tuple[str, list[Probe]]:
    """Return the declarations and the probes of a file in `probes/`, which `---` separates.

    A probe is `parameters | arguments; other arguments | body`, or only an indented body.
    """
    text = (Path(__file__).parent / "probes" / f"{name}.probes").read_text(encoding="utf-8")
    declarations, _, lines = text.partition("\n---\n")
    rows = (("", "", x) if x[0] == " " else x.split(" | ", 2) for x in lines.splitlines())
    return declarations, [
        Probe(params, [json.loads(f"[{args}]") for args in calls.split(";")], body.strip())
        for params, calls, body in rows
    ]


def run_probes(declarations: str, probes: Iterable[Probe]) -> Report:
    """Compare the calls of probes with the model. `declarations` end inside the cell."""
    named = {f"probe{number}": probe for number, probe in enumerate(probes)}
    program = _accepted(declarations, named)
    context, report = ProgramModel(program, Manifest()).context, Report()
    node, oracle = RealNode(program), _Oracle(context.tables.by_name)
    node.start()
    for step in (step for step in transactions_of(context) if step.name in named):
        _Comparison(context, step, named[step.name], oracle).run(node, report)
    node.close()
    return report


def _accepted(declarations: str, probes: dict[str, Probe]):
    """Return the program of the probes, after removing the generated ones that have errors."""
    first_line = declarations.count("\n") + 2
    while True:
        handlers = [f"on {name}({x.params}) {{ {x.body} }}" for name, x in probes.items()]
        # The prover translates only a program that has a rule.
        source = "\n".join([declarations, *handlers, 'rule "r" true }'])
        loaded = load_text(source)
        problems = [
            *loaded.diagnostics,
            *(check(loaded.program, Manifest()) if loaded.program else ()),
        ]
        names = dict(enumerate(probes, first_line))
        errors = {
            x.span.line: x.message
            for x in problems
            if x.severity is Severity.ERROR and x.code not in _COMPILABLE
        }
        if not errors:
            return loaded.program.with_cells(tuple(map(_with_conditions, loaded.program.cells)))
        wrong = [x for x in errors if x not in names or not probes[names[x]].is_generated]
        assert not wrong, [(source.splitlines()[line - 1], errors[line]) for line in wrong]
        for line in errors:
            del probes[names[line]]


def _with_conditions(cell: n.Cell) -> n.Cell:
    """Make `require x else "lowered"` an `Ensure`, which in a handler only a workflow generates."""

    def change(node: n.Node) -> n.Node:
        if isinstance(node, n.Require) and node.otherwise == "lowered":
            return n.Ensure(node.constraint, span=node.span)
        return node

    return rewrite(cell, change)


class _Oracle:
    """Decides formulas. Many builtins have the same ones, because they are not modelled."""

    def __init__(self, tables) -> None:
        self._tables, self._solver = tables, Solver()
        self._outcomes = {t.TRUE: "sat", t.FALSE: "unsat"}

    def outcome(self, formula: Term) -> str:
        if formula not in self._outcomes:
            self._solver.load(script_of(formula, self._tables), [])
            self._outcomes[formula] = self._solver.check("true")
        return self._outcomes[formula]


class _Translation(NamedTuple):
    run: Execution
    args: list[v.Value]
    result: v.Value


class _Comparison:
    """The calls of one probe."""

    def __init__(self, context, step, probe: Probe, oracle: _Oracle) -> None:
        self._context, self._step, self._probe, self._oracle = context, step, probe, oracle
        self._writes = bool(effects_of(context.program).summary(step.body) & Effect.TRANSACTIONAL)
        words = set(re.findall(r"\w+", probe.body))
        fields = (x.name for record in context.program.records.values() for x in record.fields)
        self._fields = sorted(words.intersection(fields))

    def run(self, node: RealNode, report: Report) -> None:
        shapes, nodes = set(), list(walk(self._step.body.root))
        for given in self._probe.calls:
            args = node.validated(self._step.name, given)
            try:
                result = node.result(self._step.name, args)
            except SomaError:
                result = FAILS
            if self._writes and isinstance(result, dict) and result.get("_status", 200) >= 400:
                result = FAILS  # The call was rolled back.
            shape = (*map(type, args), type(result))
            if not (self._probe.is_generated and shape in shapes):
                shapes.add(shape)
                report.calls += 1
                (report.in_failures if result is FAILS else report.in_results).extend(nodes)
                report.disagreements += self._disagreements(node, args, result)
            if self._writes:
                node.wipe()

    def _disagreements(self, node: RealNode, args: list[object], result: object) -> Iterator[str]:
        models = {"rules": self._of_rules} if result is not FAILS else {}
        if result is FAILS or not self._probe.is_generated:
            models["liveness"] = self._of_liveness
        for name, model in models.items():
            if model and (outcome := self._outcome(model, node, args, result)) != "sat":
                call = f"({self._probe.params}) {{ {self._probe.body} }} with {args}"
                real = "fails" if result is FAILS else f"returns {result!r}"
                yield f"{call} {real}, which is {outcome} in the model of {name}"

    def _outcome(self, model: _Translation, node: RealNode, args: list[object], result) -> str:
        run, equals = model.run, _Equality(self._context.program, self._fields)
        conditions = list(getattr(run, "premises", ()))
        if result is FAILS:
            conditions.append(run.now.failed)
        else:
            conditions += (run.alive, equals(model.result, result))
            conditions += self._has_rows(run, node, equals) if self._writes else ()
        if any(t.has_role(term, "input") for term in t.subterms(conditions)):
            conditions += map(equals, model.args, args)
        return self._oracle.outcome(t.and_(*conditions))

    def _has_rows(self, run: Execution, node: RealNode, equals: _Equality) -> Iterator[Term]:
        """Yield the conditions that the model ends with the node's rows, and at least its jobs."""
        kinds, position = ("slot", "machine", "pending"), t.variable("row")
        tables = [table for table in self._context.tables if table.kind in kinds]
        for table, rows in zip(tables, node.rows(tables).values(), strict=True):
            has = run.now.state.has(table.name, position)
            if table.kind != "pending":  # The model ignores `cancel`.
                yield t.eq(t.count(position, has), t.number(len(rows)))
            if not self._has_plain_keys(table):
                continue
            for stored_key, row in rows.items():
                key = t.string(unescaped(str(stored_key)))
                yield t.substitute(has, position, key)
                if table.kind != "pending":
                    stored = stored_row(self._context.types, run.now.state, table, key)
                    yield equals(stored, row)

    def _has_plain_keys(self, table) -> bool:
        """Return whether the model spells the keys of a table as the node stores them."""
        slot = self._context.tables.owners[table.name]
        return table.kind != "slot" or slot.type.args[0].name in (v.INT, v.STRING)

    @cached_property
    def _of_rules(self) -> _Translation | None:
        return self._translate(Interpreter, Execution)

    @cached_property
    def _of_liveness(self) -> _Translation | None:
        return self._translate(FallibleInterpreter, FallibleExecution)

    def _translate(self, interpreter, execution) -> _Translation | None:
        """Return None for a step that may do anything in a proof."""
        context, empty = self._context, BEFORE.emptied(self._context.tables.by_name)
        run = execution("probe", context.types, now=Progress(empty, origin=empty))
        code, results = interpreter(context, run), []
        call = code.call

        def recorded(*args):
            results.append(call(*args))
            return results[-1]

        code.call = recorded
        try:
            args = self._step.action(code)
        except Unmodelled:
            assert self._probe.is_generated, f"`{self._probe.body}` is not modelled"
            return None
        return _Translation(run, args, results[-1])


class _Equality:
    """States that symbolic values are real ones. A Map has none of the `fields` that it lacks."""

    def __init__(self, program, fields: Sequence[str]) -> None:
        self._program, self._fields, self._positions = program, fields, 0

    def __call__(self, value: v.Value, real: object) -> Term:
        kind = _KINDS.get(type(real), v.OTHER)
        if not value.may_be(kind):
            return t.FALSE
        return t.and_(value.is_(kind), *self._content(value, real))

    def _content(self, value: v.Value, real: object) -> Iterator[Term]:
        kind = _KINDS.get(type(real))
        if kind == v.BOOL:
            yield t.eq(value.truth, t.boolean(real))
        elif kind in v.NUMBERS:
            yield t.eq(value.nan, t.boolean(real != real)) if kind == v.FLOAT else t.TRUE
            if kind != v.FLOAT or isfinite(real):
                yield t.eq(value.number, t.number(real if kind == v.INT else Fraction(real)))
        elif kind == v.STRING:
            yield t.eq(value.atom, atom := t.string(real))
            for scale in (scale for scale in SCALES.values() if scale.is_literal(atom)):
                yield t.eq(t.pure(scale.to_number, "Int", atom), scale.number(atom))
        elif kind == v.VARIANT:
            qualified = f"{real.type_name}.{real.name}"
            name = qualified if qualified in self._program.variants else real.name
            yield t.eq(value.atom, t.string(name))
            yield from (self(value.field(str(key)), x) for key, x in real.payload.items())
        elif kind == v.MAP:
            yield t.eq(value.size, t.number(len(real)))
            entries = dict.fromkeys((*self._fields, *(value.names or ()))) | real
            yield from (self(value.field(str(key)), x) for key, x in entries.items())
        elif kind == v.LIST:
            yield t.eq(value.size, t.number(len(real)))
            yield from (
                self._items(value, real) if len(real) <= _LONGEST_LIST or value.elements else ()
            )

    def _items(self, value: v.Value, real: list[object]) -> Iterator[Term]:
        if value.elements is not None:
            yield from map(self, value.elements, real)
            return
        first, self._positions = self._positions, self._positions + len(real)
        positions = [t.pure(f"position {at}", "String") for at in range(first, self._positions)]
        yield from (t.not_(t.eq(a, b)) for a, b in combinations(positions, 2))
        for position, item in zip(positions, real, strict=True):
            yield t.and_(value.member(position), self(value.item(position), item))
        other = t.variable(f"other than {first}")
        is_other = t.and_(value.member(other), *(t.not_(t.eq(other, x)) for x in positions))
        yield t.not_(t.exists(other, is_other))


_KINDS = {type(None): v.UNIT, bool: v.BOOL, int: v.INT, Decimal: v.DECIMAL, float: v.FLOAT}
_KINDS |= {str: v.STRING, list: v.LIST, dict: v.MAP, Variant: v.VARIANT}
