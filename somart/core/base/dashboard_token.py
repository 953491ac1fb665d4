"""The secret with which a user proves to a node that a request is not from a local proxy."""

import os
import re
import secrets
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import NamedTemporaryFile

from .atomic_files import make_folder

TOKEN_HEADER = "Soma-Dashboard-Token"
TOKEN_VARIABLE = "SOMA_DASHBOARD_TOKEN"


@cache
def dashboard_token() -> str:
    """Return this user's token, from the environment or a private file that is created on demand.

    Without a writable home directory, it lasts as long as this process and its workers.
    """
    token = os.environ.get(TOKEN_VARIABLE)
    if not token:
        token = secrets.token_urlsafe(24)
        with suppress(OSError, RuntimeError, UnicodeError):
            token = user_secret("dashboard-token", token) or token
        os.environ[TOKEN_VARIABLE] = token
    return re.sub(r"[^A-Za-z0-9_-]", "-", token)  # the same in a URL, a cookie and a header


def user_secret(name: str, new: str) -> str:
    """Return the content of this user's private file, which is created with `new` on demand.

    Raises OSError, RuntimeError without a home directory, or UnicodeError.
    """
    folder = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "soma"
    path = folder / name
    if not path.exists():
        make_folder(folder)
        # Linking is atomic and never replaces, so nodes that start together agree.
        with NamedTemporaryFile(buffering=0, dir=folder) as draft, suppress(FileExistsError):
            draft.write(new.encode())
            os.link(draft.name, path)
    return path.read_text("ascii").strip()
