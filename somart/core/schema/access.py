"""Who may use the rows of a version, and how two versions differ in that. No I/O."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field

from ..base.lazy_dataclass import Frozen
from ..model.policy_spec import DELETE, INSERT, READ, UPDATE, Clause
from ..model.workflow_spec import is_generated
lazy from ..txn.cell import Cell
lazy from ..txn.program import ProgramSpec

WRITES = (INSERT, UPDATE, DELETE)


class StoredPolicy(Frozen):
    """A policy, which permits its `operations` if all `clauses` hold (see `PolicySpec`)."""

    title: str
    operations: tuple[str, ...]
    clauses: tuple[Clause, ...]


class Access(Frozen):
    """The `policies` of each table, and the record type of the `claims`, if they have one.

    `bypasses` are the stored names of the handlers that run as the system.
    """

    policies: Mapping[str, tuple[StoredPolicy, ...]] = field(default_factory=dict)
    bypasses: tuple[str, ...] = ()
    claims: str = ""

    def stricter_than(
        self, other: Access, table: str, operations: Sequence[str] = (READ,)
    ) -> list[StoredPolicy]:
        """Return the policies of a table that may forbid what another version permits.

        A policy counts unless each of its clauses is known to follow from one of the other's.
        """
        return [
            policy
            for policy in self.policies.get(table, ())
            if not all(
                other._implies(table, operation, clause)
                for operation in operations
                if operation in policy.operations
                for clause in policy.clauses
            )
        ]

    def _implies(self, table: str, operation: str, clause: Clause) -> bool:
        # Only alternatives at the end weaken a clause, because an earlier one could fail.
        own = (policy for policy in self.policies.get(table, ()) if operation in policy.operations)
        return any(clause[: len(known)] == known for policy in own for known in policy.clauses)


def access_of(spec: ProgramSpec, cells: Sequence[type[Cell]]) -> Access:
    """Return the access rules of a program's cells."""
    policies: dict[str, tuple[StoredPolicy, ...]] = {}
    for table, policy in (*_policies(cell) for cell in cells):
        policies[table] = (*policies.get(table, ()), policy)
    bypasses = (
        info.was or f"{cell.soma_path}.{info.name}"
        for cell in cells
        for info in cell.soma_handlers.values()
        if policies and info.runs_as == "system" and not is_generated(info.name)
    )
    flows = (
        cell.soma_machines[flow.name].table.replace(".#machine", "")
        for cell in cells
        for flow in cell.soma_workflows
        if policies and flow.bypasses
    )
    return Access(policies, (*sorted({*bypasses, *flows}),), spec.exposure.claims)


def _policies(cell: type[Cell]) -> Iterator[tuple[str, StoredPolicy]]:
    """Yield each policy with its table. A machine with `rows(slot)` has those of that slot."""
    for spec in cell.soma_policies:
        policy = StoredPolicy(f'policy "{spec.name}"', spec.operations, spec.clauses)
        yield cell.soma_table(spec.slot), policy
    for machine in cell.soma_machines.values():
        slot = machine.followed_slot
        if any(spec.slot == slot for spec in cell.soma_policies):
            clause = (cell.soma_table(slot),)
            yield machine.table, StoredPolicy(f"`rows({slot})`", (READ, *WRITES), (clause,))
