"""Explicit-state model checking of a program's real handlers on small inputs.

This package sits above code generation, so the code that is explored is the code that runs. See
design/verifier.md.

The main modules, from the bottom up:

    program_state   states as sets of interned facts; runs a call without committing it
    actions         the calls, timers and jobs that are enabled in a state
    search          bounded breadth-first search, with `symmetry` reduction
    guided_search   coverage-guided random walks, helped by `guard_search`
    minimization    shrinks a counterexample
    confirmation    replays it on an ordinary node before it is reported
    explorer        schedules the searches, and combines their results

`replicas`, `fault_injection`, `liveness_search` and `access_search` search for other kinds of
violation with the same parts.
"""

from .explorer import ExplorationResult as ExplorationResult
from .explorer import explore as explore
from .progress import ExplorationMonitor as ExplorationMonitor
from .results import PriorResults as PriorResults
from .search import SearchBudget as SearchBudget
