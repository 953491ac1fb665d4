"""The language features that generated programs combine, each with its reference model.

Nothing in this package imports `somart` or `somac`.
"""

from tests.system.model.features.accounts import Accounts
from tests.system.model.features.batches import Backfill
from tests.system.model.features.cascades import Cascades
from tests.system.model.features.causality import Causes
from tests.system.model.features.counters import Counters
from tests.system.model.features.defaults import Defaults
from tests.system.model.features.jobs import Jobs
from tests.system.model.features.local_memory import LocalCounters, UnscaledCell
from tests.system.model.features.logs import Log
from tests.system.model.features.periods import Stays
from tests.system.model.features.queries import Queue
from tests.system.model.features.rules import Quotas
from tests.system.model.features.slots import Slot
from tests.system.model.features.state_machines import StateMachine
from tests.system.model.features.tenants import Tenants
from tests.system.model.features.timers import Timers
from tests.system.model.features.typed_slots import Amounts, Members, Seats

FEATURES = (
    Slot,
    Slot,  # twice, since it has the most variants
    Accounts,
    Counters,
    Causes,
    Log,
    Queue,
    StateMachine,
    Jobs,
    Timers,
    Backfill,
    LocalCounters,
    UnscaledCell,
)

TYPED_FEATURES = (Amounts, Seats, Members)
"""The features of declared types."""

CONSTANT_FEATURES = (Defaults,)
"""The features of constants."""

RULE_FEATURES = (Quotas, Cascades, Tenants, Stays)
"""The features with rules and foreign keys, which a program has only on request."""
