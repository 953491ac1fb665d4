"""Explicit-state model checking of a program's real handlers on small inputs.

This package sits above code generation, so the code that is explored is the code that runs. See
design/verifier.md.

Read `explorer` first for an overview. Reading order, from the lowest layer up:

1. `model/`: states, and the calls, timers and jobs that lead from one to the next.
2. `inputs/`: arguments and first traces for the searches that sample.
3. `searches/`: the breadth-first and guided searches, on one node and on two.
4. `counterexamples/`: replays a counterexample on ordinary nodes, and reports it.
5. `explorer`, `liveness_search` and `access_search`: the entry points, which schedule the searches.
"""

from .model.findings import ExplorationResult as ExplorationResult
from .model.progress import ExplorationMonitor as ExplorationMonitor
from .model.search_budget import SearchBudget as SearchBudget
lazy from .explorer import explore as explore
lazy from .searches.results import PriorResults as PriorResults
