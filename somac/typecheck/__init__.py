"""The gradual type checker (decision 064).

`infer(program)` gives each expression a type, and lists the places where types do not match.
"""

from .program_types import ProgramTypes, infer

__all__ = ["ProgramTypes", "infer"]
