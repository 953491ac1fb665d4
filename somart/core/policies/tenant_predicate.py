"""Stands in for the policies of a tenant's slot, in a job that runs within one tenant."""

from collections.abc import Sequence

from ..context.call_context import CallerIdentity, tenant_of
from ..model.policy_spec import PolicySpec
from ..storage.rows import Item, Key
from ..txn.slots.slot import Slot
from ..values import Value, text
from .predicate import Predicate


class WithinTenant(Predicate):
    """Holds for the rows of a slot whose value at `path` is the tenant of the caller."""

    def __init__(self, slot: Slot, path: Sequence[str]) -> None:
        self.spec = PolicySpec("a job stays within its tenant", slot.name, ())
        self._slot, self._path = slot, path

    def holds(self, caller: CallerIdentity, key: Key, *rows: Value) -> bool:
        tenants = (self._slot.referring_value(self._path, str(key), row) for row in rows)
        return all(tenant is not None and text(tenant) == tenant_of(caller) for tenant in tenants)

    def verdicts(self, caller: CallerIdentity, rows: Sequence[Item]) -> list[bool]:
        return [self.holds(caller, key, row.value) for key, row in rows]

    def reason(self, caller: CallerIdentity, key: Key, *rows: Value) -> str:
        return f"the job runs within the tenant {tenant_of(caller)}"
