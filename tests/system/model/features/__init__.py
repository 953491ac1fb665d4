"""The language features that generated programs combine, each with its reference model.

Nothing in this package imports `somart` or `somac`.
"""

from .accounts import Accounts
from .batches import Backfill
from .causality import Causes
from .counters import Counters
from .defaults import Defaults
from .jobs import Jobs
from .local_memory import LocalCounters, UnscaledCell
from .logs import Log
from .queries import Queue
from .slots import Slot
from .state_machines import StateMachine
from .timers import Timers
from .typed_slots import Amounts, Members, Seats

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
"""The features that need edition 2028."""

CONSTANT_FEATURES = (Defaults,)
"""The features of constants. They also need edition 2028."""
