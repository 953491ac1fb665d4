"""Name and call resolution, computed once and shared by all passes (decision 015).

`resolve(program)` resolves names, calls and slots. `CallGraph(program)` shows which bodies run
which.
"""

from .callgraph import CallEdge, CallGraph
from .name_resolution import Resolution, resolve

__all__ = ["CallEdge", "CallGraph", "Resolution", "resolve"]
