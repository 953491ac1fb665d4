"""Expiry counts at the start of a transfer, and revocation until its end."""

import time
from base64 import b64encode
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from somac.manifest import parse_manifest
from somart import SomaError
from somart.core import parts
from somart.core.http.access.exchange import Exchange
from somart.core.http.auth import passwords
from somart.core.http.messages.incoming_body import IncomingBody
from somart.core.http.messages.message import Request
from tests.runtime.auth.served_programs import Served

pytestmark = pytest.mark.slow

SIZE, YEAR = 3_000_000, 366 * 86_400
TOML = '[package]\nname = "app"\n[auth.jwt]\nsecret = "env:SECRET"\n'
PROGRAM = """cell A {
    memory {
        files: Map<Int, File> [persistent]
        deadlines: Map<String, Int> [persistent]
        hashes: Map<String, String> [persistent]
        sales: Map<Int, Int> [persistent]
    }
    on by_key(key: String [header("X-Key")]) -> Caller? [authenticate] {
        if now_ms() < (deadlines[key] ?? 0) { { user: "ann" } } else { () }
    }
    on by_password(name: String, password: String) -> Caller? [authenticate("Basic")] {
        if check_password(password, hashes[name]) { { user: name } } else { () }
    }
    on login() [POST "/login", public] {
        deadlines.set("key", now_ms() + 1h)
        hashes.set("ann", hash_password("secret"))
        sign_in("ann", [])
        return { token: issue_token("ann", []) }
    }
    on revoke() [POST "/revoke", public] {
        sign_out("ann")
        deadlines.delete("key")
        hashes.set("ann", hash_password("another"))
    }
    on put(file: File) [PUT "/file", user, max_body("9MiB")] { files.set(1, file) }
    on get() [GET "/file", user] { send_file(files[1] ?? fail(404, "none")) }
    on events() [GET "/events", user] { sse("none") }
    on check() { require now_ms() < (deadlines["key"] ?? 0) else 403 "the link has expired" }
    on link() [GET "/link", public] {
        check()
        get()
    }
    on rows() { range(0, 5000) |> map(day => { day, total: sales[day] ?? 0 }) }
    on report() [GET "/report", public] {
        check()
        let totals = rows()
        return { ...stream_csv(totals), "X-Rows": len(totals) }
    }
    on delegated() [GET "/delegated", public] { report() }
    on unchecked() { stream_csv(rows()) }
    on checked_last() [GET "/last", public] {
        let download = unchecked()
        check()
        download
    }
}
"""


class Client:
    """Ann's client, with a clock that a test can advance."""

    def __init__(self, monkeypatch):
        self.now = time.time()
        monkeypatch.setattr(time, "time", lambda: self.now)
        monkeypatch.setattr(time, "time_ns", lambda: int(self.now * 1e9))
        manifest = parse_manifest(TOML, Path("soma.toml"), "app")[0]
        self.served = Served(PROGRAM, manifest, {"SECRET": "s" * 32})
        signer = self.served.site.gate._credentials.sessions
        monkeypatch.setattr(signer, "_clock", time.time)
        login = self.served.ask("POST", "/login")
        self.credentials = {
            "token": {b"authorization": f"Bearer {login.json['token']}".encode()},
            "session": {b"cookie": login.headers["set-cookie"].partition(";")[0].encode()},
            "key": {b"x-key": b"key"},
            "password": {b"authorization": b"Basic " + b64encode(b"ann:secret")},
            "": {},
        }

    async def send(self, method, path, credential="", incoming=None):
        headers = {b"sec-fetch-site": b"same-origin", **self.credentials[credential]}
        exchange = Exchange(Request(method, path, headers), incoming=incoming)
        return await self.served.site.respond(exchange)

    async def expire(self):
        self.now += YEAR

    async def revoke(self):
        assert (await self.send("POST", "/revoke")).status == 200

    async def upload(self, credential, meanwhile=trio.lowlevel.checkpoint):
        async def pull():
            await meanwhile()
            trio.lowlevel.current_clock().jump(10)
            body.add(bytes(SIZE))
            body.is_complete = True

        body = IncomingBody(SIZE)
        body.pull = pull
        return (await self.send("PUT", "/file", credential, body)).status

    async def download(self, path, credential, meanwhile):
        """Return whether a download is complete."""
        assert await self.upload("key") == 200
        response = await self.send("GET", path, credential)
        assert response.status == 200
        await meanwhile()
        try:
            while await response.next_chunk():
                trio.lowlevel.current_clock().jump(10)
        except SomaError:
            return False
        return True


@pytest.fixture
def client(monkeypatch):
    token = passwords.QUICK.set(True)
    yield Client(monkeypatch)
    passwords.QUICK.reset(token)


def run(function, *args):
    return trio.run(function, *args, clock=MockClock(rate=1))


EXPIRING = [("/file", name) for name in ("token", "session", "key")]
EXPIRING += [(path, "") for path in ("/link", "/report", "/delegated", "/last")]


@pytest.mark.parametrize(("path", "credential"), EXPIRING)
def test_a_download_outlasts_an_expiry(client, path, credential):
    assert run(client.download, path, credential, client.expire)
    assert run(client.send, "GET", path, credential).status in (401, 403)


@pytest.mark.parametrize(("path", "credential"), [*EXPIRING, ("/file", "password")])
def test_a_revocation_ends_a_download(client, path, credential):
    assert not run(client.download, path, credential, client.revoke)


@pytest.mark.parametrize("credential", ["token", "session", "key"])
@pytest.mark.parametrize(("change", "status"), [("expire", 200), ("revoke", 401)])
def test_an_upload_outlasts_an_expiry_but_no_revocation(client, credential, change, status):
    assert run(client.upload, credential, getattr(client, change)) == status
    assert run(client.upload, credential) == 401


@pytest.mark.parametrize("credential", ["token", "session", "key"])
def test_an_event_stream_still_ends_at_an_expiry(client, credential):
    response = run(client.send, "GET", "/events", credential)
    assert run(response.is_authorized, None)
    run(client.expire)
    assert not run(response.is_authorized, None)


def count_calls(monkeypatch, owner, name):
    calls, real = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: calls.append(args) or real(*args))
    return calls


def test_a_transfer_hashes_its_password_once(client, monkeypatch):
    hashes = count_calls(monkeypatch, parts.load("password_hashes"), "verify_password")
    assert run(client.upload, "password") == 200
    assert run(client.download, "/file", "password", client.expire)
    assert len(hashes) == 2


@pytest.mark.parametrize("path", ["/report", "/delegated"])
def test_a_report_is_computed_once(client, monkeypatch, path):
    cell = client.served.app.cells["A"]
    runs = count_calls(monkeypatch, cell, cell.soma_handlers["rows"].method)
    assert run(client.download, path, "", client.expire)
    assert len(runs) == 1
