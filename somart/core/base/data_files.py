"""Reads the JSON files beside a generated module, whether that is on disk or in memory."""

import json
import os
from collections.abc import Mapping
from typing import Any


class InMemoryFiles:
    """The `__loader__` of generated modules that have no directory."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self._texts = texts

    def get_data(self, path: str) -> bytes:
        """Return the contents of a file, as the loaders of `importlib` do."""
        return self._texts[os.path.basename(path)].encode()


def read_json(module: Mapping[str, Any], filename: str) -> Any:
    """Return the contents of a file beside the module that has these globals."""
    path = os.path.join(os.path.dirname(module["__file__"]), filename)
    return json.loads(module["__loader__"].get_data(path))


def read_constants(module: Mapping[str, Any], filename: str) -> Any:
    """Return the contents of such a file, with tuples for its arrays."""
    return frozen(read_json(module, filename))


def frozen(value: Any) -> Any:
    """Return a JSON value with tuples in place of lists."""
    if type(value) is dict:
        return {key: frozen(item) for key, item in value.items()}
    return tuple(map(frozen, value)) if type(value) is list else value
