"""What the checker knows about a handler from the rest of the program."""

from collections.abc import Callable
from typing import Any

from ..frontend import nodes as n
from ..frontend.declarations.absent_callers import has_policy_copy
from ..frontend.program import Program, per_program, tracked
from ..resolve.access.policies import policies_of
from ..resolve.access.tenants import tenant_of
from ..resolve.annotations.access_control import access_of
from ..resolve.annotations.routes import routes_rejected_to, unrouted_handlers
from ..resolve.code.bodies import Body
from ..resolve.code.callgraph import call_graph
from ..resolve.code.jobs import is_outside, job_calls
from .declarations import Declarations
from .model import Type


class Signatures:
    """The result types of handlers, and how the handlers are reached. Keys are ids of roots."""

    def __init__(self, program: Program) -> None:
        self.program, self.analyses = program, program.analyses
        self.declarations = Declarations(program)
        self.graph = call_graph(program)
        self.results: dict[int, Type] = {}
        self.layouts: dict[int, object] = {}  # of the results that no declared type describes
        self.unchecked: set[int] = set()  # generic bodies that may pass off an `Any` as a `T`
        self.generic_results: dict[int, Type] = {}  # in terms of their type parameters
        self.passed_off: dict[int, n.Node] = {}  # an untyped value that such a body takes for a `T`
        self.sending: set[int] = set()  # the generic bodies that may send a value as `Any`
        self.responding: set[int] = set()  # the bodies that may build an HTTP response
        self.deleted: dict[int, set[str]] = {}  # the slots from which each body may delete
        self.typings: dict[int, Callable[[], object]] = {}
        """The analysis that has filled these tables for each body."""

    @property
    def tables(self) -> tuple[dict[int, Any] | set[int], ...]:
        """All that the check of a body tells its callers."""
        flags = self.unchecked, self.sending, self.responding
        return (
            self.results,
            self.layouts,
            self.generic_results,
            self.passed_off,
            self.deleted,
            *flags,
        )

    def result(self, body: Body) -> Type:
        """Return the type of a call of `body`."""
        if typing := self.typings.get(id(body.root)):
            typing()  # so that the running analysis depends on it
        return self.results.get(id(body.root)) or self.declarations.result(body)

    @property
    def generic(self) -> Declarations:
        """The declarations in which a type parameter is a type of its own."""
        return _generic_declarations(self.program)

    @tracked
    def is_job(self, body: Body) -> bool:
        """Return whether a handler runs as a job, which reports a failure as `{ error }`."""
        return id(body.root) in _jobs(self.program) or is_outside(body)

    @tracked
    def is_called_indirectly(self, body: Body) -> bool:
        """Return whether a handler gets arguments that no call site converts for it."""
        return any(edge.kind != "call" for edge in self.graph.callers(body))

    @tracked
    def is_called(self, body: Body) -> bool:
        """Return whether any code but tests calls a handler."""
        return any(not edge.caller.is_test for edge in self.graph.callers(body))

    @tracked
    def always_fails(self, body: Body) -> bool:
        """Return whether a handler only rejects its caller, by `require false else …`."""
        return any(isinstance(first, n.Fail) for first in body.block.statements[:1])

    def omits(self, body: Body) -> bool:
        """Return whether an endpoint may return wider records, because the rest is dropped."""
        return not _is_helper(self.program, body)

    @tracked
    def is_authenticated(self, body: Body) -> bool:
        """Return whether every request that reaches a handler has a user."""
        return id(body.root) not in _anonymous(self.program)


@tracked
def _generic_declarations(program: Program) -> Declarations:
    return Declarations(program, has_variables=True)


def _is_helper(program: Program, body: Body) -> bool:
    return id(body.handler) in _unrouted(program) or body.name.startswith("_")


@per_program
def _unrouted(program: Program) -> set[int]:
    return set(map(id, unrouted_handlers(program)))


@per_program
def _jobs(program: Program) -> set[int]:
    return {id(job.callee.root) for job in job_calls(program) if job.callee}


@per_program
def _anonymous(program: Program) -> set[int]:
    graph = call_graph(program)
    policies = {id(one.body.root): one.is_public for one in policies_of(program)}
    if tenant := tenant_of(program):
        policies |= {id(body.root): False for body in (tenant.role, tenant.test)}

    def needs_user(handler: n.Handler) -> bool:
        access = access_of(handler)
        return access is not None and bool(access.user or access.roles)

    def is_open(body: Body) -> bool:
        if id(body.root) in policies:
            return policies[id(body.root)]
        if body.handler is None or not program.requests(body.handler):
            return False
        routes = routes_rejected_to(program, body.handler)
        if not (all(map(needs_user, routes)) or body.handler.routes):
            return True
        is_called = routes or graph.callers(body) or has_policy_copy(body.cell, body.name)
        return not (needs_user(body.handler) or (_is_helper(program, body) and is_called))

    def callees(body: Body) -> list[Body]:
        called = graph.callees(body)
        return [x for x in called if not (x.handler and x.handler.page_role == n.USERS_CHECKS)]

    return {id(body.root) for body in graph.reachable(filter(is_open, graph.bodies), callees)}
