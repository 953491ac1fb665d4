"""The conditions on the rows of a tenant's slot, for a job or a page within one tenant."""

import re
from collections.abc import Mapping, Sequence

from ..context.call_context import CallerIdentity, tenant_of
from ..model import query as q
from ..model.index_spec import referring_path
from ..model.policy_spec import PolicySpec
from ..storage.rows import Item, Key, TableEntry
from ..txn.slots.slot import Slot
from ..values import Value, text
from .predicate import Predicate
from .tenant_scopes import ScopedCaller

_INT = re.compile(r"0|-?[1-9][0-9]{0,18}")


class WithinTenant(Predicate):
    """Holds for the rows of a slot whose value at `path` is the tenant of a job.

    It stands in for the slot's policies.
    """

    _NAME = "a job stays within its tenant"

    def __init__(self, slot: Slot, path: Sequence[str]) -> None:
        self.spec = PolicySpec(self._NAME, slot.name, ())
        self._slot, self.path = slot, path

    def _tenant(self, caller: CallerIdentity) -> str | None:
        return tenant_of(caller)

    def holds(self, caller: CallerIdentity, key: Key, *rows: Value) -> bool:
        return all(self.verdicts(caller, [(key, TableEntry(row)) for row in rows]))

    def verdicts(self, caller: CallerIdentity, rows: Sequence[Item]) -> list[bool]:
        own, value_at = self._tenant(caller), self._slot.referring_value
        tenants = [value_at(self.path, str(key), row.value) for key, row in rows]
        return [tenant is not None and text(tenant) == own for tenant in tenants]

    def clauses(self, tenant: str) -> q.Clauses:
        """Return the condition that selects a tenant's rows, or ALWAYS if no range can."""
        layout = self._slot.queries.layout
        columns = (*layout.key, *(*index.columns for index in layout.indexes))
        for column in map(q.undirected, columns):
            if referring_path(column) != self.path:
                continue
            if column.endswith(":String"):
                return [(q.Comparison(column, q.EQUAL, tenant),)]
            if column.endswith(":Int") and _INT.fullmatch(tenant):
                return [(q.Comparison(column, q.EQUAL, int(tenant)),)]
        return q.ALWAYS

    def reason(self, caller: CallerIdentity, key: Key, *rows: Value) -> str:
        return f"the job runs within the tenant {tenant_of(caller)}"


class WithinPage(WithinTenant):
    """The same for the tenant of a page. The slot's policies apply too."""

    _NAME = "a page stays within its tenant"

    def _tenant(self, caller: CallerIdentity) -> str | None:
        return caller.tenant if type(caller) is ScopedCaller else None

    def is_implied(self, caller: CallerIdentity, equalities: Mapping[str, Value]) -> bool:
        """Return whether it holds for all rows that have these values in these columns."""
        fixed = (x for column, x in equalities.items() if referring_path(column) == self.path)
        return any(type(x) in (int, str) and text(x) == self._tenant(caller) for x in fixed)

    def reason(self, caller: CallerIdentity, key: Key, *rows: Value) -> str:
        return f"the page has the tenant {self._tenant(caller)}; `[all_tenants]` would leave it"
