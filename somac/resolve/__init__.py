"""Name and call resolution, computed once and shared by all passes (design/compiler.md).

`resolve(program)` resolves names, calls and slots. `call_graph(program)` shows which bodies run
which, and `effects_of(program)` what they read, write and send.
"""

from .callgraph import CallEdge, CallGraph, call_graph
from .effects import effects_of
from .name_resolution import Resolution, resolve

__all__ = ["CallEdge", "CallGraph", "Resolution", "call_graph", "effects_of", "resolve"]
