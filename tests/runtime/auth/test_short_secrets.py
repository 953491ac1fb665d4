"""A secret that makes or verifies signatures is long, unless another party dictates it."""

from pathlib import Path

import pytest

from somac.manifest import parse_manifest
from somart import SomaError
from somart.core.base.secret_text import SECRETS
from somart.core.executor.app import configured
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.auth.secrets import MissingSecret
from tests.support.programs import compile_text

LONG = "0123456789abcdef"


@pytest.fixture(autouse=True)
def forgotten_secrets():
    before = SECRETS[:]
    yield
    SECRETS[:] = before


def signer(code, declared="String"):
    settings = f"setting KEY: {declared} [secret]\nsetting PIN: String [secret]"
    return compile_text(f"{settings}\ncell A {{ {code}  on pin() {{ len(PIN) }} }}")


@pytest.mark.parametrize(
    "code",
    [
        "on f(text: String) { hmac(KEY, text + PIN) }",
        'on f(text: String) { let key = "v1:{KEY}"  hmac(key, text) }',
        "on f() { _sign(KEY) } on _sign(key: String) { hmac(key, key) }",
        "on f(text: String) { hmac(_key(), text) } on _key() { KEY }",
    ],
)
def test_a_setting_that_signs_must_be_long(code, monkeypatch):
    spec = signer(code)
    configured(spec, {"KEY": LONG, "PIN": "1234"})
    configured(spec, {"KEY": "short"}, testing=True)
    with pytest.raises(SomaError, match="KEY is the key of an `hmac`, and has 5 bytes"):
        configured(spec, {"KEY": "short", "PIN": "1234"})
    monkeypatch.setenv("SOMA_ALLOW_SHORT_SECRETS", "OTHER, KEY")
    configured(spec, {"KEY": "short", "PIN": "1234"})


def test_a_retired_key_may_be_short():
    spec = signer("on f(text: String) { map(KEY, key => hmac(key, text)) }", "List<String>")
    configured(spec, {"KEY": [LONG, "short"], "PIN": "1234"})
    with pytest.raises(SomaError, match="has 5 bytes"):
        configured(spec, {"KEY": ["short", LONG], "PIN": "1234"})


def test_the_secret_of_a_webhook_must_be_long(monkeypatch):
    manifest = parse_manifest('[webhooks.github]\nsecret = "env:HOOK"', Path("soma.toml"), "app")[0]
    source = 'cell A { on f() [POST "/", signed(github)] { 1 } }'
    spec = compile_text(source, manifest=manifest)
    monkeypatch.setenv("HOOK", "short")
    with pytest.raises(MissingSecret, match=r"use at least 16 .* SOMA_ALLOW_SHORT_SECRETS=HOOK$"):
        credentials_of(spec)
    monkeypatch.setenv("SOMA_ALLOW_SHORT_SECRETS", "HOOK")
    assert credentials_of(spec).webhooks.keys() == {"github"}


def test_nobody_dictates_the_secret_of_sessions(monkeypatch):
    manifest = parse_manifest('[auth]\nsecret = "env:OWN"', Path("soma.toml"), "app")[0]
    monkeypatch.setenv("OWN", "short")
    monkeypatch.setenv("SOMA_ALLOW_SHORT_SECRETS", "OWN")
    with pytest.raises(MissingSecret, match="at least 16"):
        credentials_of(compile_text("cell A { on f() { 1 } }", manifest=manifest))
