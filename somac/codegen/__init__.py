"""Code generation: lowers a checked program to Python.

Reading order, from the lowest layer up:

1. `naming/`: the routines of a program, and the Python name of everything.
2. `analysis/`: what is known of a routine before it is lowered.
3. `python/`: writes Python: lines, expressions, literals, annotations and source maps.
4. `descriptions/`: describes parameters, responses, policies and storage to the runtime.
5. `lowering/`: lowers statements and expressions.
6. `cells/`: builds the classes and modules of a cell.
7. `reuse/`: finds the cells whose code an edit cannot have changed.
8. `generate` and `package`: whole programs, in memory or as a package.
"""

from .analysis.effect_analysis import may_change
from .analysis.straight_line import straight_line_code
from .cells.cell_modules import GeneratedModule
from .generate import GeneratedProgram, generate
from .in_memory import load_in_memory, modules_of

__all__ = [
    "GeneratedModule",
    "GeneratedProgram",
    "generate",
    "load_in_memory",
    "may_change",
    "modules_of",
    "straight_line_code",
]
