"""Explicit-state model checking of a program's real handlers on small inputs.

This package sits above code generation, so the code that is explored is the code that runs. See
design/verifier.md.
"""

from .explorer import ExplorationResult as ExplorationResult
from .explorer import explore as explore
from .progress import ExplorationMonitor as ExplorationMonitor
from .results import PriorResults as PriorResults
from .search import SearchBudget as SearchBudget
