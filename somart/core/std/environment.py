"""The `env` builtin, which reads environment variables."""

import os

from ..errors import type_error
from ..values.value_types import Value
lazy from ..executor.app import current_app

SERVED_PORT = "SOMA_SERVED_PORT"
"""The variable by which a program learns its node's HTTP port, however that was chosen."""


def env(name: Value, *_: Value) -> Value:
    """Return a variable of the environment or of `.env`, or `()` if it is not set."""
    if type(name) is not str or not name or "=" in name or "\0" in name:
        raise type_error("env(name) takes the name of an environment variable")
    if name in os.environ:
        return os.environ[name]
    try:
        app = current_app()
    except LookupError:  # no handler is running
        return None
    if name == SERVED_PORT and app.http_port is not None:
        return str(app.http_port)
    return app.spec.env_file.get(name)
