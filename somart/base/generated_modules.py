"""The one place where Python that the compiler has generated is executed from a string."""

from __future__ import annotations

from types import ModuleType


def execute_module(module: ModuleType, python: str) -> None:
    """Run a module's generated code. Never pass it a string from anywhere else."""
    exec(compile(python, str(module.__file__), "exec"), vars(module))
