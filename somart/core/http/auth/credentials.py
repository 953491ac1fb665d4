"""The credentials that verify callers, loaded from `[auth]` and `[webhooks.NAME]` of soma.toml.

A missing secret is reported when the node starts.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ... import parts
from ...base.atomic_files import make_folder, write_atomic
from ...base.short_secrets import SHORTEST
from ...model.program_spec import ManifestSpec
from ...txn.program import ProgramSpec
from ...txn.sessions import lifetimes_of
from .api_keys import ApiKeyStore, keys_in_file, parse_keys
from .retired_secrets import RetiredKeyRing, ended_sessions_warning, mark_in_use
from .secrets import (
    MissingSecret,
    environment_of,
    file_of,
    secret_of,
    shared_secret_of,
    signing_secret_of,
)
from .session_keys import SESSION_KEY
from .sessions import SessionSigner
from .webhook_signatures import WINDOW, WebhookVerifier
lazy from .token_interface import TokenVerifier

_SECRET_BYTES = 32


@dataclass(frozen=True, slots=True)
class Credentials:
    """The verifiers for sessions, API keys, webhooks and bearer tokens.

    `sessions` always exists, for `sign_in`. `secret` is `[auth] secret`, the only secret that is
    the same on all nodes and not stored with the data.
    """

    sessions: SessionSigner
    keys: ApiKeyStore | None = None
    webhooks: Mapping[str, WebhookVerifier] = frozendict()
    secret: bytes = field(default=b"", repr=False)
    tokens: TokenVerifier | None = None
    logins: Mapping[str, Any] = frozendict()
    """The code flow of each provider, which only the `login` part uses."""
    clock: Callable[[], float] | None = None
    """The clock of a test, by which tokens expire."""
    own_secret: bytes = field(default=b"", repr=False)
    """The session secret if it is that of the data directory, which other nodes lack."""
    retired: RetiredKeyRing | None = None
    """The generated secrets that the cluster secret has replaced, if that signs sessions."""
    old_secrets: tuple[bytes, ...] = field(default=(), repr=False)
    """`[auth] old_secrets`, which only verify."""


def credentials_of(
    spec: ProgramSpec,
    data: Path | None = None,
    shared: bytes | None = None,
    environment: Mapping[str, str] | None = None,
    log: Callable[[str], None] | None = None,
) -> Credentials:
    """Load the credentials of a program whose data directory is `data`.

    `shared` is the secret that its nodes share. Raises MissingSecret with a suggested fix.
    """
    manifest = spec.manifest
    environment = environment_of(spec) if environment is None else environment
    given, own = _given_secret(spec, shared, environment), b""
    if not given and data is not None and needs_sessions(spec):
        own = _persistent_secret(data / SESSION_KEY)
    secret = given or own or secrets.token_bytes(_SECRET_BYTES)
    idle_hours, max_hours = lifetimes_of(spec)
    signer = SessionSigner(secret, spec.name, idle_hours * 3_600, max_hours * 3_600)
    old_secrets = tuple(
        signing_secret_of(reference, "[auth] old_secrets", environment)
        for reference in manifest.auth.get("old_secrets", ())
    )
    signer.accept_old(old_secrets)
    retired = None
    if data is not None and needs_sessions(spec):
        if own or manifest.auth.get("secret"):
            mark_in_use(data, bool(own))
        else:
            if log and (warning := ended_sessions_warning(data)):
                log(warning)
            retired = _retire_generated(data, secret, signer)
    return Credentials(
        signer,
        _keys(manifest.auth.get("keys", ""), environment, log),
        {
            name: _webhook(name, section, environment)
            for name, section in _used_webhooks(spec, manifest).items()
        },
        secret if manifest.auth.get("secret") else b"",
        _tokens(spec, environment, log),
        _logins(manifest, environment, log),
        own_secret=own,
        retired=retired,
        old_secrets=old_secrets,
    )


def _retire_generated(data: Path, successor: bytes, signer: SessionSigner) -> RetiredKeyRing:
    ring = RetiredKeyRing(successor, data, signer)
    try:
        ring.retire_generated(time.time_ns() // 1_000_000)
    except OSError as error:
        reason = f"cannot carry over the sessions of '{data / SESSION_KEY}': {error.strerror}"
        raise MissingSecret(f"{reason}; to end them instead, delete that file") from None
    return ring


def _logins(
    manifest: ManifestSpec, environment: Mapping[str, str], log: Callable[[str], None] | None
) -> dict[str, Any]:
    if not manifest.login_providers:
        return {}
    try:
        flow = parts.load("login").CodeFlow
    except ModuleNotFoundError as error:
        fix = "pip install 'soma-lang[login]'"
        raise MissingSecret(f"[auth.login] in soma.toml needs Authlib ({error}): {fix}") from None
    return {name: flow(name, manifest, environment, log) for name in manifest.login_providers}


def _tokens(
    spec: ProgramSpec, environment: Mapping[str, str] | None, log: Callable[[str], None] | None
) -> TokenVerifier | None:
    if not spec.manifest.bearer_tokens:
        return None
    verifier: TokenVerifier = parts.load("tokens").load_tokens(spec, environment, log)
    return verifier


def _given_secret(
    spec: ProgramSpec, shared: bytes | None, environment: Mapping[str, str] | None
) -> bytes | None:
    named = spec.manifest.auth.get("secret", "")
    return signing_secret_of(named, "[auth] secret", environment) if named else shared


def needs_sessions(spec: ProgramSpec) -> bool:
    """Return whether any handler could read a session."""
    handlers = (*cell.soma_handlers.values() for cell in spec.live)
    return any(info.access is not None or info.identifies_caller for info in handlers)


def _persistent_secret(path: Path) -> bytes:
    """Return the secret stored at `path`, first creating it, readable only by its owner."""
    try:
        if path.exists():
            found = path.read_bytes()
            if len(found) >= SHORTEST:
                return found
        made = secrets.token_bytes(_SECRET_BYTES)
        make_folder(path.parent)
        write_atomic(path, made)
        return made
    except OSError as error:
        reason = f"cannot store the session secret in '{path}': {error.strerror}"
        raise MissingSecret(f'{reason}; or name one: [auth] secret = "env:NAME"') from None


def _keys(
    reference: str, environment: Mapping[str, str] | None, log: Callable[[str], None] | None
) -> ApiKeyStore | None:
    if not reference:
        return None
    setting = "[auth] keys"
    path = file_of(reference)
    try:
        if path is not None:
            return ApiKeyStore(keys_in_file(path, log))
        found = parse_keys(secret_of(reference, setting, environment), reference)
    except FileNotFoundError:
        hint = "`soma auth new NAME --keys FILE` creates a key and the file"
        raise MissingSecret(f"{setting} in soma.toml: '{path}' does not exist: {hint}") from None
    except (OSError, ValueError) as error:
        raise MissingSecret(f"{setting} in soma.toml: {error}") from None
    return ApiKeyStore(lambda: found)


def _used_webhooks(spec: ProgramSpec, manifest: ManifestSpec) -> dict[str, Mapping[str, Any]]:
    """Return the webhook sections that handlers use. Raises MissingSecret if one is missing."""
    handlers = (*cell.soma_handlers.values() for cell in spec.live)
    wanted = {
        name: info.name
        for info in handlers
        if info.access
        for group in info.access.signer_groups
        for name in group
    }
    for name, handler in wanted.items():
        if name not in manifest.webhooks:
            raise MissingSecret(
                f"handler '{handler}' is [signed({name})], but soma.toml has no "
                f'[webhooks.{name}] with secret = "env:NAME"'
            )
    return {name: manifest.webhooks[name] for name in wanted}


def _webhook(
    name: str, section: Mapping[str, Any], environment: Mapping[str, str] | None
) -> WebhookVerifier:
    setting = f"[webhooks.{name}] secret"
    secret = shared_secret_of(section.get("secret", ""), setting, environment)
    window = float(section.get("window", WINDOW))
    try:
        return WebhookVerifier(
            section.get("scheme", name), secret, section.get("header", ""), window
        )
    except ValueError as error:
        raise MissingSecret(f"[webhooks.{name}] in soma.toml: {error}") from None
