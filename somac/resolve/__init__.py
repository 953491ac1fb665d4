"""What the names and calls of a program mean, decided once for all who read programs.

`resolve(program)` answers about names, calls and slots, `CallGraph(program)` about who runs whom
(decision 015).
"""

from .callgraph import CallEdge, CallGraph
from .name_resolution import Resolution, resolve

__all__ = ["CallEdge", "CallGraph", "Resolution", "resolve"]
