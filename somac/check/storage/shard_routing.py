"""Which databases each handler and timer uses when memory is sharded (design/postgres.md).

A body's summary lists the locations that it and its callees use. A location is a term for a shard
key, or one of the constants below. The analysis is conservative: "one shard" is a guarantee, and
"may span" is not. It mirrors the placement rules of `somart/postgres/sharded`.
"""

from collections.abc import Hashable, Iterable, Iterator
from itertools import combinations, takewhile
from typing import Any, NamedTuple

from ...analyses.rule_checks import checked_rules
from ...frontend import nodes as n
from ...frontend.base.limits import SHARD_KEYS_TRACKED
from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import Program, per_program, sections
from ...frontend.source import Span
from ...resolve.access.policies import policies_at, slot_of_ids
from ...resolve.access.tenants import tenant_code
from ...resolve.annotations.scale_settings import (
    is_shared,
    is_shared_slot,
    reference_conflict,
    shards_of,
)
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.annotations.unique_fields import unique_fields
from ...resolve.annotations.wire_options import holds_streamed_files
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import CallEdge, call_graph
from ...resolve.code.effects import Operation, effects_of
from ...resolve.code.jobs import JobCall, is_unique, job_calls
from ...resolve.code.name_resolution import FoundSlot
from ...resolve.data_flow.rule_reads import Read, rule_reads
from .shard_keys import (
    VARYING,
    BodyTerms,
    Branches,
    Term,
    as_text,
    first_component,
    placed,
    source_text,
    substituted,
)

NONE, ONE, SEVERAL, ALL = "none", "one", "several", "all"

FIRST = Term("database", "the first database")
EVERY = Term("database", "all shards")
ANY = Term("database", "any database")
_KEYED = frozenset({"get", "has", "set", "delete", "history"})

Shards = Iterator[tuple[Term, str]]
"""The locations that one operation uses, each with a reason unless it is obvious."""


class Access(NamedTuple):
    """A use of a location. `what` is the operation, and `why` the reason that it uses it."""

    shard: Term
    what: str
    why: str
    span: Span
    branches: Branches = ()

    def __str__(self) -> str:
        where = self.shard.text if self.shard.kind == "database" else f"the shard of {self.shard}"
        if self.shard.varies:
            where = "a shard that can differ each time"
        why = f" {self.why}" if self.why else ""
        return f"{self.what} (line {self.span.line}) uses {where}{why}"


class Routing(NamedTuple):
    """The verdict on a handler or timer. `keys` select its one shard; `causes` rule that out."""

    cell: str
    name: str
    span: Span
    scope: str
    keys: tuple[Term, ...] = ()
    causes: tuple[Access, ...] = ()

    @property
    def reason(self) -> str:
        look_alike = len({str(cause.shard) for cause in self.causes}) < len(self.causes)
        causes = ", and ".join(map(str, self.causes))
        return f"{causes}, whose value may differ" if look_alike else causes

    @property
    def verdict(self) -> str:
        """The verdict as a phrase that follows the handler's name."""
        if self.causes:
            return f"{'uses all' if self.scope == ALL else 'may span'} shards: {self.reason}"
        if self.scope == NONE:
            return "uses no shared memory"
        if not self.keys:
            return "stays on one shard: it reads only reference slots"
        where = (f"in {key}" if key is FIRST else f"by {key}" for key in self.keys)
        return f"stays on one shard, {' or '.join(where)}"

    def as_json(self) -> dict[str, Any]:
        return {
            "cell": self.cell,
            "handler": self.name,
            "line": self.span.line,
            "shards": self.scope,
            "by": [str(key) for key in self.keys if key is not FIRST],
            "message": self.verdict,
            "causes": [{"line": one.span.line, "message": str(one)} for one in self.causes],
        }


@per_program
def routings(program: Program) -> tuple[Routing, ...]:
    """Return the verdicts on a program's handlers and timers; none if it has no `shard`."""
    if not any(map(shards_of, program.all_cells)):
        return ()
    return _Analysis(program).routings


class _Summary:
    """The first access to each location, under the branches that all accesses to it share."""

    def __init__(self, accesses: Iterable[Access] = ()) -> None:
        self.accesses: dict[Term, Access] = {}
        self.update(accesses)

    def update(self, accesses: Iterable[Access]) -> bool:
        """Add accesses, and return whether that changed anything."""
        before = dict(self.accesses)
        for access in accesses:
            location = placed(access.shard)
            is_full = len(self.accesses) >= SHARD_KEYS_TRACKED and location.kind != "database"
            if location.varies or (is_full and location not in self.accesses):
                location = VARYING
            known = self.accesses.get(location, access)
            pairs = zip(known.branches, access.branches, strict=False)
            shared = tuple(one for one, _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
            self.accesses[location] = known._replace(shard=location, branches=shared)
        return self.accesses != before

    def routing(self, body: Body) -> Routing:
        head = body.cell.name, body.name, (body.handler or body.root).span
        for location, scope in ((EVERY, ALL), (VARYING, SEVERAL)):
            if location in self.accesses:
                return Routing(*head, scope, causes=(self.accesses[location],))
        fixed = [access for access in self.accesses.values() if access.shard is not ANY]
        for pair in combinations(fixed, 2):
            if not _exclude_each_other(*pair):
                return Routing(*head, SEVERAL, causes=pair)
        return Routing(*head, ONE if self.accesses else NONE, tuple(one.shard for one in fixed))


def _exclude_each_other(one: Access, other: Access) -> bool:
    pairs = zip(one.branches, other.branches, strict=False)
    return any(a[0] == b[0] and a[1] != b[1] for a, b in pairs)


class _Analysis:
    """The summaries of all bodies of a program, computed callees first."""

    def __init__(self, program: Program) -> None:
        self.effects = effects_of(program)
        self.rules = [
            (rule.name, rule_reads(program, cell, rule).reads)
            for cell, rule in checked_rules(program)
        ]
        self.program = program
        self.graph = call_graph(program)
        self.resolution = self.graph.resolution
        self.jobs = [job for job in job_calls(program) if not job.cancels]
        self.bodies = {id(body.root): body for body in self.graph.bodies}
        self.terms = {key: BodyTerms(self.resolution, body) for key, body in self.bodies.items()}
        self.summaries = {key: _Summary(self._own(body)) for key, body in self.bodies.items()}
        self._follow_calls()
        self.routings = tuple(
            _Summary((*self._on_entry(body), *self.summaries[key].accesses.values())).routing(body)
            for key, body in self.bodies.items()
            if body.is_entry and key not in tenant_code(program)
        )

    # --- Calls ------------------------------------------------------------------------------------

    def _follow_calls(self) -> None:
        for component in self.graph.components():
            members, changed = {id(body.root) for body in component}, True
            while changed:
                changed = False
                for edge in (*self.graph.steps(body) for body in component):
                    accesses = list(self._through(edge, id(edge.callee.root) in members))
                    changed |= self.summaries[id(edge.caller.root)].update(accesses)

    def _through(self, edge: CallEdge, recursive: bool) -> Iterator[Access]:
        """Yield a callee's accesses in the terms of its caller."""
        terms = self.terms[id(edge.caller.root)]
        site = id(edge.node), id(edge.callee.root)
        repeated = recursive or terms.is_repeated(edge.node)
        args = self._arguments(edge, terms)

        def leaf(term: Term) -> Term:
            if term.kind == "param" and term.identity in args:
                return args[term.identity]
            return VARYING if repeated else Term("unknown", term.text, (), (site, term.identity))

        for access in self.summaries[id(edge.callee.root)].accesses.values():
            inner = () if repeated else tuple(((site, at), arm) for at, arm in access.branches)
            branches = (*terms.branches[id(edge.node)], *inner)
            location = access.shard
            if location.kind != "database":
                location = substituted(location, leaf)
            yield access._replace(shard=location, branches=branches)

    def _arguments(self, edge: CallEdge, terms: BodyTerms) -> dict[Hashable, Term]:
        """Return the terms of the callee's parameters that are known, by position."""
        params = edge.callee.params
        if edge.kind == "transition" and (call := terms.builtin_call(edge.node)):
            return {params.index("_id"): as_text(terms.term(call[1][0]))}
        if edge.kind == "invariant" and isinstance(edge.node, n.Method):
            slot = self.resolution.slot(edge.caller, edge.node.target)
            if slot is None or not edge.node.args or edge.node.name not in _KEYED:
                return {}
            key = terms.term(edge.node.args[0])
            return {params.index("_key"): key if tuple_key(slot[1]) else as_text(key)}
        declared = edge.callee.handler.params if edge.callee.handler else ()
        return {
            at: terms.term(arg)
            for at, (arg, param) in enumerate(zip(edge.args, declared, strict=False))
            # The call may convert a number, or replace `()` with the default.
            if param.type.name not in ("Float", "Decimal")
            and (param.default is None or terms.has_type(arg, "Int", "String"))
        }

    # --- The accesses of one body -----------------------------------------------------------------

    def _own(self, body: Body) -> Iterator[Access]:
        terms = self.terms[id(body.root)]
        for node in self.resolution.nodes(body):
            one = self.effects.at(body, node)
            if one is None:
                continue
            checks = *self._enforced(one, terms), *self._policies(one)
            for location, why in (*self._shards(one, terms), *checks):
                what = f"`{source_text(node)}`"
                yield Access(location, what, why, node.span, terms.branches[id(node)])

    def _shards(self, one: Operation, terms: BodyTerms) -> Shards:
        body, node = one.body, one.node
        if one.slot and isinstance(node, n.Field | n.Method) and node.name in OPERATIONS:
            yield from self._slot_operation(one.slot, terms, node)
            yield from self._counted_by_invariant(body, one.slot, node)
            yield from self._ended_states(one, terms)
        elif one.slot and isinstance(node, n.Name):
            yield from self._whole_slot(one.slot, one.name)
        elif isinstance(node, n.Later):
            yield from self._job(body.cell, terms, node)
        elif isinstance(node, n.Each) and is_shared(self.program, body.cell):
            yield VARYING if shards_of(body.cell) else FIRST, "because it runs in steps"
        else:
            yield from self._builtin(body.cell, terms, one.effects, one.args)

    def _enforced(self, one: Operation, terms: BodyTerms) -> Shards:
        """Yield what the rules read when they check a write before its commit."""
        if not (one.effects & (Effect.WRITE_SLOT | Effect.WRITE_STATE) and one.args):
            return
        owner = self.resolution.machine_cell(one.body.cell) or one.body.cell
        written = {id(one.slot[1])} if one.slot else set(map(id, sections(owner, n.Machine)))
        written |= {id(more.slot[1]) for more in self.effects.cascades(one) if more.slot}
        for name, reads in self.rules:
            affected = {x.rows for x in reads if id(x.member) in written and x.is_affected_by(one)}
            key = terms.term(one.args[0]) if affected == {"key"} else VARYING
            if affected:
                for read in reads:
                    if (location := self._rule_read(read, key)) is not None:
                        yield location, f'to enforce rule "{name}"'

    def _policies(self, one: Operation) -> Shards:
        """Yield what row policies read. Any row of a sharded slot may be on another database."""
        places = {"sharded": VARYING, "first": FIRST, "reference": ANY}
        for policy in policies_at(self.program, one):
            reached = self.effects.reached(policy.body, Effect.READ_SLOT | Effect.READ_STATE)
            stored = [self._storage(read.slot) if read.slot else "sharded" for read, _ in reached]
            if one.slot is None and self._storage((policy.body.cell, policy.slot)) == "first":
                stored.append("first")  # the row of an entity
            why = f'to enforce policy "{policy.node.name}"'
            yield from ((places[storage], why) for storage in stored if storage in places)

    def _ended_states(self, write: Operation, terms: BodyTerms) -> Shards:
        """Yield the states that end with a row. They are sharded even if the row is not."""
        is_keyed = write.name in ("set", "delete") and write.args
        if is_keyed:
            for change in (write, *self.effects.cascades(write)):
                assert change.slot is not None
                cell, slot = change.slot
                is_followed = any(slot_of_ids(cell, m) is slot for m in sections(cell, n.Machine))
                if is_followed and shards_of(cell) and self._storage(change.slot) != "sharded":
                    yield (
                        (terms.term(change.args[0]) if change.args else VARYING),
                        "for the row's state",
                    )

    def _rule_read(self, read: Read, key: Term) -> Term | None:
        if isinstance(read.member, n.Slot):
            storage = self._storage((read.cell, read.member))
        else:
            shared = "sharded" if shards_of(read.cell) else "first"
            storage = "local" if not is_shared(self.program, read.cell) else shared
        shard = key if read.rows == "key" else VARYING
        return {"sharded": shard, "first": FIRST, "reference": ANY}.get(storage)

    def _storage(self, found: FoundSlot) -> str:
        """Return where a slot's rows are: "local", "first", "reference" or "sharded"."""
        cell, slot = found
        annotations = slot_annotations(self.program, slot)
        if not is_shared_slot(self.program, cell, slot):
            return "local"
        if slot.name in shards_of(cell):
            return "first" if annotations.evicts else "sharded"
        is_reference = annotations.reference and reference_conflict(cell, slot) is None
        return "reference" if is_reference else "first"

    def _whole_slot(self, slot: FoundSlot, operation: str) -> Shards:
        storage = self._storage(slot)
        if storage == "sharded":
            yield EVERY, ""
        elif storage == "reference" and operation in ("keys", "values"):
            yield ANY, ""
        elif storage != "local":
            yield FIRST, "for the slot's log" if storage == "reference" else ""

    def _slot_operation(
        self, found: FoundSlot, terms: BodyTerms, node: n.Field | n.Method
    ) -> Shards:
        slot, storage, operation = found[1], self._storage(found), OPERATIONS[node.name]
        args = node.args if isinstance(node, n.Method) else ()
        if storage == "local" or operation.name == "backend" or len(args) < operation.arguments:
            return
        if storage == "first":
            is_sharded = slot.name in shards_of(found[0])
            yield FIRST, "because the slot has `evict`" if is_sharded else ""
        elif operation.name == "append":
            yield FIRST, "for the slot's log"
        elif storage == "sharded" and id(node) in terms.prefixes:
            yield terms.term(terms.prefixes[id(node)]), ""
        elif operation.name not in _KEYED:
            yield from self._whole_slot(found, operation.name)
        elif storage == "reference":
            yield (EVERY, "to write a reference slot") if operation.writes else (ANY, "")
        else:
            key = terms.term(args[0])
            yield first_component(key) if tuple_key(slot) else key, ""
        if operation.name in ("get", "set") and holds_streamed_files(self.program, slot.type):
            yield FIRST, "for the slot's streamed files"
        if storage == "sharded" and operation.writes:
            if operation.name == "set" and unique_fields(self.program, slot):
                yield EVERY, "to check `unique`"
            if operation.name != "delete" and slot_annotations(self.program, slot).has_capacity:
                yield EVERY, "to check `capacity`"

    def _counted_by_invariant(self, body: Body, slot: FoundSlot, node: n.Node) -> Shards:
        for edge in self.graph.edges_at(body, node):
            variables = self.resolution.scopes(edge.callee).all_variables
            if any(var.name == "_slot_len" and var.reads for var in variables):
                for location, _ in self._whole_slot(slot, "len"):
                    yield location, "for `_slot_len` in an invariant"

    def _builtin(
        self, cell: n.Cell, terms: BodyTerms, effects: Effect, args: tuple[n.Expr, ...]
    ) -> Shards:
        owner = self.resolution.machine_cell(cell)
        if effects & Effect.STATE and args and owner is not None and is_shared(self.program, owner):
            yield terms.term(args[0]) if shards_of(owner) else FIRST, ""
            limits = (p.name for m in sections(owner, n.Machine) for p in m.properties)
            if effects & Effect.TRANSITION and shards_of(owner) and "max_instances" in limits:
                yield EVERY, "to check `max_instances`"
        elif effects & Effect.STREAM and is_shared(self.program, cell):
            yield FIRST, ""
        elif effects & Effect.READ_JOBS:
            yield from self._job_status()
        elif effects & Effect.SIGN_OUT:
            yield EVERY, "to revoke the session"
        elif effects & Effect.RESET_LIMIT:
            yield EVERY, "to reset the rate limit"
        elif effects & Effect.ENQUEUE:
            yield EVERY, "to hand over the run"

    # --- Jobs and timers --------------------------------------------------------------------------

    def _job(self, cell: n.Cell, terms: BodyTerms, node: n.Later) -> Shards:
        if isinstance(node, n.Cancel):
            for job in self.jobs:
                if is_shared(self.program, job.caller.cell):
                    yield EVERY if shards_of(job.caller.cell) else FIRST, "to find the jobs"
            return
        if shards_of(cell) and self._has_key(terms, node):
            yield terms.term(node.args[0]), ""
        elif shards_of(cell):
            yield (
                terms.unknown(node, "the job"),
                "because its first argument is not known to be an Int or a String",
            )
        elif is_shared(self.program, cell):
            yield FIRST, ""
        if is_unique(node):
            yield from self._job_status()
        if any(job.node is node and self._takes_files(job.callee) for job in self.jobs):
            yield FIRST, "for the job's streamed files"

    def _takes_files(self, body: Body | None) -> bool:
        params = body.handler.params if body and body.handler else ()
        return any(holds_streamed_files(self.program, param.type) for param in params)

    @staticmethod
    def _has_key(terms: BodyTerms, node: n.Later) -> bool:
        return bool(node.args) and terms.has_type(node.args[0], "Int", "String")

    def _job_status(self) -> Shards:
        for job in self.jobs:
            if is_unique(job.node) and is_shared(self.program, job.caller.cell):
                yield FIRST, "for the status of unique jobs"
                if shards_of(job.caller.cell):
                    yield VARYING, "to look up the unique job"

    def _on_entry(self, body: Body) -> Iterator[Access]:
        """Yield what the runtime writes in the transaction that runs a timer or a job."""
        if body.kind != "handler" and is_shared(self.program, body.cell):
            is_keyed = body.params and shards_of(body.cell)
            location = Term("param", body.params[0], (), 0) if is_keyed else FIRST
            yield Access(location, "the timer", "for its own state", body.root.span)
        for at, job in enumerate(self.jobs):
            if any(one and one.root is body.root for one in (job.callee, job.done, job.failed)):
                for location, why in self._job_row(job, body):
                    what = f"running as the job `{source_text(job.node)}`"
                    yield Access(location, what, why, job.node.span, (("job", at),))

    def _job_row(self, job: JobCall, body: Body) -> Shards:
        cell = job.caller.cell
        if not is_shared(self.program, cell):
            return
        if not shards_of(cell):
            yield FIRST, ""
        elif body.params and self._has_key(self.terms[id(job.caller.root)], job.node):
            yield Term("param", body.params[0], (), 0), ""
        else:
            yield Term("unknown", "the job"), ""
        if is_unique(job.node):
            yield FIRST, "for its status"
        if self._takes_files(body):
            yield FIRST, "for its streamed files"
