"""What the surroundings of a node tell its program: `env`."""

from __future__ import annotations

import os

from ..errors import type_error
from ..values.value_types import Value


def env(name: Value, *_: Value) -> Value:
    """The value of an environment variable, `()` when it is not set. Not on the tape of recorded
    calls: it may be a secret."""
    if type(name) is not str or not name or "=" in name or "\0" in name:
        raise type_error("env(name) takes the name of an environment variable")
    return os.environ.get(name)
