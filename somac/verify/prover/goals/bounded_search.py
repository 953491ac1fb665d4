"""Searches symbolically for a few steps from the first start that violate a property.

This finds arguments that sampling misses, such as one exact amount. The formulas admit more than
the runtime does, so the result is only a candidate, which the explorer must replay.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from decimal import Decimal
from fractions import Fraction

from ....frontend import nodes as n
from ....frontend.program import Program
from ....properties.data_rules import ClientCall
from ....resolve.stored.stored_names import stored_names
from ..invariants.descriptions import Model
from ..invariants.properties import KEY, Property
from ..invariants.queries import GOAL, script_of
from ..limits import LONGEST_INPUT, SEARCH_DEPTH, UNROLLING_RESOURCES
from ..memory_model import values as v
from ..memory_model.state import BEFORE, Layer, State, either
from ..memory_model.type_paths import validated_types
from ..smt import terms as t
from ..smt.solver import Script, Solver, SolverError
from ..smt.terms import ITEM, Path, Symbol, Term
from ..symbolic.execution import Execution, Progress, Unmodelled, parameter_symbol
from ..symbolic.interpreter import Interpreter
from ..symbolic.steps import Step
from .program_model import ProgramModel

_DEFAULTS = {"int": 1, "real": Fraction(1), "atom": "x", "size": 0, v.MAP: True}


def find_calls(model: ProgramModel, solver: Solver, wanted: Property) -> list[ClientCall] | None:
    """Return the client calls of a shortest sequence of steps that may violate the property."""
    tables = model.context.tables.by_name
    cone = model.cones.near(t.tables_of(wanted.holds))
    first, *others = model.steps
    steps = [
        step
        for step in others
        if all(duty.goal.tables == () for duty in step.run.now.obligations)
        and not set(step.run.now.state.layers).isdisjoint(cone)
    ]
    state, conditions, budget = first.result.state, [], solver.spent + UNROLLING_RESOURCES
    for depth in range(SEARCH_DEPTH if steps else 0):
        state, condition = _any_step(model, steps, state, depth)
        conditions.append(condition)
        violated = t.substitute(state.resolve(t.not_(wanted.holds)), KEY, GOAL)
        script = script_of(_with_plain_inputs(t.and_(*conditions, violated)), tables)
        solver.load(script, [])
        outcome = solver.check("true")
        if outcome == "sat":
            reader = _CallReader(model.context.program, Model(solver, script), script)
            return list(reader.calls(steps, depth + 1))
        if outcome == "unknown" or solver.spent > budget:
            break
    return None


def committing_calls(
    model: ProgramModel, handlers: Collection[tuple[str, str]]
) -> Iterator[ClientCall]:
    """Yield for each (cell, handler) a call that commits a write in some state."""
    program, solver = model.context.program, Solver()
    for step in model.steps:
        if step.is_call and step.body and (step.body.cell.name, step.name) in handlers:
            with suppress(Unmodelled, RecursionError, SolverError):
                run = Execution("call 0", model.context.types, now=Progress(BEFORE))
                step.action(Interpreter(model.context, run))
                writes = t.or_(*(one.guard for one in run.now.writes))
                goal = _with_plain_inputs(t.and_(run.alive, writes, t.eq(_choice(0), t.number(0))))
                script = script_of(goal, model.context.tables.by_name)
                solver.load(script, [])
                if solver.check("true") == "sat":
                    yield from _CallReader(program, Model(solver, script), script).calls([step], 1)


def _with_plain_inputs(formula: Term) -> Term:
    """Restrict untyped inputs to the types that are modelled exactly, and to Maps that are used."""
    inputs = [term for term in t.subterms([formula]) if t.has_role(term, "input")]
    parents = {(one.data.name, one.data.path[:-1]) for one in inputs if one.data.path}
    fixed = {v.DECIMAL: t.FALSE, v.FLOAT: t.FALSE, v.MAP: t.TRUE}
    flags = {one: fixed[one.data.part] for one in inputs if one.data.part in fixed}
    strings = (one for one in inputs if one.data.part == v.STRING and one.data[1:3] not in parents)
    return t.and_(t.replace(formula, flags), *strings)


def _choice(depth: int) -> Term:
    return t.apply(Symbol("unknown", f"step at {depth}"), "Int")


def _any_step(
    model: ProgramModel, steps: list[Step], before: State, depth: int
) -> tuple[State, Term]:
    """Return the state after any of the steps, and the condition that it commits."""
    after, commits = before, []
    for number, step in enumerate(steps):
        # Parameters of the same name share their symbol, which keeps the number of keys small.
        run = Execution(f"call {depth}", model.context.types, now=Progress(before), counts_ids=True)
        try:
            step.action(Interpreter(model.context, run))
        except Unmodelled:
            continue
        chosen, own = t.eq(_choice(depth), t.number(number)), run.now.state
        commits.append(t.and_(chosen, run.alive))
        for name in own.changes(before):
            after = after.with_layer(name, _if(chosen, own.layer(name), after.layer(name)))
    return after, t.or_(*commits)


def _if(condition: Term, then: Layer, otherwise: Layer) -> Layer:
    return either(lambda _: condition, then, otherwise)


class _CallReader:
    """Reads the calls and their arguments from a model."""

    def __init__(self, program: Program, model: Model, script: Script) -> None:
        self._program, self._model = program, model
        self._inputs: dict[tuple[str, Path, str], object] = {}
        model.spell_out(script.terms)
        for term in script.terms:
            if t.has_role(term, "input"):
                self._inputs.setdefault(term.data[1:4], model.value(term))

    def calls(self, steps: list[Step], length: int) -> Iterator[ClientCall]:
        for depth in range(length):
            step = steps[int(str(self._model.value(_choice(depth))))]
            if step.is_call and step.body is not None and step.body.handler is not None:
                handler, name = step.body.handler, f"call {depth}"
                params = self._program.given(handler).params
                args = tuple(
                    self._value(parameter_symbol(name, x.name), x.type, ()) for x in params
                )
                user = self._inputs.get((f"{name} the caller user", (), "atom"), "")
                cell = stored_names(self._program).path(step.body.cell)
                yield ClientCall(cell, step.name, args, str(user))

    def _value(self, name: str, declared: n.TypeRef, path: Path) -> object:
        def part(label: str) -> object:
            return self._inputs.get((name, path, label), _DEFAULTS.get(label, False))

        types = validated_types(self._program, declared, path)
        kind = next((one for one in types[:-1] if part(one)), types[-1])
        if kind in (v.DECIMAL, v.FLOAT):
            amount = part("real")
            assert isinstance(amount, Fraction)
            return (
                float(amount) if kind == v.FLOAT else Decimal(amount.numerator) / amount.denominator
            )
        if kind == v.LIST:
            size = max(int(str(part("size"))), bool(part("member")))
            return [
                self._value(name, declared, (*path, ITEM)) for _ in range(min(size, LONGEST_INPUT))
            ]
        if kind == v.MAP:
            return {
                step[1:]: value
                for step in self._fields(name, declared, path)
                if (value := self._value(name, declared, (*path, step))) is not None
            }
        if kind == v.VARIANT and (info := self._program.variants.get(str(part("atom")))):
            return info.decl.wire or info.decl.name
        label = {v.INT: "int", v.BOOL: "truth", v.STRING: "atom"}.get(kind)
        return None if label is None else part(label)

    def _fields(self, name: str, declared: n.TypeRef, path: Path) -> list[str]:
        """Return the fields that the formula mentions, and those that a record needs."""
        seen = (
            p[len(path)]
            for one, p, _ in self._inputs
            if one == name and p[: len(path)] == path and p != path
        )
        needed = (
            f".{field.name}" for record in self._program.records.values() for field in record.fields
        )
        required = (
            s for s in needed if v.UNIT not in validated_types(self._program, declared, (*path, s))
        )
        return [step for step in dict.fromkeys((*seen, *required)) if step != ITEM]
