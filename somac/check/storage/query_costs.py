"""The cost verdict of each handler, and the checks of `[scan]`, `[bounded]` and sort keys."""

from collections.abc import Iterator
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, per_program
from ...plan.costs import CHOSEN, ENTRIES, NO_RANGE, ProgramCosts, costs_for
from ...plan.pipelines import pipelines_of
from ...plan.program_plans import plans_of
from ...plan.verdicts import Cause, Cost, Growth, Verdict
from ...resolve.access.policies import policies_of
from ...resolve.access.tenants import tenant_code
from ...resolve.annotations.routes import (
    START_HOOKS,
    is_published,
    is_redraw_handler,
    is_server_hook,
)
from ...resolve.annotations.scale_settings import BOUNDED, SCAN
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.jobs import internal_handlers
from ...resolve.code.page_parts import only_draws
from ...typecheck.rules.orders import KEYED
from ..context import CheckContext, diagnose, error
lazy from ...plan.read_plans import read_plan


def costs_of(program: Program) -> ProgramCosts:
    """Return the program's costs, for every combination of optional conditions."""
    return costs_for(plans_of(program))


@per_program
def _warning_costs(program: Program) -> ProgramCosts:
    return ProgramCosts(plans_of(program), warnings_only=True)


def cost_of_call(program: Program, body: Body) -> Cost:
    """Return the cost of a handler or timer as it is shown, with its statement on PostgreSQL."""
    cost = costs_of(program).of(body)
    if cost.growth or not (cost.round_trips and body.handler):
        return cost
    is_called = id(body.root) not in internal_handlers(program)
    return replace(cost, has_statement=is_called and not isinstance(read_plan(program, body), str))


def cost_verdicts(program: Program) -> list[Verdict]:
    """Return the verdicts of the timers and handlers, except the helpers that are inlined."""
    costs = costs_of(program)
    policies = {id(one.body.root) for one in policies_of(program)}  # counted where they apply
    policies |= tenant_code(program)
    specs = [flow.spec for flow in program.workflows]
    jobs = {*spec.handlers.values() for spec in specs}
    jobs |= {name for spec in specs for step in spec.steps for name in step.handlers.values()}
    return [
        Verdict(
            body.cell.name,
            body.name,
            (body.handler or body.root).span,
            cost_of_call(program, body),
        )
        for body in costs.plans.bodies
        if body.is_entry and program.slots and id(body.root) not in policies
        if body.name in jobs or not program.is_generated(body.name)
        if not only_draws(program, body)
    ]


def check_queries(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the queries of each body, and the cost of each handler."""
    program, internal = context.program, internal_handlers(context.program)
    for body in call_graph(program).bodies:
        yield from _sort_keys(program, body)
        if body.handler is None or not body.is_entry:
            continue
        is_served = body.name[0] != "_" and id(body.root) not in internal
        is_served &= is_published(body.handler) or body.name not in ("run", *START_HOOKS)
        is_served |= is_server_hook(program, body.handler) or is_redraw_handler(
            program, body.handler
        )
        if BOUNDED in body.handler.annotations:
            yield from _unbounded(program, body)
        elif is_served and context.warns:
            yield from _scans(program, body)


def _scans(program: Program, body: Body) -> Iterator[Diagnostic]:
    # The cases of one query may differ only in their advice.
    causes = {x._replace(advice=""): x for x in _warning_costs(program).of(body).causes}
    for cause in causes.values():
        if cause.warns:
            work = "visit all of them" if ENTRIES in cause.text else "read all of its rows"
            message = f"handler '{body.name}' {cause.text}: a request may {work}"
            fix = f"{_remedy(cause)}, or acknowledge the scan with `[{SCAN}]` on '{body.name}'"
            if cause.span.text == "lookup":  # the handlers that use it are generated
                message = f"this lookup {cause.text}: a request may {work}"
                fix = f"give it the option `search(field)`, or acknowledge the scan with `{SCAN}`"
            yield diagnose("A470", message, n.Node(span=cause.span), fix)


def _remedy(cause: Cause) -> str:
    if cause.advice:
        return cause.advice
    if cause.text.endswith(NO_RANGE):
        return (
            "compare a field with the caller in the policy, filter with `==` by each field that the"
            " policy looks up"
        )
    if cause.text.endswith(CHOSEN):
        return "give the parameter a maximum, as in `limit: Int [ge(0), le(100)]`"
    if ENTRIES in cause.text:
        return "narrow the range, keep a running total in a slot"
    if cause.is_hidden:
        return "use a Map that has this value as its key"
    if cause.growth is Growth.PAGE:
        return "repeat it with a `for` over a `range` of fixed length"
    return "read a page with `filter` and `take(n)` before using the rows"


def _unbounded(program: Program, body: Body) -> Iterator[Diagnostic]:
    causes = [cause for cause in costs_of(program).of(body).causes if not cause.is_accepted]
    if not causes:
        return
    cause = max(causes, key=lambda x: (not x.is_hidden, x.growth))
    problem, fix = f"it {cause.text}", f"{_remedy(cause)}, or remove `{BOUNDED}`"
    if not cause.growth:
        problem = f"only {cause.text}: a negative count selects all rows"
        fix = "constrain the parameter, as in `limit: Int [ge(0), le(100)]`, or use `clamp`"
    message = f"handler '{body.name}' is [{BOUNDED}], but {problem}"
    yield error("E471", "other", message, n.Node(span=cause.span), fix)


def _sort_keys(program: Program, body: Body) -> Iterator[Diagnostic]:
    code = pipelines_of(program).code
    for node in code.resolution.nodes(body):
        name, args = code.builtin(body, node)
        if name not in KEYED:
            continue
        for key in args[1:]:
            function = code.function(body, key)
            if function and code.effects_in(body, function) & Effect.CHANGES:
                message = f"a key of `{name}` must not change anything"
                yield error("E472", "other", message, key, "compute the keys with `map` first")
