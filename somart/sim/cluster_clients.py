"""The cluster workload, which checks that nodes converge and lose no acknowledged write."""

from collections.abc import Sequence
from typing import Any

from ..cluster.membership.member_table import REMOVED
from ..cluster.strong.ordered_ids import OrderedIds
from ..core.txn.cell import Cell
from ..core.txn.transaction import CURRENT
from . import cluster_invariants
from .client_operations import RUNNING
from .cluster_node import SimulatedMember
from .machine import Machine
from .random_clients import ClientWorkload
from .state_machine_checks import all_cells


class ClusterWorkload(ClientWorkload):
    """A client workload that also checks the guarantees of a cluster."""

    def _born(self, machine: Machine) -> None:
        super()._born(machine)
        process: Any = machine.process
        for cell in all_cells(process.app.top_level):
            _record_ids(cell, process.engine.ordered_ids)

    def verdict(self) -> Sequence[str]:
        """Return the remaining violations: differing members or data, lost writes, reused ids."""
        super().verdict()
        members: list[SimulatedMember] = self.processes()
        present = self.simulation.present()
        down = [machine.name for machine in present if machine.process is None]
        if down:
            return [f"down: {' '.join(down)} did not start"]
        wrong = unconverged_nodes(members)
        if wrong:
            self._remove_departed()
        else:
            ledger = cluster_invariants.WriteLedger([*self.operations, *self.carried])
            wrong = [
                *cluster_invariants.divergent_replicas(members),
                *cluster_invariants.lost_writes(members, ledger, _expelled(members)),
                *cluster_invariants.unexpected_values(members, ledger),
            ]
        return wrong or [
            *cluster_invariants.duplicate_ids(self.operations),
            *cluster_invariants.unordered_ids(self.operations),
        ]

    def _remove_departed(self) -> None:
        """Remove nodes whose departure was missed, as an operator would."""
        first, *_ = self.processes()
        for machine in self.simulation.machines:
            if not machine.enlisted and machine.incarnation:
                first.machine.do(lambda process, id=machine.name: process.membership.remove(id))

    def may_wipe(self, machine: Machine) -> bool:
        """Return whether a machine's disk can be wiped without losing data.

        All its data must be stored on other nodes that are up and not stopping, and Raft must keep
        a quorum.
        """
        process = machine.process
        staying = [other for other in self.processes() if not other.machine.stopping]
        others = [other for other in staying if other is not process]
        return (
            isinstance(process, SimulatedMember)
            and all(other.idle for other in others)
            and cluster_invariants.is_safe_to_lose(process, others)
            and all(_knows_id_frontier(process, other) for other in others)
            and all(has_majority(other, others) for other in others)
        )


def _knows_id_frontier(victim: SimulatedMember, other: SimulatedMember) -> bool:
    """Return whether `other` knows the highest ids that `victim` has allocated."""
    ids = victim.engine.shared.ids
    return all(
        other.engine.shared.ids.known(name) >= (ids.highest(name) or 0) for name in ids.counters
    )


def has_majority(member: SimulatedMember, up: Sequence[SimulatedMember]) -> bool:
    """Return whether a majority of the voters known to `member` are in `up`."""
    service = member.engine.log.service
    if service is None:
        return True
    voters = service.raft.configuration.voters
    running = {
        other.engine.log.service.node for other in up if other.engine.log.service is not None
    }
    return 2 * len(running.intersection(voters)) > len(voters)


def unconverged_nodes(members: Sequence[SimulatedMember]) -> list[str]:
    """Describe each node that does not see exactly `members` as alive, ready and in the ring."""
    ids = {member.id for member in members}
    wrong = []
    for member in members:
        seen = {
            id: f"{known.state.status}, {known.state.ring}"
            for id, known in member.membership.members.items()
            if id in ids or known.state.status != REMOVED
        }
        if seen != dict.fromkeys(seen.keys() | ids, "alive, ready"):
            wrong.append(
                f"membership has not converged: {member.id} sees {dict(sorted(seen.items()))}"
            )
        elif set(member.ring.ids) != ids:
            wrong.append(f"wrong ring: {member.id} has {member.ring.ids}, expected {sorted(ids)}")
    return wrong


def _record_ids(cell: Cell, ordered_ids: OrderedIds) -> None:
    """Patch a cell's `next_id` to record its results in the running operation."""
    plain, plain_async = cell.next_id, cell.next_id_async
    name = cell.soma_path

    def note(home: str, number: int) -> int:
        operation = RUNNING.get()
        if operation is not None:
            operation.ids.append((home or name, number, CURRENT.get()))
            if ordered_ids.is_ordered(f"{home or name}.#next_id"):
                operation.ordered_counters.add(home or name)
        return number

    def next_id(home: str = "") -> int:
        return note(home, plain(home))

    async def next_id_async(home: str = "") -> int:
        return note(home, await plain_async(home))

    cell.next_id = next_id  # type: ignore[method-assign]  # of this object, in a simulation
    cell.next_id_async = next_id_async  # type: ignore[method-assign]


def _expelled(members: Sequence[SimulatedMember]) -> set[str]:
    """Return the nodes that some member knows to have been expelled from the ring."""
    known = (*member.core.membership.members.items() for member in members)
    return {id for id, record in known if record.state.expelled}
