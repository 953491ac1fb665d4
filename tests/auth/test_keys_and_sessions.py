"""Keys in files, and sessions as time goes by."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from served_programs import Served

from somac.cli import run_command
from somac.manifest import AuthSection, Manifest
from somart.http.auth.api_keys import keys_in_file, parse_keys
from somart.http.auth.credentials import SESSION_KEY, credentials_of
from somart.http.auth.passwords import QUICK, make_password_hash, verify_password
from somart.http.auth.sessions import Session, SessionSigner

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


def test_an_active_session_is_renewed_and_an_old_one_expires() -> None:
    now = 0.0
    sessions = SessionSigner(b"s" * 32, "hall", 14 * DAY, lambda: now)
    token = sessions.token("ann", ("clerk",))
    assert sessions.read(token) == Session("ann", ("clerk",), stale=False)
    now = 4 * DAY
    assert sessions.read(token) == Session("ann", ("clerk",), stale=True)
    now = 14 * DAY
    assert sessions.read(token) is None
    assert SessionSigner(b"s" * 32, "other", clock=lambda: 0.0).read(token) is None
    for nonsense in ("", ".", "a.b", token[:-1], f"{token}=", "é.é"):
        assert sessions.read(nonsense) is None
    with pytest.raises(ValueError, match="too long"):
        sessions.token("a" * 4_000, ())


def test_nodes_know_each_others_sessions(tmp_path: Path) -> None:
    spec = Served(HALL).spec
    one, again = (credentials_of(spec, tmp_path / "one", environment={}) for _ in range(2))
    other = credentials_of(spec, tmp_path / "two", environment={})
    token = one.sessions.token("ann", ())
    assert again.sessions.read(token) is not None, "after a restart"
    assert other.sessions.read(token) is None, "nodes that share nothing"
    assert (tmp_path / "one" / SESSION_KEY).stat().st_mode & 0o077 == 0
    shared = [credentials_of(spec, tmp_path / name, b"cluster" * 3) for name in ("three", "four")]
    assert shared[0].sessions.read(shared[1].sessions.token("ann", ())) is not None
    assert not (tmp_path / "three").exists()


def test_old_hashes_count_when_the_costs_rise() -> None:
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
    assert not verify_password("tea", kept.replace("$16384$", "$16383$")), "no power of two"
    assert not verify_password("tea", kept.replace("$16384$", "$99999999$")), "too much memory"
