"""Lets a test call any builtin."""

from contextlib import contextmanager

from somart.core.bus.channel import LinkError
from somart.core.http.auth import passwords
from somart.core.std.web.client_sockets import ConnectionFailed
from somart.http_client.client import Cause, HTTPFailure
from tests.compiler.typecheck.argument_trials import A_UUID


@contextmanager
def offline_folder(tmp_path, monkeypatch):
    """Give the builtins files and a secret, and let every connection fail before it is opened."""

    def failing(error):
        async def fail(*_):
            raise error

        return fail

    no_request = failing(HTTPFailure(Cause.CONNECT, "offline"))
    monkeypatch.setattr("somart.http_client.request.send", no_request)
    no_socket, no_link = failing(ConnectionFailed("offline")), failing(LinkError("offline"))
    monkeypatch.setattr("somart.core.std.web.connections.WebSocket.connect", no_socket)
    links = type("Links", (), {"connect": no_link})()
    monkeypatch.setattr("somart.core.std.web.connections._links_of", lambda _app: links)
    monkeypatch.setenv("TRIAL_SECRET", "s" * 32)
    monkeypatch.chdir(tmp_path)
    for name in ("rows.csv", "2028-01-02", "1970-01-01T00:00:00.000Z", A_UUID):
        (tmp_path / name).write_text("id,name\n1,a\n")
    quick = passwords.QUICK.set(True)
    yield tmp_path
    passwords.QUICK.reset(quick)
