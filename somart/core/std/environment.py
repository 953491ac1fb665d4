"""The `env` builtin, which reads environment variables."""

from __future__ import annotations

import os

from ..errors import type_error
from ..values.value_types import Value


def env(name: Value, *_: Value) -> Value:
    """Return the value of an environment variable, or `()` if it is not set.

    The value is not saved in call recordings, because it may be a secret.
    """
    if type(name) is not str or not name or "=" in name or "\0" in name:
        raise type_error("env(name) takes the name of an environment variable")
    return os.environ.get(name)
