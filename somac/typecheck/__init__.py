"""The gradual type checker (design/compiler.md).

`infer(program)` gives each expression a type, and lists the places where types do not match.

Reading order, from the lowest layer up:

1. `model`, `declarations` and `context`: types, and the state of checking one body.
2. `rules/`: the typing rules of each kind of expression.
3. `body_checker` and `program_types`: the traversal of a body and of a program.
4. `units`: the units of times and durations.
5. `refinements`: what generated code may assume of a value beyond its type.
"""

from .program_types import ProgramTypes, infer

__all__ = ["ProgramTypes", "infer"]
