"""Runs a program's own handlers on small data, to see whether what is demanded of it holds.

See decision 029. Above code generation: what is explored is the code that runs.
"""

from .explorer import ExplorationResult as ExplorationResult
from .explorer import explore as explore
from .progress import ExplorationMonitor as ExplorationMonitor
from .search import SearchBudget as SearchBudget
