"""Secret references, `env:NAME` or `file:PATH`. The manifest never holds a secret itself."""

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

from ...base.short_secrets import ACCEPTED, GENERATE, SHORTEST, shortness
from ...base.text_decoding import TextDecodingError, decode_text
from ...errors import SomaError
lazy from ...txn.program import ProgramSpec
lazy from ...validation.settings import secret_variable

ENVIRONMENT = "env:"
FILE = "file:"


class MissingSecret(Exception):
    """A secret is unavailable. The message gives its location and a fix, never its content."""


def environment_of(spec: ProgramSpec) -> Mapping[str, str]:
    """Return the environment, in which unset references fall back to the sources of settings."""
    manifest, found = spec.manifest, dict(os.environ)
    sections = (manifest.auth, *manifest.webhooks.values(), *manifest.bearer_tokens.values())
    sections += tuple(manifest.login_providers.values())
    for name in (name for name in (*variables_in(sections), ACCEPTED) if not found.get(name)):
        try:
            found[name] = secret_variable(spec, name)
        except SomaError as error:
            raise MissingSecret(f"{ENVIRONMENT}{name} in soma.toml: {error}") from None
    return found


def variables_in(sections: Iterable[Mapping[str, object]]) -> list[str]:
    """Return the variables that sections of soma.toml refer to."""
    words: list[str] = []
    for section in sections:
        for value in section.values():
            items = value if isinstance(value, list | tuple) else [value]
            words += map(str, items)
    return [word.removeprefix(ENVIRONMENT) for word in words if word.startswith(ENVIRONMENT)]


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
            f"least {SHORTEST} ({GENERATE})"
        )
    return found


def shared_secret_of(reference: str, setting: str, environment: Mapping[str, str] | None) -> str:
    """Resolve a reference to a secret with which another party signs. Raises MissingSecret."""
    found = secret_of(reference, setting, environment)
    accepted = (os.environ if environment is None else environment).get(ACCEPTED, "")
    if problem := shortness(reference.partition(":")[2], found.encode(), accepted):
        raise MissingSecret(f"{setting} in soma.toml: {reference} {problem}")
    return found


def setting_of(value: str, setting: str, environment: Mapping[str, str] | None) -> str:
    """Return a setting that is written out or is a reference. Raises MissingSecret."""
    return secret_of(value, setting, environment) if is_reference(value) else value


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
