"""Compatibility aliases: module names of released versions that programs may still import.

This file and `somac/compat.py` are the only places where old names appear.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED_MODULES = {
    "native": "std.native",
    "surface": "api",
    "tracing": "model.error_location",
}


class AliasImporter:
    """Imports a module by its old name, on demand, as the same object as under its new name."""

    def __init__(self, package: str, moved: dict[str, str]) -> None:
        self._targets = {f"{package}.{old}": f"{package}.{new}" for old, new in moved.items()}

    def install(self) -> None:
        sys.meta_path.append(self)

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in self._targets:
            return None
        # Subclassing `importlib.abc.Loader` would add its import time to every command.
        return ModuleSpec(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create a placeholder, which `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._targets[module.__name__])
