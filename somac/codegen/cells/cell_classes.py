"""Collects what the templates render for a cell: declarations and lowered methods."""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, count
from typing import NamedTuple

from somart.core.model.program_spec import STRAIGHT_METHOD
from somart.core.model.read_plan import CALL, SEARCH_OPERAND
from somart.core.model.slot_properties import MILLISECONDS
from somart.core.values.each_steps import Loop

from ...check.storage.affinity import affinity_of
from ...check.storage.slot_properties import has_retention
from ...compiled_program import Purpose
from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.program_scale import is_local
from ...frontend.expansion.builtin_types import has_int_keys, tuple_key
from ...frontend.program import Program, handlers_of, per_program, python_of, sections
from ...frontend.source import Span
from ...frontend.syntax.printer import expr_text, params_text
from ...plan.isolated_cells import plans_for
from ...plan.pipelines import Instance
from ...plan.read_tracing import EARLY_BUILTINS
from ...resolve.access.tenant_scopes import tenant_scope
from ...resolve.annotations.access_control import enforced_access, names_of
from ...resolve.annotations.rate_limits import rate_limits_of
from ...resolve.annotations.routes import (
    EMBED,
    ERROR_HANDLER,
    FORM,
    LOGIN_PAGE,
    has_effects,
    max_body_of,
    redraw_handler,
    route_of,
    status_of,
    tag_of,
)
from ...resolve.annotations.scale_settings import is_shared, scale_of, shards_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.annotations.unique_fields import can_enforce_unique, unique_fields
from ...resolve.annotations.wire_options import parameter_sources
from ...resolve.code.bodies import handler_bodies
from ...resolve.code.jobs import batched_jobs, is_outside, is_unique
from ...resolve.data_flow.state_exits import jobs_by_state, timeout_identity
from ...resolve.stored.runtime_types import runtime_type
from ...resolve.stored.stored_names import stored_name, stored_names
from ...resolve.web.error_statuses import rolls_back_on_error
from ...resolve.web.progress_streams import stream_calls
from ...resolve.web.served_handlers import is_served, only_fetches
from ...typecheck import infer
from ...workflows.encryption import job_protection
from ..analysis.proved_results import ResultProofs
from ..descriptions.migrations import Migration, drops_workflow, migrations_of
from ..descriptions.parameter_facts import declared_param
from ..descriptions.policies import policy_specs, runs_as
from ..descriptions.row_bounds import may_read_much, row_bound
from ..lowering import (
    SNAPSHOT,
    ModuleContext,
    RoutineLowering,
    StraightLineLowering,
)
from ..lowering.query_methods import QueryMethod
from ..naming.routines import Routine
from ..python.code_writer import CodeLine, CodeWriter, Method
from ..python.literals import value_of
from ..python.py_expr import RETURN, PyExpr
from ..python.unused_variables import mark_unused
from .rules import RuleLowering, spec_text
from .scenario_lowering import ScenarioLowering
lazy from ...workflows.conditions import with_conditions

_DECLARATION = re.compile(r"(?:on|workflow)\s+(\w+)")

Property = tuple[object, ...]
"""The name of a slot's or a state machine's property, followed by its arguments."""


class Slot(NamedTuple):
    span: Span
    attribute: str
    name: str
    type: str
    properties: list[Property]
    shared: bool
    layout: str  # the expression for the other keywords of `SlotDecl`, which the compiler derived


class Transition(NamedTuple):
    source: str
    target: str
    guard: str | None  # the name of a method
    effect: str | None


class StateMachine(NamedTuple):
    span: Span
    attribute: str
    name: str
    initial: str
    transitions: list[Transition]
    properties: list[Property]
    shared: bool
    table: str | None
    renamed: dict[str, str]
    awaited: dict[str, list[str]]


class Invariant(NamedTuple):
    span: Span
    slots: list[str]
    source: str
    method: Method


class Handler(NamedTuple):
    span: Span
    name: str
    title: str
    declared_params: list[str]
    declared: dict[str, object]  # the keywords of `@handler`
    facts: dict[str, object]  # the fields of `HandlerInfo` that the compiler derived
    is_written: bool  # in the source, rather than generated for a policy, migration or workflow
    method: Method


class Timer(NamedTuple):
    span: Span
    keyword: str  # "every" or "after"
    milliseconds: int
    calendar: n.Calendar | None
    state: str | None
    method: Method
    digest: str
    changes_state: bool


class TransitionHook(NamedTuple):
    span: Span
    keyword: str  # "guard" or "effect"
    transition: n.Transition
    method: Method


class PropertyTest(NamedTuple):
    span: Span
    name: str
    variable: str
    low: int
    high: int
    cases: int | None
    type: str | None  # None for Int
    method: Method
    decorator: str = "test_property"


class BlockTest(NamedTuple):
    span: Span
    name: str
    method: Method
    decorator: str = "test_block"


class CellClass(NamedTuple):
    span: Span
    class_name: str
    name: str
    path: str
    kind: str
    children: list[str]
    enqueues_jobs: bool
    counters: list[str]  # of the cells from which its handlers have moved
    has_unique_jobs: bool  # or jobs with `each`, which need the status table too
    secret_jobs: str
    has_streams: bool
    rejected_to: dict[str, str]
    login_page: str
    loops: list[str]  # the methods of the handlers and timers that may compute for long
    scale: dict[str, object] | None
    shareable: bool
    is_local: bool
    migrations: list[Migration] | None
    workflows: list[str]  # the expression of each `WorkflowSpec`
    machines: list[StateMachine]
    policies: list[str]  # the expression of each `PolicySpec`
    # The others need the plans of the queries, or are lowered code.
    slots: Sequence[Slot] = ()
    invariants: Sequence[Invariant] = ()
    rules: RuleLowering | None = None
    handlers: Sequence[Handler] = ()
    copies: Sequence[Method] = ()  # of the helpers that take or return a query
    straight_line: Sequence[tuple[Span, Method]] = ()
    in_place_helpers: Sequence[tuple[Span, Method]] = ()
    timers: Sequence[Timer] = ()
    continuations: Mapping[str, tuple[Loop, Method]] = {}  # by digest
    transition_hooks: Sequence[TransitionHook] = ()
    tests: Sequence[PropertyTest | BlockTest] = ()
    scenario_helpers: Sequence[tuple[Span, Method]] = ()
    key_methods: Mapping[str, Method] = {}
    queries: Sequence[QueryMethod] = ()

    @property
    def base_name(self) -> str:
        """The name of the base class in the private module. No cell's class starts with `_`."""
        return f"_{self.class_name}Base"

    def runtime_names(self) -> set[str]:
        """Return the names that the template needs from the runtime, apart from method bodies."""
        declarations: list[Slot | StateMachine] = [*self.slots, *self.machines]
        drops = [*one.drops for one in self.migrations or ()]
        methods = self.invariants, self.handlers, self.timers, self.transition_hooks, self.tests
        needed = {
            "Cell": True,
            "ScaleSpec": self.scale is not None,
            "MigrationSpec": self.migrations,
            "ConversionSpec": any(one.conversions for one in self.migrations or ()),
            "DropSpec": drops,
            "BackfillSlotSpec": any(x.backfill_slots for x in self.migrations or ()),
            "WorkflowSpec": self.workflows,
            "StepSpec": self.workflows,
            "SlotDecl": self.slots,
            "MachineDecl": self.machines,
            "TransitionSpec": any(machine.transitions for machine in self.machines),
            "Prop": any(declaration.properties for declaration in declarations)
            or any(drop.properties for drop in drops),
            "Calendar": any(timer.calendar for timer in self.timers),
            "Value": any(methods) or (self.rules and self.rules.methods) or self.scenario_helpers,
            "invariant": self.invariants,
            "handler": self.handlers,
        }
        return {
            *(name for name, used in needed.items() if used),
            *(timer.keyword for timer in self.timers),
            *(test.decorator for test in self.tests),
        }


class CellLowering:
    """Lowers one cell to a `CellClass`. Its interior cells are classes of their own.

    `declarations` is that class without its slots and its code, which take far longer.
    """

    def __init__(self, module: ModuleContext, cell: n.Cell) -> None:
        self._module = module
        self._routines = module.routines
        self.cell = cell
        self._has_code = module.purpose is not Purpose.SCHEMA
        self._names = module.routines.names.of(cell)
        self._stored = stored_names(module.routines.program)
        self._continuations: dict[str, tuple[Loop, Method]] = {}
        self._loops: list[str] = []
        self._result_proofs = ResultProofs(module.routines, module.kinds)
        key = "Value" if self._routines.has_tuple_keys else "str"
        self._invariant_params = ("_slot_len: int", "_slot_name: str", f"_key: {key}")
        self.declarations = self._declare()

    def _declare(self) -> CellClass:
        cell = self.cell
        children = [*section.cells for section in sections(cell, n.Interior)]
        enqueuing = list(self._laters())
        routes = [handler for handler in handlers_of(cell).values() if handler.routes]
        return CellClass(
            span=cell.span,
            class_name=self._names.class_name,
            name=cell.name,
            path=self._stored.path(cell),
            kind=cell.kind,
            children=[self._routines.names.of(child).class_name for child in children],
            enqueues_jobs=bool(enqueuing) or drops_workflow(cell),
            counters=self._former_cells(),
            has_unique_jobs=any(map(is_unique, enqueuing))
            or any(owner is cell for owner, _ in batched_jobs(self._routines.program)),
            secret_jobs=job_protection(self._routines.program, cell),
            has_streams=any(stream_calls(self._routines.resolution, cell)),
            rejected_to={x.name: page.name for x in routes if (page := redraw_handler(cell, x))},
            login_page=next((x.routes[0].path for x in routes if LOGIN_PAGE in x.annotations), ""),
            loops=self._loops,
            scale=self._scale(),
            shareable=is_shared(self._routines.program, self.cell),
            is_local=is_local(cell),
            migrations=migrations_of(self._routines, cell, self._module.plans),
            workflows=_workflow_specs(self._routines.program, cell),
            machines=list(self._machines()),
            policies=[spec_text(self._module, x) for x in policy_specs(self._routines, cell)],
        )

    def lower(self) -> CellClass:
        cell = self.cell
        return self.declarations._replace(
            slots=list(self._slots()),
            invariants=list(self._invariants()),
            rules=RuleLowering(self._module, cell, self._invariant_params),
            handlers=[
                self._handler(name, handler)
                for name, handler in handlers_of(cell).items()
                if not isinstance(handler, n.ScenarioHelper)
            ],
            copies=list(self._copies()),
            straight_line=list(self._straight_line()),
            timers=list(self._timers()),
            continuations=self._continuations,
            transition_hooks=list(self._transition_hooks()),
            tests=list(self._tests()) if cell.kind == "test" and self._has_code else [],
            scenario_helpers=list(self._scenario_helpers()) if self._has_code else [],
            in_place_helpers=list(self._module.in_place_helpers.get(id(cell), {}).values()),
            key_methods=self._module.key_methods.get(id(cell), {}),
            queries=list(self._module.queries_of(cell).by_name.values()),
        )

    # --- declarations ---

    def _laters(self) -> Iterator[n.Later]:
        """Yield the cell's `later`s, and those of handlers that have left their jobs here."""
        path, stored = self._stored.path(self.cell), self._stored
        moved = [
            handler
            for cell, handler in _renamed_handlers(self._routines.program)
            if stored.home(cell, handler) == path
        ]
        own = [section for section in self.cell.sections if not isinstance(section, n.Interior)]
        for root in (*own, *moved):
            yield from (node for node in walk(root) if isinstance(node, n.Later))

    def _former_cells(self) -> list[str]:
        handlers = handlers_of(self.cell).values()
        homes = {self._stored.home(self.cell, handler) for handler in handlers}
        return sorted(homes - self._stored.cells.keys())

    def _former(self, member: n.Slot | n.Machine | n.Handler) -> str | None:
        return None if member.was is None else self._stored.of(self.cell, member)

    def _scale(self) -> dict[str, object] | None:
        scale = scale_of(self.cell)
        if scale is None:
            return None
        strings = ("shard", "consistency", "memory", "disk")
        found = {key: str(value) if key in strings else value for key, value in scale.items()}
        shards = shards_of(self.cell)
        return {**found, **({"shards": shards} if shards[1:] else {})}

    def _slots(self) -> Iterator[Slot]:
        declared = [*memory.slots for memory in sections(self.cell, n.Memory)]
        last = {slot.name: slot for slot in declared}  # the last declaration of a name counts
        for slot in declared:
            if last[slot.name] is slot:
                program, shared = self._routines.program, self._routines.shares(self.cell, slot)
                implied = [(name,) for name in slot_annotations(program, slot).implied]
                enforced = scale_of(self.cell) is None or can_enforce_unique(self.cell, shared)
                unique = unique_fields(program, slot) if enforced else ()
                yield Slot(
                    slot.span,
                    self._names.slots[slot.name],
                    slot.name,
                    runtime_type(slot.type),
                    [*map(_property, slot.properties), *implied],
                    shared,
                    self._slot_layout(slot, unique),
                )

    def _slot_layout(self, slot: n.Slot, unique: Sequence[Sequence[str]]) -> str:
        program = self._routines.program
        layout = {
            "table": self._former(slot),
            "tuple_key": tuple_key(slot),
            "int_keys": has_int_keys(program, slot.type),
            "unique": unique,
        }
        name = f"{self.cell.name}.{slot.name}"
        if not self._has_code:
            return self._module.plans.layout(name, layout, (), {})
        plans, declared = plans_for(program, self.cell), (self.cell, slot)
        indexes = plans.layout(declared).indexes
        return self._module.plans.layout(name, layout, indexes, plans.packaged(declared))

    def _machines(self) -> Iterator[StateMachine]:
        numbers = count(1)
        seen: set[str] = set()
        for machine in sections(self.cell, n.Machine):
            transitions = [
                Transition(
                    edge.source,
                    edge.target,
                    None if edge.guard is None else f"_guard_{number}",
                    None if edge.effect is None else f"_effect_{number}",
                )
                for edge, number in zip(machine.transitions, numbers, strict=False)
            ]
            if machine.name not in seen:
                seen.add(machine.name)
                yield StateMachine(
                    machine.span,
                    self._names.machines[machine.name],
                    machine.name,
                    machine.initial,
                    transitions,
                    [*map(_property, machine.properties)],
                    shared=is_shared(self._routines.program, self.cell),
                    table=self._former(machine),
                    renamed={one.name: stored_name(one) for one in machine.renamed},
                    awaited=jobs_by_state(self._routines.program, self.cell, machine),
                )

    # --- methods ---

    def _method(self, name: str, params: Sequence[str], routine: Routine, span: Span) -> Method:
        return Method(name, params, self._body(routine, span), routine.is_async)

    def _note_loops(self, method: Method, routine: Routine) -> None:
        if routine in self._routines.looping:
            self._loops.append(method.name)

    def _body(self, routine: Routine, span: Span, copy: Instance | None = None) -> list[CodeLine]:
        out = CodeWriter(span)
        if not self._has_code:
            out.add('raise RuntimeError("this program was compiled only for its schema")')
            return out.lines
        free_temporaries = routine.names.checkpoint()
        lowering = RoutineLowering(self._module, routine, out, copy)
        lowering.begin()
        lowering.convert_parameters()
        lowering.key_methods.begin_handler()
        if isinstance(routine.body, n.Block):
            lowering.block(routine.body.statements, RETURN)
        else:
            out.span = routine.body.span
            lowering.deliver_expr(routine.body, RETURN)
        for loop, method in lowering.continuations.items():
            lines = list(method.body)
            mark_unused(lines, routine)
            self._continuations[loop.digest] = loop, method._replace(body=lines)
        mark_unused(out.lines, routine)
        free_temporaries()  # so that its straight-line code lowers each query alike
        return out.lines

    def _handler(self, name: str, handler: n.Handler) -> Handler:
        routine = self._routines.of(handler.body)
        public = self._names.handlers[name]
        params = self._module.parameters.of(routine, self._module.use)
        result = self._module.parameters.types.result(routine)
        self._module.annotations.update(
            self._module.parameters.annotations(routine).values(), [result]
        )
        method = self._method(public, params, routine, handler.span)._replace(result=result)
        self._note_loops(method, routine)
        return Handler(
            span=handler.span,
            name=name,
            title=f"{name}({params_text(handler.params)})",
            declared_params=[
                declared_param(param, self._routines.program) for param in handler.params
            ],
            declared=self._declared_options(handler, routine),
            facts=self._handler_facts(handler, routine),
            is_written=_is_written(handler),
            method=method,
        )

    def _copies(self) -> Iterator[Method]:
        for copy, name in self._routines.copies.items():
            if copy.body.cell is self.cell:
                routine = self._routines.of(copy.body.root)
                params = self._module.parameters.of(routine, self._module.use)
                lines = self._body(routine, routine.body.span, copy=copy)
                yield Method(name, params, lines, routine.is_async)

    def _straight_line(self) -> Iterator[tuple[Span, Method]]:
        """Yield the straight-line code of handlers, helpers and policies, and of their copies."""
        module, routines = self._module, self._routines
        own = (routines.of(body.root) for body in handler_bodies(self.cell))
        for instance in chain.from_iterable(map(module.straight_line.instances_of, own)):
            routine = routines.of(instance.body.root)
            assert routine.handler is not None
            copy = instance if instance in routines.copies else None
            name = routines.copies[copy] if copy else self._names.handlers[routine.name]
            out = CodeWriter(routine.handler.span)
            lowering = StraightLineLowering(module, routine, out, copy)
            lowering.begin()
            lowering.convert_parameters()
            lowering.block(routine.handler.body.statements, RETURN)
            mark_unused(out.lines, routine)
            params = [f"{SNAPSHOT}: {module.use('std')}.Snapshot"]
            params += module.parameters.of(routine, module.use, is_typed=False)
            yield routine.handler.span, Method(STRAIGHT_METHOD + name, params, out.lines)

    def _declared_options(self, handler: n.Handler, routine: Routine) -> dict[str, object]:
        """Return the keywords of `@handler`: its route, its result and who may call it."""
        access, function = enforced_access(self._routines.program, handler), python_of(handler)
        route, is_inferred = route_of(handler), self._module.responses.is_inferred(routine)
        return {
            "http_route": route and f"{route.method} {route.path}",
            "status": status_of(handler),
            "embed": route and EMBED in handler.annotations,
            "form": route and FORM in handler.annotations,
            "tag": route and tag_of(self.cell, handler),
            "max_body": route and max_body_of(handler),
            "page": route and handler.page_role and route.method.lower(),
            "effects": has_effects(handler),
            "rate_limits": tuple(
                map(tuple, rate_limits_of(self._routines.program, self.cell, handler))
            ),
            "error_handler": ERROR_HANDLER in handler.annotations,
            "returns": None if is_inferred else self._result_type(routine),
            "user": access and access.user,
            "roles": access and access.roles,
            "signed": access and access.signed,
            "also": access
            and [{"roles": any_of.roles, "signed": any_of.signed} for any_of in access.also],
            "outside": is_outside(routine.source),
            "was": self._former(handler),
            "python": function and ("process" if function.process else "thread"),
            "raises": names_of(handler, "raises"),
        }

    def _handler_facts(self, handler: n.Handler, routine: Routine) -> dict[str, object]:
        """Return what the analyses found out about a handler's response and how it runs."""
        program, responses = self._routines.program, self._module.responses
        if not self._has_code:
            return {"runs_as": runs_as(self._routines, routine.source)}
        facts = {
            "returns": responses.is_inferred(routine) and self._result_type(routine),
            "shape": responses.shape(routine),
            "inferred": responses.is_inferred(routine),
            "responses": responses.of(routine),
            "bodies": responses.bodies(routine),
            "events": responses.events(routine),
            "requests": program.requests(handler),
            "memory_only": routine.is_async and not routine.outside,
            "steps": routine.in_steps,
            **self._serving_facts(handler, routine),
            "affinity": affinity_of(program, routine.source),
            "runs_as": runs_as(self._routines, routine.source),
            "tenant_scope": tenant_scope(program, routine.source),
            "sources": {
                name: source
                for name, source in parameter_sources(program, handler).items()
                if source != ("", name)
            },
            "layout": infer(program).signatures.layouts.get(id(handler.body)),
            "read_plan": (read_plan := self._read_plan(routine)),
            "grows": read_plan and may_read_much(program, routine.source),
            "straight_line": (is_straight := self._module.straight_line.starts(routine)),
            "proved_result": is_straight and self._result_proofs.is_proved(routine),
            "row_bound": row_bound(program, routine.source),
        }
        given = {name: value for name, value in facts.items() if value}
        return given if routine.changes else {**given, "changes": False}

    def _serving_facts(self, handler: n.Handler, routine: Routine) -> dict[str, bool]:
        """Return who can call a handler, and what limits the effects of such a call."""
        program, body = self._routines.program, routine.source
        is_inner, has_clients = (
            id(handler.body) in self._routines.inner,
            is_served(program, handler),
        )
        is_named = has_clients and not handler.routes
        return {
            "inner": is_inner,
            "unserved": not (has_clients or is_inner or handler.name.startswith("_")),
            "only_fetches": is_named and routine.changes and only_fetches(program, body),
            "rolls_back_on_error": rolls_back_on_error(program, body),
        }

    def _result_type(self, routine: Routine) -> str | None:
        returns = self._module.responses.value(routine)
        return None if returns is None else runtime_type(returns)

    def _read_plan(self, routine: Routine) -> tuple[PyExpr, dict[str, PyExpr]] | None:
        """Return the `HandlerInfo.read_plan` of a handler that can be called from outside."""
        if isinstance(terms := self._module.straight_line.plan(routine), str):
            return None
        called = {term.detail for term in terms if term.op == CALL}
        names = sorted(called & {*EARLY_BUILTINS, SEARCH_OPERAND})
        builtins = {name: PyExpr(f"{self._module.use('std')}.{name}") for name in names}
        decoder = self._module.plans.read_plan(f"{self.cell.name}.{routine.name}", terms)
        return PyExpr(decoder), builtins

    def _invariants(self) -> Iterator[Invariant]:
        numbers = count(1)
        params = self._invariant_params
        for memory in sections(self.cell, n.Memory):
            slots = [slot.name for slot in memory.slots]
            if not slots:
                continue  # no write can violate its invariants
            for expr in memory.invariants:
                routine = self._routines.of(expr)
                method = self._method(f"_invariant_{next(numbers)}", params, routine, expr.span)
                method = self._false_on_error(method, expr.span)
                yield Invariant(expr.span, slots, expr_text(expr), method)

    def _false_on_error(self, method: Method, span: Span) -> Method:
        """Make an error violate an invariant. The runtime would let the write pass."""
        out = CodeWriter(span)
        with out.suite("try:"):
            out.replay(list(method.body))
        with out.suite("except FAILURES as soma_error:"):
            out.add("return ops.violated(soma_error)")
        self._module.imports.update(("FAILURES", "ops"))
        return method._replace(body=out.lines)

    def _timers(self) -> Iterator[Timer]:
        """Yield timers in source order, which is also the order of those due at the same time."""
        numbers = {"every": count(1), "after": count(1)}
        for timer in self.cell.sections:
            if isinstance(timer, n.Every):
                keyword, calendar, state = "every", timer.calendar, None
            elif isinstance(timer, n.After):
                keyword, calendar, state = "after", None, timer.state
            else:
                continue
            name, params = f"_{keyword}_{next(numbers[keyword])}", ["_id: str"] if state else []
            method = self._method(name, params, self._routines.of(timer.body), timer.span)
            self._note_loops(method, self._routines.of(timer.body))
            identity = (
                timeout_identity(self._routines.program, timer.body) if state else ("", False)
            )
            yield Timer(timer.span, keyword, timer.milliseconds, calendar, state, method, *identity)

    def _transition_hooks(self) -> Iterator[TransitionHook]:
        params = ("_from: str", "_to: str", "_id: str")
        edges = (*machine.transitions for machine in sections(self.cell, n.Machine))
        for number, edge in enumerate(edges, 1):
            for keyword, body in (("guard", edge.guard), ("effect", edge.effect)):
                if body is not None:
                    routine = self._routines.of(body)
                    method = self._method(f"_{keyword}_{number}", params, routine, body.span)
                    yield TransitionHook(body.span, keyword, edge, method)

    # --- test cells ---

    def _tests(self) -> Iterator[PropertyTest | BlockTest]:
        """Yield the tests in source order, in which they are reported."""
        properties = count(1)
        for number, section in enumerate(self.cell.sections, 1):
            if isinstance(section, n.Test):
                method = self._scenario_method(f"_test_{number}", section)
                yield BlockTest(section.span, section.name, method)
            elif isinstance(section, n.PropertyTest):
                yield self._property_test(f"_property_{next(properties)}", section)

    def _scenario_helpers(self) -> Iterator[tuple[Span, Method]]:
        parameters = self._module.parameters
        for helper in sections(self.cell, n.ScenarioHelper):
            routine = self._routines.of(helper.body)
            self._module.annotations.update(parameters.annotations(routine).values())
            params = parameters.of(routine, self._module.use)
            name = self._names.handlers[helper.name]
            yield helper.span, self._scenario_method(name, helper, params)

    def _scenario_method(
        self, name: str, test: n.Test | n.ScenarioHelper, params: Sequence[str] = ()
    ) -> Method:
        out = CodeWriter(test.span)
        lowering = ScenarioLowering(self._module, self._routines.of(test.body), out)
        params = [f"{lowering.scenario}: Value", *params]
        lowering.begin()
        lowering.convert_parameters()
        lowering.block(test.body.statements, RETURN)
        mark_unused(out.lines, lowering.routine)
        return Method(name, params, out.lines)

    def _property_test(self, name: str, rule: n.PropertyTest) -> PropertyTest:
        routine = self._routines.of(rule.ensures)
        param = routine.names.of(routine.scopes.function.variables[0])
        method = self._method(name, [f"{param}: Value"], routine, rule.span)
        type_name = None if rule.type == "Int" else rule.type
        return PropertyTest(
            rule.span, rule.name, rule.variable, rule.low, rule.high, rule.count, type_name, method
        )


def _is_written(handler: n.Handler) -> bool:
    """Return whether the source declares a handler, with `on` or as the start of a workflow."""
    declaration = _DECLARATION.match(handler.span.source.text, handler.span.start)
    return declaration is not None and declaration[1] == handler.name


def _property(node: n.Property) -> Property:
    if has_retention(node):
        return node.name, value_of(node.args[0]), MILLISECONDS
    return (node.name, *map(value_of, node.args))


@per_program
def _renamed_handlers(program: Program) -> list[tuple[n.Cell, n.Handler]]:
    return [(c, h) for c in program.all_cells for h in handlers_of(c).values() if h.was]


def _workflow_specs(program: Program, cell: n.Cell) -> list[str]:
    if not (specs := program.workflows_of(cell).values()):
        return []
    return [repr(with_conditions(program, cell, spec)) for spec in specs]
