"""Name and call resolution, computed once and shared by all passes (design/compiler.md).

`resolve(program)` resolves names, calls and slots. `call_graph(program)` shows which bodies run
which, and `effects_of(program)` what they read, write and send.

Reading order, from the lowest layer up:

1. `annotations/`: what annotations and sections declare: routes, access, limits and scale.
2. `code/`: names, calls and effects.
3. `stored/`: types, names and digests in the form that the runtime stores.
4. `web/`: what handlers do with requests, pages and streams.
5. `data_flow/`: what rules and loops read, and which keys are new.
6. `access/`: row policies, the code that runs under them, and the ways around them.
7. `batched_reads`: which reads share a round trip.
"""

from .code.callgraph import CallEdge, CallGraph, call_graph
from .code.effects import effects_of
from .code.name_resolution import Resolution, resolve

__all__ = ["CallEdge", "CallGraph", "Resolution", "call_graph", "effects_of", "resolve"]
