"""Compares the prover with the real runtime on one generated program."""

import json
import math
import random
from collections.abc import Collection, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from datetime import datetime
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from itertools import count
from typing import NamedTuple

from somac.frontend import nodes as n
from somac.frontend.program import sections
from somac.frontend.syntax.printer import param_text
from somac.load import load_text
from somac.manifest import Manifest
from somac.properties.data_rules import as_handlers
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.goals.prover import Effort
from somac.verify.prover.goals.verdicts import Verdicts
from somac.verify.prover.invariants.properties import KEY
from somac.verify.prover.invariants.queries import GOAL, Fact, script_of
from somac.verify.prover.memory_model import values as v
from somac.verify.prover.memory_model.state import BEFORE, WRITTEN, Layer, State, written
from somac.verify.prover.smt import terms as t
from somac.verify.prover.smt.solver import Solver
from somac.verify.prover.symbolic.axioms import axioms
from somac.verify.prover.symbolic.execution import parameter_symbol, stored_row
from somac.verify.prover.symbolic.functions import is_time, rank
from somac.verify.prover.symbolic.keys import tuple_of
from somac.verify.prover.symbolic.steps import Step
from somac.verify.search import SearchBudget
from somac.verify.search.explorer import ProgramExplorer
from somart.core.values import Variant
from somart.core.values.dates import parse_datetime
from somart.core.values.tuple_keys import decode_key
from tests.compiler.prove.real_node import CELL, RealNode, Rows, StartRejected, Transition
from tests.compiler.prove.rule_programs import KEYS, PARAMETERS, Generated, generate_program
from tests.compiler.prove.typed_rule_programs import (
    CHANGES,
    SEPARATE_THEMES,
    TYPED_PARAMETERS,
    generate_typed_program,
)
from tests.compiler.verify.page_programs import PAGE_PARAMETERS, ROW_IDS, generate_with_pages

CALLS = 14
TYPED = (1, 2, 3, 4)
"""The remainders by 7 of the seeds of typed programs."""
_VALUES = PARAMETERS | TYPED_PARAMETERS | PAGE_PARAMETERS
EFFORTS = (Effort.FULL, *[Effort.NO_LEMMAS, Effort.FEW_LEMMAS, Effort.NO_LEMMAS] * 5)
"""The search for lemmas takes most of the time, and most errors would show without it."""


class Trial(NamedTuple):
    """The disagreements on one program, and how much was compared."""

    errors: list[str]
    steps: int
    proved: int
    broken: int


def run_trial(seed: int, theme: str = "") -> Trial:
    """Check that the formulas admit a random run, and that nothing breaks a proved rule."""
    is_typed = bool(theme) or seed % 7 in TYPED
    if seed % 7 == TYPED[-1] and not theme:
        theme = random.Random(seed).choice(list(SEPARATE_THEMES))
    generated = generate_typed_program(seed, theme) if is_typed else generate_program(seed)
    effort = EFFORTS[seed % len(EFFORTS)]
    if is_typed:  # The other programs test the search for lemmas, at a fraction of the cost.
        effort = Effort.FEW_LEMMAS if seed % 50 == 0 else Effort.CHEAP_FACTS
    return _trial(seed, generated, effort)


def run_page_trial(seed: int) -> Trial:
    """Do the same for a program with buttons, whose routes' formulas must admit what they do."""
    text = generate_with_pages(seed).text().replace("cell Shop", f"cell {CELL}")
    return _trial(seed, Generated(text, eventful=False), Effort.CHEAP_FACTS)


def _trial(seed: int, generated: Generated, effort: Effort) -> Trial:
    loaded = load_text(generated.text)
    assert loaded.program is not None, (generated.text, loaded.diagnostics)
    model = ProgramModel(loaded.program, Manifest())
    verdicts = Verdicts(model, lambda: _solver(seed // 100), effort)
    search = SeenStates(loaded.program) if seed % 3 == 0 else None
    proofs = [*verdicts.begin(), *verdicts.finish(search)]
    proved = {proof.name: proof.facts for proof in proofs if proof.proved}
    run = RandomRun(model, _solver(seed // 100), seed)
    errors = list(run.errors(dict.fromkeys(proved.values())))
    if proved and generated.eventful and run.steps:
        explorer = ProgramExplorer(loaded.program, Manifest())
        with closing(explorer.world):
            run.broken |= explorer.search(SearchBudget(seconds=0.05, states=300)).violations.keys()
    errors += (f"`{name}` is proved, but broken" for name in sorted(proved.keys() & run.broken))
    errors = [f"seed {seed}: {error}\n{generated.text}" for error in errors[:1]]
    return Trial(errors, run.steps, len(proved), len(run.broken))


class SeenStates:
    """A search that hides its violations, so that false rules get lemmas from its states too."""

    def __init__(self, program) -> None:
        self._program = program

    def violated(self):
        return ()

    rejecting = violated

    def states(self):
        explorer = ProgramExplorer(self._program, Manifest())
        with closing(explorer.world):
            explorer.search_before_proofs(SearchBudget(), lambda _: None)
            return explorer.seen_states()


@lru_cache(maxsize=1)
def _solver(_generation: int) -> Solver:
    """Return a solver. Starting one takes longer than most proofs, but its memory grows."""
    return Solver()


class RandomRun:
    """Random calls, jobs, waits and restarts on the real runtime."""

    def __init__(self, model: ProgramModel, solver: Solver, seed: int) -> None:
        self._model, self._solver = model, solver
        self._rng, self._events = random.Random(seed), random.Random(f"events {seed}")
        program, self._rules = as_handlers(model.context.program)
        self._node = RealNode(program)
        self._real = [one for one in model.context.tables if one.kind not in ("ids", "taken")]
        self.broken: set[str] = set()
        self.steps = 0
        self._seen: set[str] = set()

    def errors(self, assumed: Collection[str] = ()) -> Iterator[str]:
        steps = {step.name: step for step in self._model.steps}
        with closing(self._node), suppress(StartRejected):
            rows: Rows = {table.name: {} for table in self._real}
            for name, args, commits in self._transitions():
                before, rows = rows, self._node.rows(self._real)
                self.steps += commits
                if (
                    commits
                    and self._is_new(name, args, before, rows)
                    and not (name in steps and self._admits(steps[name], args, before, rows))
                ):
                    yield f"{name}{args} leads from {before} to {rows}"
                if self._is_new(rows):
                    yield from self._judge_rules(rows)
                    wrong = (facts for facts in assumed if not self._node.satisfies(facts))
                    yield from (f"{rows} fails the validation of {facts}" for facts in wrong)

    def _is_new(self, *case: object) -> bool:
        """Return whether a state or a step has not been compared yet."""
        known = len(self._seen)
        self._seen.add(repr(case))
        return len(self._seen) > known

    def _transitions(self) -> Iterator[Transition]:
        """Take steps, and end with each kind of event, when there is the most data to lose."""
        node, events = self._node, self._events
        calls = [one for one in self._model.steps if one.is_call or one.name.startswith("every")]
        call = node.request
        yield node.start()
        for step in (one for one in self._model.steps if one.fills and one.fills.name == "g"):
            yield from (node.fill(step.name, "g", key, events.randint(-2, 4)) for key in KEYS[:2])
        for step in self._rng.choices(calls, k=CALLS):
            params = step.body.handler.params if step.body.handler else ()
            args = {p.name: self._rng.choice(_VALUES[param_text(p)]) for p in params}
            yield call(step.name, args) if step.is_call else node.tick(step.name)
            yield from self._pressed_buttons()
            if events.random() < 0.4:
                yield from node.end_job(events)
            if events.random() < 0.1:
                yield node.wait(3000) if events.random() < 0.7 else node.restart()
        yield from node.end_job(events)
        yield node.wait(6000)
        yield node.restart()

    def _pressed_buttons(self) -> Iterator[Transition]:
        """Press each button in some row."""
        for cell in self._model.context.program.live:
            for handler in sections(cell, n.Handler):
                if handler.page_role == n.BUTTON_POST:
                    route = handler.routes[0].path.rpartition("/")[2]
                    yield self._node.press(handler.name, route, self._rng.choice(ROW_IDS))

    def _judge_rules(self, rows: Rows) -> Iterator[str]:
        state = _state(rows)
        for (handler, rule), one in zip(self._rules.items(), self._model.properties, strict=True):
            if one.change:
                continue
            ids = (*KEYS, "ka", "0") if "_id" in _text_of(rule) else KEYS[:1]
            outcomes = self._node.outcomes(handler, ids)
            if not all(outcomes.values()):
                self.broken.add(rule.name)
            if not self._is_new(rule.name, outcomes, *map(rows.get, one.run.tables_read)):
                continue
            instances = [
                t.eq(t.substitute(state.resolve(one.holds), KEY, t.string(key)), t.boolean(holds))
                for key, holds in outcomes.items()
            ]
            if not (one.uses_id or all(outcomes.values())):
                instances.append(t.substitute(state.resolve(one.violation), KEY, GOAL))
            if one.gap is None and not self._is_possible(t.and_(*instances)):
                yield f"`{rule.name}` is {outcomes} for {rows}"

    def _admits(self, step: Step, args: dict[str, object], before: Rows, after: Rows) -> bool:
        result, types = step.result, self._model.context.types
        claims = [result.condition, *self._broken_changes(step, before, after)]
        for table in self._real:
            old, new = before[table.name], after[table.name]
            if table.name not in result.state.layers and repr(old) == repr(new):
                continue  # Its rows were compared when they were written.
            missing = [key for key in (*old, *KEYS) if key not in new]
            if table.kind in ("log", "jobs"):  # The keys of new rows are arbitrary.
                missing = [key for key in old if key not in new]
                added = {
                    t.apply(t.Symbol("unknown", f"record {key}"), "String"): new[key]
                    for key in new
                    if key not in old
                }
                keys = {t.string(key): new[key] for key in old if key in new} | added
            else:
                keys = {_key(key): new[key] for key in new}
            claims += (t.not_(result.state.has(table.name, _key(key))) for key in missing)
            for key, value in keys.items():
                row = stored_row(types, result.state, table, key)
                claims += (result.state.has(table.name, key), _matches(row, value, table.kind))
        inputs = {
            parameter_symbol(step.run.name, name): _value(value) for name, value in args.items()
        }
        for request in (args[name] for name in ("req", "who") if name in args):
            inputs[f"{step.run.name} the caller user"] = v.field_of(_value(request), "user")
        if step.fills:
            inputs[f"{step.run.name} row"] = _value(args["row"])
        # The axioms about stored rows and inputs must hold for the real ones.
        closed = [x for x in t.subterms(claims) if not (x.free or x.height)]
        claims += axioms(closed, self._model.context.tables.by_name)

        def given(term: t.Term, at: tuple[t.Term, ...]) -> t.Term | None:
            # The arguments that a button computes are unknown, so any valid ones may do.
            is_input = t.has_role(term, "input") and term.data.name in inputs
            return v.project(inputs[term.data.name], *term.data[2:4], at) if is_input else None

        return self._is_possible(_state(before).resolve(t.rewriter(given)(t.and_(*claims))))

    def _broken_changes(self, step: Step, before: Rows, after: Rows) -> Iterator[t.Term]:
        """Yield the violations of rules about changes that a real step has committed."""
        for rule, one in zip(self._rules.values(), self._model.properties, strict=True):
            if not one.change:
                continue
            for key in before["r"] | after["r"]:
                allows = next(test for text, test in CHANGES.items() if text in _text_of(rule))
                old, new = before["r"].get(key), after["r"].get(key)
                if old != new and not allows(old, new):
                    self.broken.add(rule.name)
                    violation = Fact(one.violation, scope="changes").at(step.result)
                    yield t.substitute(violation, KEY, _key(key))

    def _is_possible(self, formula: t.Term) -> bool:
        if formula.op == "constant":
            return formula is t.TRUE
        formula = t.and_(formula, *_real_times(formula))
        self._solver.load(script_of(formula, self._model.context.tables.by_name), [])
        return self._solver.check("true") != "unsat"


def _text_of(rule) -> str:
    return rule.span.source.text[rule.span.start : rule.span.end]


def _real_times(formula: t.Term) -> Iterator[t.Term]:
    for term in t.subterms([formula]):
        if type(term.data) is str and parse_datetime(term.data) == term.data:
            moment = round(datetime.fromisoformat(term.data).timestamp() * 1000)
            yield t.and_(is_time(term), t.eq(rank(term), t.number(1000 * moment)))  # microseconds


def _key(stored: str) -> t.Term:
    parts = [t.number(x) if type(x) is int else t.string(x) for x in decode_key(stored) or ()]
    return tuple_of(parts) if parts else t.string(stored)


def _state(rows: Rows) -> State:
    state = BEFORE.emptied(rows)
    for name, table in rows.items():
        for key, value in table.items():
            layer = written(state.layer(name), t.TRUE, _key(key), _value(value))
            state = state.with_layer(name, layer)
        state = state.with_layer(name, _committed(state.layer(name)))
    return state


def _committed(layer: Layer) -> Layer:
    return lambda path, part, *rest: t.FALSE if part == WRITTEN else layer(path, part, *rest)


def _value(real: object) -> v.Value:
    return replace(_content(real), identified=t.TRUE, identity=t.string(_identity(real)))


def _identity(real: object) -> str:
    return json.dumps(real, sort_keys=True, default=repr)


def _content(real: object) -> v.Value:
    match real:
        case None:
            return v.NULL
        case bool():
            return v.of_bool(t.boolean(real))
        case int():
            return v.of_int(real)
        case Decimal():
            return v.of_fraction(v.DECIMAL, Fraction(real))
        case float() if math.isnan(real):
            return v.Value({v.FLOAT: t.TRUE}, t.real(t.ZERO), nan=t.TRUE)
        case float():
            return v.of_fraction(v.FLOAT, Fraction(max(-1e308, min(real, 1e308))))
        case str():
            return v.of_string(real)
        case Variant():
            return v.of_variant(real.name, {k: _value(item) for k, item in real.payload.items()})
        case list():
            return v.of_elements([_value(item) for item in real])
        case dict():
            return v.of_map({k: _value(item) for k, item in real.items()}, t.number(len(real)))
    raise AssertionError(real)


def _matches(value: v.Value, real: object, kind: str = "slot") -> t.Term:
    """Return the condition that a symbolic value is a real one."""
    known = _value(real)
    (name,) = known.cases
    parts = {v.BOOL: ["truth"], v.STRING: ["atom"], v.LIST: ["size"], v.MAP: ["size"]}
    parts |= {v.INT: ["number"], v.DECIMAL: ["number"], v.FLOAT: ["number", "nan"], v.UNIT: []}
    parts |= {v.VARIANT: ["atom"]}
    parts |= {v.MAP: []} if kind == "jobs" else {}  # Nothing can count the arguments of a job.
    claims = [t.eq(getattr(value, part), getattr(known, part)) for part in parts[name]]
    if name in v.COMPOSITES:
        claims.append(t.implies(value.identified, t.eq(value.identity, known.identity)))
    if isinstance(real, dict):
        claims += (_matches(v.field_of(value, key), real.get(key)) for key in (*real, "n", "s"))
    if isinstance(real, Variant):
        claims += (_matches(v.field_of(value, key), item) for key, item in real.payload.items())
    if isinstance(real, list):
        for item in real:
            position = t.apply(t.Symbol("unknown", f"position {next(_POSITIONS)}"), "String")
            claims += (value.member(position), _matches(v.item_of(value, position), item))
    return t.and_(value.is_(name), *claims)


_POSITIONS = count()
