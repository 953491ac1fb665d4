"""Finds the code through which rights or protected data may pass where no policy applies.

These are only candidates. `somac/verify/search/access_search.py` looks for calls that use them.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.policies import READ
from ...frontend.program import Program, per_program
from ..annotations.access_control import ROLE, SIGNED, names_of
from ..code.bodies import Body
from ..code.effects import effects_of
from ..code.jobs import job_targets
from ..code.name_resolution import FoundSlot
from .defeated_checks import admits_any_user
from .policies import RowPolicy, bypasses, policies_of, restricting
from .rights import client_handlers
from .unchecked_code import policy_operations


class Grant(NamedTuple):
    """An `entry` that any user may call, and that writes a `slot` on which `policy` relies.

    It `is_unconditional` if it consults no other slot, such as one of invitations.
    """

    entry: Body
    slot: FoundSlot
    policy: RowPolicy
    is_unprotected: bool
    is_unconditional: bool


class Exposure(NamedTuple):
    """A client's `entry` that performs `operations` on a protected `slot` under a `bypass`.

    Unless it `is_immediate`, only its jobs do.
    """

    entry: Body
    bypass: Body
    slot: FoundSlot
    operations: frozenset[str]
    is_immediate: bool


class PolicyGaps(NamedTuple):
    """The candidates of a program.

    `bypasses` are pairs of an entry and a handler through which it reads hidden rows. `copies` are
    the unhidden slots that code with protected data writes, and `logins` the entries that check a
    password. `exposures` are those of calls that need no role, and `copied` the hidden slots whose
    data may reach the `copies`.
    """

    grants: list[Grant]
    bypasses: list[tuple[Body, Body]]
    copies: list[FoundSlot]
    logins: list[Body]
    exposures: Sequence[Exposure] = ()
    copied: Sequence[FoundSlot] = ()

    @property
    def may_leak(self) -> bool:
        return bool(self.bypasses or self.copies)

    @property
    def has_candidates(self) -> bool:
        return bool(self.grants or self.exposures or self.may_leak)


def policy_gaps(program: Program) -> PolicyGaps:
    """Return the candidates of a program that has policies."""
    effects, jobs, gaps = effects_of(program), job_targets(program), PolicyGaps([], [], [], [])
    graph = effects.graph

    def reached(*bodies: Body) -> list[Body]:
        return graph.reachable(bodies, lambda body: graph.callees(body) + jobs[id(body.root)])

    def hides(bodies: list[Body], wanted: Effect) -> bool:
        return any(restricting(program, slot) for _, slot in _slots(program, bodies, wanted))

    unguarded = [body for body in client_handlers(program) if not _needs_privilege(body)]
    for entry in (*unguarded, *(*jobs[id(x.root)] for x in reached(*unguarded))):
        bodies = reached(entry)
        exempt = [body for body in bodies if bypasses(body)]
        gaps.grants.extend(_grants(program, entry, reached(*exempt), entry in unguarded))
        gaps.bypasses.extend((entry, x) for x in exempt if hides(reached(x), Effect.READ_SLOT))
        if any(one.name == "check_password" for one in effects.in_bodies(bodies)):
            gaps.logins.append(entry)
    copied: list[FoundSlot] = []
    for bodies in (reached(body) for body in graph.bodies if body.is_entry):
        hidden = [x for x in _slots(program, bodies, Effect.ANY) if restricting(program, x[1])]
        written = _slots(program, bodies, Effect.WRITE_SLOT)
        copies = [x for x in written if not restricting(program, x[1])]
        if hidden:
            gaps.copies.extend(x for x in copies if x not in gaps.copies)
        # The slots of a workflow's runs are generated, and no handler returns their rows.
        if any(not slot.name.startswith("_") for _, slot in copies):
            copied += hidden
    exposures = [
        exposure
        for exposure in exposures_of(program)
        if exposure.is_immediate and not _needs_privilege(exposure.entry)
    ]
    return gaps._replace(exposures=exposures, copied=copied)


@per_program
def exposures_of(program: Program) -> list[Exposure]:
    """Return each use of a protected slot that a client can reach under `[bypass_policies]`."""
    graph = effects_of(program).graph
    jobs = job_targets(program)

    def successors(body: Body) -> list[Body]:
        return graph.callees(body) + jobs[id(body.root)]

    exposures = []
    for entry in client_handlers(program):
        called = {id(body.root) for body in graph.reachable([entry])}
        for bypass in filter(bypasses, graph.reachable([entry], successors)):
            for use in effects_of(program).in_bodies(graph.reachable([bypass], successors)):
                if use.slot and restricting(program, use.slot[1], writes=True):
                    is_immediate = {id(bypass.root), id(use.body.root)} <= called
                    operations = frozenset(policy_operations(use))
                    exposures.append(Exposure(entry, bypass, use.slot, operations, is_immediate))
    return exposures


def bypassing_routes(program: Program, policy: RowPolicy) -> list[str]:
    """Return the routes that, by the call graph, may do under a bypass what a policy restricts."""
    if policy.is_open:
        return []
    names = (
        f"{exposure.entry.cell.name}.{exposure.entry.name}"
        for exposure in exposures_of(program)
        if exposure.slot[1] is policy.slot and exposure.operations.intersection(policy.operations)
        if not (exposure.entry.handler and exposure.entry.handler.page_role == n.BUTTON_POST)
    )
    return list(dict.fromkeys(names))


def _grants(program: Program, entry: Body, exempt: list[Body], is_direct: bool) -> Iterator[Grant]:
    graph = effects_of(program).graph
    bodies, bypassed = graph.reachable([entry]), _slots(program, exempt, Effect.WRITE_SLOT)

    def read_by(*policies: RowPolicy) -> list[FoundSlot]:
        return _slots(program, graph.reachable(one.body for one in policies), Effect.READ_SLOT)

    for slot in _slots(program, bodies, Effect.WRITE_SLOT):
        guards = [x for x in restricting(program, slot[1], True) if x.operations != (READ,)]
        consulted = (x for _, x in _slots(program, bodies, Effect.READ_SLOT) if x is not slot[1])
        is_unconditional = is_direct and not any(consulted)
        # A write policy that consults data states when access may be granted.
        is_open = all(
            admits_any_user(program, guard) for guard in guards if guard.operations != ("delete",)
        )
        if not guards or slot in bypassed or (is_unconditional and is_open):
            for policy in (one for one in policies_of(program) if slot in read_by(one)):
                yield Grant(entry, slot, policy, not guards, is_unconditional)


def _needs_privilege(body: Body) -> bool:
    return body.handler is not None and any(names_of(body.handler, x) for x in (ROLE, SIGNED))


def _slots(program: Program, bodies: Iterable[Body], wanted: Effect) -> list[FoundSlot]:
    operations = effects_of(program).in_bodies(bodies, wanted)
    return list({id(one.slot[1]): one.slot for one in operations if one.slot}.values())
