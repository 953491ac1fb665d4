"""Secret references, `env:NAME` or `file:PATH`. The manifest never holds a secret itself."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from ...base.text_decoding import TextDecodingError, decode_text

ENVIRONMENT = "env:"
FILE = "file:"
SHORTEST = 16
"""The least number of bytes in a secret that signs sessions or tokens."""


class MissingSecret(Exception):
    """A secret is unavailable. The message gives its location and a fix, never its content."""


def is_reference(text: str) -> bool:
    """Return whether `text` is a secret reference."""
    return any(text.startswith(kind) and text != kind for kind in (ENVIRONMENT, FILE))


def file_of(reference: str) -> Path | None:
    """Return a `file:` reference's path, relative to the working directory, or None."""
    return Path(reference.removeprefix(FILE)) if reference.startswith(FILE) else None


def signing_secret_of(reference: str, setting: str, environment: Mapping[str, str] | None) -> bytes:
    """Resolve a reference to a secret that must be hard to guess. Raises MissingSecret."""
    found = secret_of(reference, setting, environment).encode()
    if len(found) < SHORTEST:
        raise MissingSecret(
            f"{setting} in soma.toml: {reference} has {len(found)} bytes, a secret needs at "
            f"least {SHORTEST} (try: head -c 32 /dev/urandom | base64)"
        )
    return found


def secret_of(reference: str, setting: str, environment: Mapping[str, str] | None = None) -> str:
    """Resolve a reference. `setting` names its key in soma.toml. Raises MissingSecret."""
    path = file_of(reference)
    if path is not None:
        try:
            found = decode_text(path.read_bytes()).strip()
        except (OSError, TextDecodingError) as error:
            # The decoder's message would quote a byte of the secret.
            reason = error.strerror if isinstance(error, OSError) else "it is not UTF-8"
            raise MissingSecret(f"{setting} in soma.toml: cannot read '{path}': {reason}") from None
        if not found:
            raise MissingSecret(f"{setting} in soma.toml: '{path}' is empty")
        return found
    if not is_reference(reference):
        raise MissingSecret(f'{setting} in soma.toml: write "env:NAME" or "file:PATH"')
    name = reference.removeprefix(ENVIRONMENT)
    found = (os.environ if environment is None else environment).get(name, "").strip()
    if not found:
        raise MissingSecret(
            f"{setting} in soma.toml requires the environment variable {name}, which is not set: "
            f"start with `{name}=… soma serve …`"
        )
    return found
