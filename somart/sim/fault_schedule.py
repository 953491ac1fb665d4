"""The types of fault, and a schedule of faults drawn from the seed.

Each fault has a start and an end, and holds a reference count on what it breaks. Faults can
therefore overlap, and the minimizer can omit any of them without changing the others.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from .machine import LEAVING_MS, Machine
from .network import Pair, SimulatedNetwork

SECOND = 1_000
FIRST_MS = 15 * SECOND
"""The time that a cluster has to form before the first fault."""
ROLLING_PAUSE_MS = 12 * SECOND
FORGET_MS = 90 * SECOND
"""The `forget_ms` setting for runs in which a member is to be expelled."""
NEWCOMERS = 2
"""The most machines that can join after the initial ones."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault. `nodes` are machine indexes, and the meaning of `extent` depends on `kind`."""

    number: int
    kind: str
    at: int
    duration_ms: int
    nodes: tuple[int, ...]
    extent: int = 0

    def __str__(self) -> str:
        names = " ".join(f"n{node + 1}" for node in self.nodes)
        extent = f" {self.extent:+}" if self.extent else ""
        return f"f{self.number} {self.kind} {names}{extent} for {self.duration_ms / SECOND:.1f} s"


class FaultTarget(Protocol):
    """The system that faults are injected into.

    `may_wipe` returns whether all of a disk's data also exists elsewhere. Replication survives the
    loss of a copy, but not of the only copy.
    """

    network: SimulatedNetwork

    @property
    def machines(self) -> Sequence[Machine]: ...

    def may_wipe(self, machine: Machine) -> bool: ...


@dataclass(frozen=True)
class FaultType:
    """How to draw, start and end one type of fault.

    `nodes` and `extent` draw those fields of a `Fault`. `span` is the range of durations in
    seconds.
    """

    begin: Callable[[FaultTarget, Fault], None]
    end: Callable[[FaultTarget, Fault], None]
    span: tuple[int, int]
    nodes: Callable[[Random, int], tuple[int, ...]]
    extent: Callable[[Random], int] = field(default=lambda rng: 0)
    whole: bool = False
    """Whether to omit the fault, rather than shorten it, if it would end too late."""
    newcomer: bool = False
    """Whether the fault adds a new machine, which is the last of its `nodes`."""


def draw_faults(rng: Random, kinds: Sequence[str], nodes: int, until: int) -> tuple[Fault, ...]:
    """Draw faults that all start before `until` (ms). Raises KeyError for an unknown type."""
    faults: list[Fault] = []
    at, machines = FIRST_MS, nodes
    while kinds:
        at += int(rng.expovariate(1 / 22) * SECOND)
        if at >= until:
            break
        name = rng.choice(list(kinds))
        kind = KINDS[name]
        duration_ms = rng.randint(*kind.span) * SECOND + rng.randrange(SECOND)
        if name == "rolling":
            duration_ms = nodes * ROLLING_PAUSE_MS
        elif at + duration_ms > until and not kind.whole:
            duration_ms = max(SECOND, until - at)
        who, extent = kind.nodes(rng, nodes), kind.extent(rng)
        if kind.whole and at + duration_ms > until:
            continue
        if kind.newcomer:
            if machines == nodes + NEWCOMERS:
                continue
            who, machines = (*who, machines), machines + 1
        faults.append(Fault(len(faults), name, at, duration_ms, who, extent))
    return tuple(faults)


def machine_count(faults: Sequence[Fault], nodes: int) -> int:
    """Return the number of machines, including those that join later."""
    return max([nodes, *(node + 1 for fault in faults for node in fault.nodes)])


# --- Choosing machines ----------------------------------------------------------------------------


def _pick_one(rng: Random, nodes: int) -> tuple[int, ...]:
    return (rng.randrange(nodes),)


def _pick_two(rng: Random, nodes: int) -> tuple[int, ...]:
    return tuple(rng.sample(range(nodes), min(2, nodes)))


def _pick_some(rng: Random, nodes: int) -> tuple[int, ...]:
    """Pick one side of a partition."""
    return tuple(sorted(rng.sample(range(nodes), rng.randint(1, max(1, nodes // 2)))))


def _pick_none(rng: Random, nodes: int) -> tuple[int, ...]:
    return ()


def _pick_all(rng: Random, nodes: int) -> tuple[int, ...]:
    return tuple(rng.sample(range(nodes), nodes))


# --- Network faults -------------------------------------------------------------------------------


def _across(site: FaultTarget, fault: Fault) -> list[Pair]:
    """Return the directed links from the fault's machines to all others."""
    side = {site.machines[node].name for node in fault.nodes}
    names = [machine.name for machine in site.machines]
    return [(a, b) for a in names if a in side for b in names if b not in side]


def _bidirectional(pairs: list[Pair]) -> list[Pair]:
    return pairs + [(b, a) for a, b in pairs]


def _between(site: FaultTarget, fault: Fault) -> list[Pair]:
    if len(fault.nodes) < 2:
        return []
    first, second = (site.machines[node].name for node in fault.nodes[:2])
    return [(first, second)]


def _partition(site: FaultTarget, fault: Fault) -> list[Pair]:
    return _bidirectional(_across(site, fault))


def _partial(site: FaultTarget, fault: Fault) -> list[Pair]:
    return _bidirectional(_between(site, fault))


def _link_cut_actions(
    pairs: Callable[[FaultTarget, Fault], list[Pair]],
) -> tuple[Callable[[FaultTarget, Fault], None], Callable[[FaultTarget, Fault], None]]:
    def begin(site: FaultTarget, fault: Fault) -> None:
        site.network.conditions.cut.update(pairs(site, fault))

    def end(site: FaultTarget, fault: Fault) -> None:
        found = pairs(site, fault)
        site.network.conditions.cut.subtract(found)
        site.network.healed(found)

    return begin, end


def _slow_begin(site: FaultTarget, fault: Fault) -> None:
    site.network.conditions.slow.update(_partition(site, fault))


def _slow_end(site: FaultTarget, fault: Fault) -> None:
    site.network.conditions.slow.subtract(_partition(site, fault))


def _network_condition_actions(
    name: str, amount: float
) -> tuple[Callable[[FaultTarget, Fault], None], Callable[[FaultTarget, Fault], None]]:
    def change(by: float) -> Callable[[FaultTarget, Fault], None]:
        def apply(site: FaultTarget, fault: Fault) -> None:
            conditions = site.network.conditions
            setattr(conditions, name, max(0.0, round(getattr(conditions, name) + by, 6)))

        return apply

    return change(amount), change(-amount)


# --- Machine faults -------------------------------------------------------------------------------


def _for_each_machine(action: Callable[[Machine], None]) -> Callable[[FaultTarget, Fault], None]:
    def apply(site: FaultTarget, fault: Fault) -> None:
        for node in fault.nodes:
            action(site.machines[node])

    return apply


def _crash(site: FaultTarget, fault: Fault) -> None:
    for node in fault.nodes:
        site.machines[node].crash(silent=bool(fault.extent))


def _wipe(site: FaultTarget, fault: Fault) -> None:
    for node in fault.nodes:
        machine = site.machines[node]
        if site.may_wipe(machine):
            machine.wipe()
            machine.seeds = _addresses(site, machine)[:1]  # even the founder must now join
        else:
            machine.crash()


def _restore_stale_disk(site: FaultTarget, fault: Fault) -> None:
    for node in fault.nodes:
        machine = site.machines[node]
        machine.roll_back(site.may_wipe(machine))


def _addresses(site: FaultTarget, machine: Machine) -> tuple[str, ...]:
    """Return the addresses of the other enlisted machines."""
    others = [other for other in site.machines if other is not machine and other.enlisted]
    return tuple(other.address for other in others)


def _join(site: FaultTarget, fault: Fault) -> None:
    """Start a new machine, with all others as its seeds."""
    machine = site.machines[fault.nodes[-1]]
    machine.seeds = _addresses(site, machine)
    machine.enlisted = True
    machine.start()


def _depart(site: FaultTarget, fault: Fault) -> None:
    site.machines[fault.nodes[0]].depart()


def _rejoin_departed(site: FaultTarget, fault: Fault) -> None:
    site.machines[fault.nodes[0]].start()  # in case it could not leave
    _join(site, fault)


def _skew(site: FaultTarget, fault: Fault) -> None:
    for node in fault.nodes:
        site.machines[node].clock.jump(fault.extent)


def _drift(site: FaultTarget, fault: Fault) -> None:
    for node in fault.nodes:
        site.machines[node].clock.set_drift(fault.extent)


def _no_drift(machine: Machine) -> None:
    machine.clock.set_drift(0)


def _slow_disk(machine: Machine) -> None:
    machine.disk.slow = 100


def _restore_disk_speed(machine: Machine) -> None:
    machine.disk.slow = 1


def _full_disk(machine: Machine) -> None:
    machine.disk.full = True


def _free_disk_space(machine: Machine) -> None:
    machine.disk.full = False


def _rolling_restart(site: FaultTarget, fault: Fault) -> None:
    """Restart all nodes in turn, as in an upgrade."""
    for turn, node in enumerate(fault.nodes):
        machine = site.machines[node]
        machine.world.after(turn * ROLLING_PAUSE_MS, machine.leave)
        machine.world.after(turn * ROLLING_PAUSE_MS + ROLLING_PAUSE_MS // 2, machine.start)


def _noop(site: FaultTarget, fault: Fault) -> None:
    pass


def _coin_flip(rng: Random) -> int:
    return rng.randrange(2)


def _random_clock_jump(rng: Random) -> int:
    return rng.choice([-1, 1]) * int(10 ** rng.uniform(1, 5.5))


_start = _for_each_machine(Machine.start)

KINDS: dict[str, FaultType] = {
    "partition": FaultType(*_link_cut_actions(_partition), (5, 60), _pick_some),
    "oneway": FaultType(*_link_cut_actions(_across), (5, 60), _pick_some),
    "partial": FaultType(*_link_cut_actions(_partial), (5, 60), _pick_two),
    "slowlink": FaultType(_slow_begin, _slow_end, (5, 40), _pick_one),
    "crash": FaultType(_crash, _start, (0, 40), _pick_one, _coin_flip),
    "wipe": FaultType(_wipe, _start, (1, 40), _pick_one),
    "older": FaultType(
        _for_each_machine(Machine.snapshot_disk), _restore_stale_disk, (5, 60), _pick_one
    ),
    "leave": FaultType(_for_each_machine(Machine.leave), _start, (5, 60), _pick_one),
    "rolling": FaultType(_rolling_restart, _noop, (1, 1), _pick_all, whole=True),
    "join": FaultType(_join, _noop, (1, 1), _pick_none, newcomer=True),
    "depart": FaultType(_depart, _rejoin_departed, (20, 60), _pick_one, whole=True, newcomer=True),
    "expel": FaultType(_crash, _start, (115, 150), _pick_one, _coin_flip, whole=True),
    "pause": FaultType(
        _for_each_machine(Machine.pause), _for_each_machine(Machine.resume), (1, 30), _pick_one
    ),
    "skew": FaultType(_skew, _noop, (1, 1), _pick_one, _random_clock_jump),
    "drift": FaultType(
        _drift,
        _for_each_machine(_no_drift),
        (10, 120),
        _pick_one,
        lambda rng: rng.randint(-9999, 9999),
    ),
    "slowdisk": FaultType(
        _for_each_machine(_slow_disk), _for_each_machine(_restore_disk_speed), (5, 40), _pick_one
    ),
    "fulldisk": FaultType(
        _for_each_machine(_full_disk), _for_each_machine(_free_disk_space), (2, 30), _pick_one
    ),
    "loss": FaultType(*_network_condition_actions("loss", 0.02), (5, 40), _pick_none),
    "drop": FaultType(*_network_condition_actions("drop", 0.05), (5, 40), _pick_none),
    "duplicate": FaultType(*_network_condition_actions("duplicate", 0.2), (5, 40), _pick_none),
    "reorder": FaultType(*_network_condition_actions("reorder", 0.2), (5, 40), _pick_none),
}
"""The fault types by their `--faults` names. TCP rules out `drop`, `duplicate` and `reorder`."""


def heal(site: FaultTarget) -> None:
    """End all faults that may still be active, whichever ones were omitted from the run."""
    conditions = site.network.conditions
    cut = [pair for pair, count in conditions.cut.items() if count > 0]
    conditions.cut.clear()
    conditions.slow.clear()
    conditions.loss = conditions.drop = conditions.duplicate = conditions.reorder = 0.0
    site.network.healed(cut)
    for machine in site.machines:
        machine.resume()
        _restore_disk_speed(machine)
        _free_disk_space(machine)
        _no_drift(machine)
        machine.start()
        machine.world.after(LEAVING_MS, machine.start)  # in case it was shutting down
