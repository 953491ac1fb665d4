"""Workloads for the bundled programs, which check the responses that they get."""

from base64 import urlsafe_b64encode
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

from msgspec import msgpack

from somart.cluster.membership.member_table import JOINING
from somart.cluster.replication.causal_delivery import Causality
from somart.core.errors import SomaError
from somart.core.protocols.conflict_resolution import join_vectors
from somart.core.protocols.ring_hash import segment_of
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.raft_messages import SnapshotChunk
from somart.core.values import Value
from somart.sim.client_operations import ERROR, OK, UNKNOWN, ClientOperation
from somart.sim.cluster_invariants import WriteLedger, lost_writes
from somart.sim.cluster_node import SimulatedMember
from somart.sim.failure_minimizer import format_only_option
from somart.sim.fault_schedule import FORGET_MS, KINDS
from somart.sim.machine import Machine
from somart.sim.simulation import SimulationResult, SimulationSettings, simulate
from tests.system.simulation.bundled import PER_KEY, Asking, Bundled, Choice, Figures
from tests.system.simulation.paying_clients import CausalPayments, Payments, StrongPayments
from tests.system.simulation.settled_keys import SettledKeys
from tests.system.simulation.strong_clients import Bank, Strong
from tests.system.simulation.tick_clients import Pulse

MOVES = ("join", "depart", "expel")
"""Faults that change who holds what."""
BACK_MS = 30_000
"""How long a node that was out of the ring may take to hand over what only it has."""
ALL = tuple(kind for kind in KINDS if kind not in MOVES)


class Registers(Bundled):
    name = "registers"

    def choose(self, rng: Random, number: int) -> Choice:
        handler = self.pick(rng, {"write": 8, "both": 4, "remove": 3, "read": 2, "size": 1})
        key = f"k{number // PER_KEY}-{rng.randrange(2)}"
        args: dict[str, tuple[Value, ...]] = {
            "write": (key, number),
            "both": (key, number),
            "size": (),
        }
        return "Registers", handler, args.get(handler, (key,))


class Counters(Bundled):
    name = "counters"

    def choose(self, rng: Random, number: int) -> Choice:
        handler = self.pick(rng, {"add": 10, "total": 2, "number": 3})
        key = f"k{number // (4 * PER_KEY)}"
        amounts = (1, 2, 10, -1, 1000)
        args = {"add": (key, rng.choice(amounts)), "total": (key,)}
        return "Counters", handler, args.get(handler, ())

    def verdict(self) -> Sequence[str]:
        return super().verdict() or self._sums()

    def _sums(self) -> list[str]:
        """Acknowledged increments count exactly once; those without a response may or may not."""
        certain: Counter[Value] = Counter()
        open_: dict[Value, list[int]] = {}
        for operation in self.results("add"):
            certain[operation.args[0]] += operation.args[1]
        for operation in self.results("add", status=UNKNOWN):
            open_.setdefault(operation.args[0], []).append(operation.args[1])
        wrong = []
        for member in self.processes():
            table, _ = member.engine.shared.replicated("Counters.totals")
            for key, sum_ in certain.items():
                entry = table.entry(key)
                found = 0 if entry is None else entry.value
                if found - sum_ not in _subset_sums(open_.get(key, [])):
                    wrong.append(
                        f"wrong sum: {member.id} counts {found} for {key}, acknowledged were {sum_}"
                    )
        return wrong


def _subset_sums(amounts: Sequence[int]) -> set[int]:
    sums = {0}
    for amount in amounts:
        sums |= {known + amount for known in sums}
    return sums


class Logs(Bundled):
    name = "logs"

    def choose(self, rng: Random, number: int) -> Choice:
        handler = self.pick(rng, {"write": 8, "all": 1, "size": 1})
        return "Logs", handler, (f"r{number}",) if handler == "write" else ()

    def verdict(self) -> Sequence[str]:
        return super().verdict() or self._records()

    def _records(self) -> list[str]:
        """Every acknowledged record is there once, in one order on all nodes."""
        wrong = []
        promised = {operation.args[0] for operation in self.results("write")}
        orders = set()
        for member in self.processes():
            table, _ = member.engine.shared.replicated("Logs.records#log")
            texts = [entry.value["text"] for _, entry in table.items()]
            orders.add(tuple(texts))
            counts = Counter(texts)
            wrong += [
                f"repeated record: {member.id} has {n} × {text}"
                for text, n in counts.items()
                if n > 1
            ]
            wrong += [
                f"lost record: {member.id} lacks {text}"
                for text in sorted(promised - counts.keys())
            ]
        if len(orders) > 1:
            wrong.append("order: nodes have records in different orders")
        return wrong


class Sharded(Asking):
    """Checks each read against the keys that its owners agree on, and all reads after healing."""

    name = "sharded"

    def __init__(self) -> None:
        super().__init__()
        self._settled: dict[int, SettledKeys] = {}
        """Per running read, the keys that were settled when it began."""

    def send(self, machine: Machine, operation: ClientOperation) -> None:
        if operation.number >= 0 and operation.handler in ("fetch", "every_key"):
            keys = operation.args or self._stored_keys()
            self._settled[operation.number] = SettledKeys(self.processes(), "Sharded.items", keys)
        super().send(machine, operation)

    def ended(self, operation: ClientOperation) -> None:
        super().ended(operation)
        settled = self._settled.pop(operation.number, None)
        if settled is None or operation.status != OK:
            return
        self.figures["keys of checked reads"] += len(settled)
        existing = operation.result
        if operation.handler == "fetch":
            existing = () if operation.result is None else operation.args
        for text in settled.contradictions(self.processes(), existing):
            self.simulation.fail(f"wrong read: c{operation.number} {text}", operation.node)

    def _stored_keys(self) -> list[Value]:
        return sorted({o.args[0] for o in self.operations if o.handler == "store"})

    def choose(self, rng: Random, number: int) -> Choice:
        handler = self.pick(rng, {"store": 10, "drop": 3, "fetch": 4, "size": 1, "every_key": 1})
        key = f"k{number // PER_KEY}-{rng.randrange(2)}"
        args: dict[str, tuple[Value, ...]] = {
            "store": (key, number),
            "size": (),
            "every_key": (),
        }
        return "Sharded", handler, args.get(handler, (key,))

    def read_actions(self) -> Iterable[tuple[str, tuple[Value, ...]]]:
        keys = self._stored_keys()
        return [("size", ()), ("every_key", ()), *(("fetch", (key,)) for key in keys[-10:])]

    def verdict(self) -> Sequence[str]:
        return super().verdict() or self.last_answers() or self._differing()

    def _differing(self) -> list[str]:
        """After healing, every node must return the same complete result."""
        answers: dict[str, set[str]] = {}
        for operation in self.operations:
            if operation.number < 0:
                question = f"{operation.handler}{operation.args}"
                answers.setdefault(question, set()).add(str(operation.result))
        return [f"answers differ: {question}: {a}" for question, a in answers.items() if len(a) > 1]


class Causal(Bundled):
    """Checks that no reply is visible without its post.

    A client that carries its token must also see its own writes on any node.
    """

    name = "causal"
    sessions = 7

    def __init__(self) -> None:
        super().__init__()
        self.tokens: dict[int, tuple[str, frozenset[str]]] = {}
        self.lives: dict[str, SimulatedMember] = {}
        """The latest process of each node, running or not."""
        self.joining_at: dict[str, int] = {}

    def _born(self, machine: Machine) -> None:
        super()._born(machine)
        assert isinstance(machine.process, SimulatedMember)
        self.lives[machine.name] = machine.process

    def look(self) -> Sequence[str]:
        for name, life in self.lives.items():
            if life.core.membership.me.ring == JOINING:
                self.joining_at[name] = self.simulation.world.now
        return super().look()

    def _taken_out(self, member: SimulatedMember, key: str) -> bool:
        """Whether only nodes that a member knows to be out of the ring have a post, or that have
        just come back, so that it has to do without until they have handed it over."""
        place = "Wall.posts", key
        ring = member.core.membership.ring.ids
        having = [life for life in self.lives.values() if life.replica.version(*place) is not None]
        inside = [life for life in having if life.id in ring and not self._just_back(life)]
        aside = any(life.core.quarantine.has(*place) for life in self.lives.values())
        return not inside and (bool(having) or aside)

    def _just_back(self, life: SimulatedMember) -> bool:
        me, last = life.core.membership.me, self.joining_at.get(life.machine.name, -BACK_MS)
        recent = me.ring == JOINING or self.simulation.world.now - last < BACK_MS
        return me.expelled > 0 and recent

    def choose(self, rng: Random, number: int) -> Choice:
        handler = self.pick(rng, {"post": 5, "answer": 8, "orphans": 4})
        posts = [o.args[0] for o in self.operations[-40:] if o.handler == "post"]
        if handler == "answer" and posts:
            return "Wall", "answer", (f"a{number}", rng.choice(posts))
        if handler == "orphans":
            return "Wall", "orphans", ()
        return "Wall", "post", (f"p{number}",)

    def ended(self, operation: ClientOperation) -> None:
        super().ended(operation)
        process = self._process(operation)
        if operation.handler == "orphans" and operation.status == OK and process is not None:
            missing = [key for key in operation.result if not self._taken_out(process, key)]
            if missing:
                self.simulation.fail(f"effects without their causes: {operation}", operation.node)
        if operation.status == OK and operation.handler == "post" and process is not None:
            session = operation.number % self.sessions
            token, before = self.tokens.get(session, ("", frozenset()))
            news = process.core.token()
            self.tokens[session] = (_both(token, news), before | {operation.args[0]})

    def _process(self, operation: ClientOperation) -> SimulatedMember | None:
        machines = self.simulation.machines
        machine = next(m for m in machines if m.name == operation.node)
        return machine.process if isinstance(machine.process, SimulatedMember) else None

    def send(self, machine: Machine, operation: ClientOperation) -> None:
        """The node first waits until it has seen what the client has, as the HTTP server does."""
        process = machine.process
        token, written = self.tokens.get(operation.number % self.sessions, ("", frozenset()))
        assert isinstance(process, SimulatedMember)

        def seen(error: SomaError | None) -> None:
            if error is not None:
                operation.end(self.simulation.world.now, ERROR, str(error))
                self.ended(operation)
            elif machine.process is process:
                self._check_session(process, operation, written)
                super(Causal, self).send(machine, operation)

        machine.do(lambda _: process.core.wait_for_token(token, seen))

    def _check_session(
        self, process: SimulatedMember, operation: ClientOperation, written: frozenset[str]
    ) -> None:
        found = process.engine.shared.replicated("Wall.posts")
        assert found is not None
        found[0].ready()
        lost = [
            key
            for key in sorted(written - {key for key, _ in found[0].scan()})
            if not self._taken_out(process, key)
        ]
        if lost:
            text = f"session: a client with its token does not see {lost} that it wrote"
            self.simulation.fail(text, operation.node)


def _both(token: str, other: str) -> str:
    """Combine the tokens of two concurrent responses, neither of which covers the other."""
    if not token or not other:
        return token or other
    both = join_vectors(Causality.read_token(token), Causality.read_token(other))
    return urlsafe_b64encode(msgpack.encode(both)).decode().rstrip("=")


class Walls(Causal):
    """The causal workload with sharded posts."""

    name = "walls"

    def _check_session(
        self, process: SimulatedMember, operation: ClientOperation, written: frozenset[str]
    ) -> None:
        serves = process.core.fetcher.serves
        here = (key for key in written if serves("Wall.posts", segment_of(key)))
        super()._check_session(process, operation, frozenset(here))


class Ring(Sharded):
    """A variant in which keys are old by the time they are read or deleted."""

    name = "ring"
    cell = "sharded"

    def choose(self, rng: Random, number: int) -> Choice:
        cell, handler, args = super().choose(rng, number)
        if handler in ("drop", "fetch"):
            args = (f"k{rng.randrange(number + 1) // PER_KEY}-{rng.randrange(2)}",)
        return cell, handler, args


class Listings(Sharded):
    """A variant in which a few keys are stored, deleted and listed many times in each outage."""

    name = "listings"
    cell = "sharded"

    def choose(self, rng: Random, number: int) -> Choice:
        handler = self.pick(rng, {"store": 1, "drop": 1, "every_key": 1})
        key = f"k{rng.randrange(PER_KEY)}"
        args: dict[str, tuple[Value, ...]] = {"store": (key, number), "drop": (key,)}
        return "Sharded", handler, args.get(handler, ())


class Deletions(Ring):
    """A variant whose tombstones are purged before an expelled node returns.

    The standard check allows the keys that this node wrote to return, because its unreplicated
    writes may. This one allows none, so it suits only schedules without such writes.
    """

    name = "deletions"
    config = ClusterConfig(forget_ms=30_000, compare_ms=5_000, tombstone_ms=5_000)

    def verdict(self) -> Sequence[str]:
        ledger = WriteLedger([*self.operations, *self.carried])
        return super().verdict() or lost_writes(self.processes(), ledger)


class Lifecycle(Bundled):
    name = "lifecycle"

    def choose(self, rng: Random, number: int) -> Choice:
        placed = [o.result for o in self.results("place")[-8:]]
        if not placed or rng.random() < 0.3:
            return "Orders", "place", (number,)
        handler = self.pick(rng, {"pay": 4, "ship": 3, "cancel": 1, "status": 2})
        return "Orders", handler, (rng.choice(placed),)


class Ticker(Bundled):
    """One node runs the schedule once the members agree, and an `after` runs once."""

    name = "ticker"
    calm_ms = 60_000

    def choose(self, rng: Random, number: int) -> Choice:
        return "Ticker", self.pick(rng, {"beats": 1, "note": 2}), ()

    def verdict(self) -> Sequence[str]:
        calm = self.simulation.world.now - self.simulation.settings.heal_time
        if calm < self.calm_ms:
            return ["ticks: not watched for long enough"]
        return super().verdict() or self._leaders()

    def _leaders(self) -> list[str]:
        since = self.simulation.settings.heal_time + self.calm_ms // 2
        late = [(at, node) for at, node, timer in self.ticks if at > since and "every" in timer]
        nodes = sorted({node for _, node in late})
        if len(nodes) != 1:
            return [f"ticks: run by {nodes} when all had been well for {self.calm_ms / 2000} s"]
        return []


MIXED = (Registers, Counters, Logs, Sharded, Causal, Lifecycle, Ticker, Strong, Walls)
SHARDED = (Ring, Listings, Deletions)
WORKLOADS: dict[str, Callable[[], Bundled]] = {
    kind.name: kind
    for kind in (*MIXED, *SHARDED, Bank, Pulse, Payments, CausalPayments, StrongPayments)
}


@dataclass(frozen=True)
class Campaign:
    """Programs that share the seeds, and what sets their runs apart."""

    names: tuple[str, ...]
    changes: Mapping[str, Any] = field(default_factory=dict)


FORGETFUL = ClusterConfig(forget_ms=FORGET_MS)
CUTS = ("partition", "partition", "partition", "oneway", "partial")
OTHERS = ("crash", "pause", "leave", "skew", "drift", "slowdisk", "loss")
PAYING = (
    "crash",
    "crash",
    "depart",
    "leave",
    "rolling",
    "partition",
    "pause",
    "skew",
    "slowdisk",
    "loss",
)
CAMPAIGNS = {
    "mixed": Campaign(tuple(kind.name for kind in MIXED)),
    "ring": Campaign(
        ("ring", "walls", "causal", "ring", "walls", "counters", "logs"),
        {"minutes": 8, "calls": 200, "faults": MOVES + MOVES + ALL, "config": FORGETFUL},
    ),
    "listings": Campaign(("listings",), {"minutes": 5, "calls": 200, "faults": MOVES + ALL}),
    "strong": Campaign(
        ("bank", "bank", "bank", "strong"),
        {"minutes": 8, "calls": 240, "faults": (*MOVES, "wipe", *ALL), "config": FORGETFUL},
    ),
    "payments": Campaign(
        ("payments", "causal_payments", "strong_payments"),
        {"minutes": 5, "calls": 60, "faults": PAYING},
    ),
    "ticks": Campaign(("pulse",), {"minutes": 4, "calls": 40, "faults": CUTS + OTHERS}),
}
NAMES = CAMPAIGNS["mixed"].names


def settings_of(seed: int, **changes: Any) -> SimulationSettings:
    """3 to 7 nodes, ten virtual minutes, all faults."""
    chosen = SimulationSettings(nodes=3 + seed % 5, seed=seed, minutes=10, faults=ALL, calls=300)
    return replace(chosen, **changes)


def played(name: str, settings: SimulationSettings) -> tuple[Bundled, SimulationResult]:
    """A simulation of a bundled program, with its clients afterwards."""
    workload = WORKLOADS[name]()
    if settings.config == ClusterConfig():
        settings = replace(settings, config=workload.config)
    outcome = simulate(settings, workload.member, workload)
    _count(workload.figures, outcome)
    return workload, outcome


def run(name: str, settings: SimulationSettings) -> SimulationResult:
    """A simulation of a bundled program with its clients."""
    return played(name, settings)[1]


def campaign(
    seed: int, kind: str = "mixed", **changes: Any
) -> tuple[str, SimulationResult, Figures]:
    """The run of a seed in a campaign: each program gets its share of the seeds."""
    chosen = CAMPAIGNS[kind]
    name = chosen.names[seed // 5 % len(chosen.names)]
    workload, outcome = played(name, settings_of(seed, **{**chosen.changes, **changes}))
    return name, outcome, workload.figures


def _count(figures: Figures, outcome: SimulationResult) -> None:
    """Count the events of a run, for a campaign's statistics."""
    figures.update({f"{status} calls": count for status, count in outcome.calls.items()})
    for fault in outcome.faults:
        figures[fault.kind] += 1
    for line in outcome.trace:
        if line.event == "log" and "this node was removed from the ring" in str(line.detail):
            figures["expelled and back"] += 1
        elif line.event == "leave" and line.detail:
            figures["left for good"] += 1
        elif line.event == "receive" and isinstance(line.detail[1], SnapshotChunk):
            figures["pieces of snapshots"] += 1


def replay_command(name: str, settings: SimulationSettings) -> str:
    """Return the command that reproduces this run from the repository root."""
    words = [
        f"python -m tests.soak.simulate_campaign replay {name} --seed {settings.seed}",
        f"--nodes {settings.nodes} --minutes {settings.minutes:g} --calls {settings.calls}",
        f"--faults {','.join(settings.faults) or 'none'}",
    ]
    only = format_only_option(settings)
    return " ".join([*words, f"--only {only}"] if only else words)


def failures(name: str, outcome: SimulationResult) -> str:
    """Return the failures to print, with the command that reproduces them."""
    settings = outcome.settings
    told = "\n".join(map(str, outcome.failures))
    return (
        f"{name}, {settings.nodes} nodes, seed {settings.seed}:\n{told}\n"
        f"replay: {replay_command(name, settings)}"
    )
