"""API key files, and session expiry."""

import hashlib
import json
import os
import time
from base64 import b64encode, urlsafe_b64encode
from pathlib import Path
from random import Random

import pytest

from somac.cli import run_command
from somac.manifest import AuthSection, Manifest
from somart.core.http.auth.api_keys import keys_in_file, new_key, parse_keys
from somart.core.http.auth.credentials import credentials_of
from somart.core.http.auth.passwords import QUICK, make_password_hash
from somart.core.http.auth.secrets import secret_of
from somart.core.http.auth.session_keys import SESSION_KEY
from somart.core.http.auth.sessions import SessionSigner, _signature
from somart.core.txn.sessions import Session
from somart.password_hashes.verification import verify_password
from tests.runtime.auth.served_programs import Served

DAY = 86_400.0
HALL = "cell Hall { on mine(req: Request) [user] { req.user } }"


def test_an_api_key_is_shown_once_and_revoked_by_deleting_its_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "api.keys"
    assert run_command(["auth", "new", "till", "--role", "clerk", "--keys", str(file)]) == 0
    first = capsys.readouterr().out.strip()
    assert run_command(["auth", "new", "report", "--keys", str(file)]) == 0
    second = capsys.readouterr().out.strip()
    assert file.stat().st_mode & 0o077 == 0
    assert first not in file.read_text()
    assert [key[:2] for key in parse_keys(file.read_text(), "")] == [
        ("till", ("clerk",)),
        ("report", ()),
    ]
    hall = Served(HALL, Manifest(auth=AuthSection(keys=f"file:{file}")))
    assert hall.ask("GET", "/mine", headers={"X-API-Key": first}).json == {"result": "till"}
    file.write_text(f"# the till is gone\n{file.read_text().splitlines()[1]}\n")
    assert hall.ask("GET", "/mine", headers={"X-API-Key": first}).status == 401
    assert hall.ask("GET", "/mine", headers={"X-API-Key": second}).status == 200
    file.unlink()
    assert hall.ask("GET", "/mine", headers={"X-API-Key": second}).status == 401


def test_an_invalid_key_is_not_echoed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "notes"
    file.write_text("my password is hunter2\n")
    with pytest.raises(ValueError, match="line 1") as raised:
        keys_in_file(file)
    assert "hunter2" not in str(raised.value)
    assert run_command(["auth", "new", "till", "--keys", str(file)]) == 1
    assert run_command(["auth", "new", "no name"]) == 1
    assert capsys.readouterr().out == ""
    assert file.read_text() == "my password is hunter2\n"


def signer(clock, program="hall"):
    return SessionSigner(b"s" * 32, program, 14 * DAY, 30 * DAY, clock)


def test_an_active_session_is_renewed_and_an_old_one_expires() -> None:
    now = 0.0
    sessions = signer(lambda: now)
    session = Session("ann", ("clerk",), id=7, started=0, generation=3)
    token = sessions.token(session)
    assert sessions.read(token) == (session, False)
    now = 4 * DAY
    assert sessions.read(token) == (session, True)
    now = 14 * DAY
    assert sessions.read(token) is None
    assert signer(lambda: 0.0, "other").read(token) is None
    for nonsense in ("", ".", "a.b", token[:-1], f"{token}=", "é.é"):
        assert sessions.read(nonsense) is None
    for user in ("a" * 40_000, Random(0).randbytes(3_000).hex()):
        with pytest.raises(ValueError, match="too long"):
            sessions.token(session._replace(user=user))


def test_renewal_ends_at_the_absolute_lifetime():
    now = 0.0
    sessions = signer(lambda: now)
    token = sessions.token(Session("ann", (), id=7, started=0))
    for day in range(1, 30):
        now = day * DAY
        token = sessions.token(sessions.read(token).session)
    now = 30 * DAY
    assert sessions.read(token) is None


def test_a_token_of_version_0_1_0_is_accepted():
    sessions = signer(lambda: 20 * DAY)
    body = urlsafe_b64encode(json.dumps(["ann", ["clerk"], int(33 * DAY)]).encode()).rstrip(b"=")
    old = sessions.read((body + b"." + _signature(sessions._keys[0], body)).decode()).session
    assert (old.user, old.roles, old.started) == ("ann", ("clerk",), 19 * DAY * 1000)
    renewed = sessions.token(old)
    assert sessions.read(renewed).session == old


def test_a_comment_ends_with_its_line_and_semicolons_separate_keys():
    first, second = new_key("ann", [])[1], new_key("bob", ["clerk"])[1]
    text = f"# for the till; ask first\n{first.line()};{second.line()} # two; of them\n"
    assert parse_keys(text, "") == (first, second)
    with pytest.raises(ValueError, match="keys, line 3"):
        parse_keys(text + "nonsense", "keys")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_keys_and_secrets_are_read_as_editors_save_them(tmp_path, encoding):
    key = new_key("till", [])[1]
    file = tmp_path / "api.keys"
    file.write_bytes(f"{key.line()}\r\n".encode(encoding))
    assert keys_in_file(file)() == (key,)
    assert secret_of(f"file:{file}", "[auth] secret") == key.line()


def test_a_key_file_that_breaks_is_logged_once(tmp_path):
    file, log = tmp_path / "api.keys", []
    file.write_text(new_key("till", [])[1].line())
    read = keys_in_file(file, log.append)
    file.write_text("nonsense")
    assert read() == read() == ()
    assert len(log) == 1
    assert f"{file}, line 1" in log[0]


@pytest.mark.slow
def test_a_password_matches_in_either_unicode_form():
    composed, decomposed = "caf\u00e9", "cafe\u0301"

    def stored(password, cost):
        key = hashlib.scrypt(password.encode(), salt=b"salt", n=cost, r=8, p=1, maxmem=2**28)
        return f"scrypt${cost}$8$1$c2FsdA==${b64encode(key).decode()}"

    quick = QUICK.set(True)
    try:
        assert verify_password(composed, make_password_hash(decomposed, b"s"))
        assert verify_password(decomposed, make_password_hash(composed, b"s"))
    finally:
        QUICK.reset(quick)
    assert verify_password(decomposed, stored(decomposed, 2))  # hashed by 0.1.0
    assert not verify_password("cafe", stored(composed, 2))
    assert verify_password("tea", stored("tea", 2**16))


def test_sessions_are_valid_on_all_nodes(tmp_path: Path) -> None:
    spec = Served(HALL).spec
    one, again = (credentials_of(spec, tmp_path / "one", environment={}) for _ in range(2))
    other = credentials_of(spec, tmp_path / "two", environment={})
    ann = Session("ann", (), id=1, started=time.time_ns() // 10**6)
    token = one.sessions.token(ann)
    assert again.sessions.read(token) is not None, "after a restart"
    assert other.sessions.read(token) is None, "nodes that share nothing"
    assert (tmp_path / "one" / SESSION_KEY).stat().st_mode & 0o077 == 0
    shared = [credentials_of(spec, tmp_path / name, b"cluster" * 3) for name in ("three", "four")]
    assert shared[0].sessions.read(shared[1].sessions.token(ann)) is not None
    assert not (tmp_path / "three").exists()


@pytest.mark.slow
def test_old_hashes_stay_valid_when_the_cost_increases() -> None:
    salt = os.urandom(16)
    kept = make_password_hash("tea", salt)
    assert kept.startswith("scrypt$16384$8$5$")
    assert verify_password("tea", kept)
    token = QUICK.set(True)
    cheap = make_password_hash("tea", salt)
    QUICK.reset(token)
    assert cheap.startswith("scrypt$2$8$5$")
    assert verify_password("tea", cheap)
    assert not verify_password("Tea", cheap)
    for cost in ("$16383$", "$1048576$", "$99999999$"):  # no power of two; too much memory
        with pytest.raises(ValueError, match="the scrypt"):
            verify_password("tea", kept.replace("$16384$", cost))
