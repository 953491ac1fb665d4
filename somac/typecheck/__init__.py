"""The gradual type checker (design/compiler.md).

`infer(program)` gives each expression a type, and lists the places where types do not match.
"""

from .program_types import ProgramTypes, infer

__all__ = ["ProgramTypes", "infer"]
