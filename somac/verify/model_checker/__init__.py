"""The model checker for a program's state machines, handlers and declarations.

Read `verify` first for an overview. Reading order, from the lowest layer up:

1. `logic/`: the CTL model checker, which knows nothing of Soma.
2. `machines/`: state machines as graphs, with the handlers that drive them.
3. `replicas/`: finite models of replicas and of cluster membership.
4. `results/`: the results as data, as text and as JSON.
5. `checks/`: the checks that fill the report.
6. `selection` and `verify`: the choice of properties, and the entry point.
"""

from .verify import verify

__all__ = ["verify"]
