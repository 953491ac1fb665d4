"""The one place where generated Python is executed from a string."""

from collections.abc import Callable, Mapping
from types import CodeType, ModuleType
from typing import Any, cast
lazy import ast


def execute_module(module: ModuleType, python: str | ast.Module | CodeType) -> None:
    """Run a module's generated code. Never pass it a string from anywhere else."""
    if not isinstance(python, CodeType):
        python = compile(python, str(module.__file__), "exec")
    exec(python, vars(module))


def generated_function(python: str, name: str, names: Mapping[str, Any]) -> Callable[..., Any]:
    """Return the function that `python` defines. Data enters only through its globals, `names`."""
    module = ModuleType(name)
    vars(module).update(names, __file__=f"<generated {name}>")
    execute_module(module, python)
    return cast("Callable[..., Any]", getattr(module, name))
