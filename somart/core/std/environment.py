"""The `env` builtin, which reads environment variables."""

import os

from ..errors import type_error
from ..values.value_types import Value
lazy from ..executor.app import current_app


def env(name: Value, *_: Value) -> Value:
    """Return a variable of the environment or of `.env`, or `()` if it is not set."""
    if type(name) is not str or not name or "=" in name or "\0" in name:
        raise type_error("env(name) takes the name of an environment variable")
    if name in os.environ:
        return os.environ[name]
    try:
        return current_app().spec.env_file.get(name)
    except LookupError:  # no handler is running
        return None
