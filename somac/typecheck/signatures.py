"""What the checker knows about a handler from the rest of the program."""

from functools import cached_property

from ..frontend import nodes as n
from ..frontend.declarations.absent_callers import has_policy_copy
from ..frontend.program import Program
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
        self.program = program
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

    def result(self, body: Body) -> Type:
        """Return the type of a call of `body`."""
        return self.results.get(id(body.root)) or self.declarations.result(body)

    @cached_property
    def generic(self) -> Declarations:
        """The declarations in which a type parameter is a type of its own."""
        return Declarations(self.program, has_variables=True)

    def is_job(self, body: Body) -> bool:
        """Return whether a handler runs as a job, which reports a failure as `{ error }`."""
        return id(body.root) in self._jobs or is_outside(body)

    def is_called_indirectly(self, body: Body) -> bool:
        """Return whether a handler gets arguments that no call site converts for it."""
        return any(edge.kind != "call" for edge in self.graph.callers(body))

    def omits(self, body: Body) -> bool:
        """Return whether an endpoint may return wider records, because the rest is dropped."""
        return not self._is_helper(body)

    def _is_helper(self, body: Body) -> bool:
        return id(body.handler) in self._unrouted or body.name.startswith("_")

    @cached_property
    def _unrouted(self) -> set[int]:
        return set(map(id, unrouted_handlers(self.program)))

    def is_authenticated(self, body: Body) -> bool:
        """Return whether every request that reaches a handler has a user."""
        return id(body.root) not in self._anonymous

    @cached_property
    def _jobs(self) -> set[int]:
        return {id(job.callee.root) for job in job_calls(self.program) if job.callee}

    @cached_property
    def _anonymous(self) -> set[int]:
        policies = {id(one.body.root): one.is_public for one in policies_of(self.program)}
        if tenant := tenant_of(self.program):
            policies |= {id(body.root): False for body in (tenant.role, tenant.test)}

        def needs_user(handler: n.Handler) -> bool:
            access = access_of(handler)
            return access is not None and bool(access.user or access.roles)

        def is_open(body: Body) -> bool:
            if id(body.root) in policies:
                return policies[id(body.root)]
            if body.handler is None or not self.program.requests(body.handler):
                return False
            routes = routes_rejected_to(self.program, body.handler)
            if not (all(map(needs_user, routes)) or body.handler.routes):
                return True
            is_called = routes or self.graph.callers(body) or has_policy_copy(body.cell, body.name)
            return not (needs_user(body.handler) or (self._is_helper(body) and is_called))

        def callees(body: Body) -> list[Body]:
            called = self.graph.callees(body)
            return [x for x in called if not (x.handler and x.handler.page_role == n.USERS_CHECKS)]

        reached = self.graph.reachable(filter(is_open, self.graph.bodies), callees)
        return {id(body.root) for body in reached}
