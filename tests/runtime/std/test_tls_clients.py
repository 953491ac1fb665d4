"""Every client accepts an authority that the operator has named, and no other certificate."""

import re
import runpy
import socketserver
import ssl
import subprocess
import threading
import time
from contextlib import contextmanager, suppress

import pytest
import trio

from somac.cli.source_commands.new import STARTERS
from somart.client import BaseClient
from somart.core.errors import SomaError
from somart.core.executor.python.call_state import CallState
from somart.core.node import otel_exporter
from somart.core.std.web.client_sockets import ConnectionFailed, open_tcp
from somart.operator_commands import http_commands
from somart.tokens import oidc
from tests.compiler.cli.smtp_server import running_smtp_server
from tests.support.commands import run_soma
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

REJECTIONS = {"misnamed": "mismatch", "expired": "has expired", "foreign": "local issuer"}
NEW_KEY = "-config /dev/null -newkey ed25519 -nodes"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """Return a folder with authorities that have no `keyUsage`, as by OpenSSL's defaults."""
    folder = tmp_path_factory.mktemp("certificates")

    def openssl(words):
        subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True)

    for name in ("office", "other"):
        files = f"-keyout {name}.key -out {name}.pem"
        openssl(f"req -x509 {NEW_KEY} {files} -subj /CN={name} -addext basicConstraints=CA:true")
    openssl(f"req {NEW_KEY} -keyout server.key -out server.csr -subj /CN=server")
    for name, authority, days, subject in [
        ("valid", "office", 9, "IP:127.0.0.1"),
        ("misnamed", "office", 9, "DNS:stock.example"),
        ("expired", "office", -1, "IP:127.0.0.1"),
        ("foreign", "other", 9, "IP:127.0.0.1"),
    ]:
        (folder / "names").write_text(f"subjectAltName={subject}\n")
        signer = f"-CA {authority}.pem -CAkey {authority}.key -CAcreateserial"
        openssl(f"x509 -req -in server.csr {signer} -days {days} -extfile names -out {name}.pem")
    return folder


@pytest.fixture
def named_authority(certificates, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates / "office.pem"))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    http_commands._tls_context.cache_clear()
    yield
    http_commands._tls_context.cache_clear()


def server_context(certificates, name):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / f"{name}.pem", certificates / "server.key")
    return context


@contextmanager
def https_server(context):
    def respond(connection, *_):
        with suppress(OSError), context.wrap_socket(connection, server_side=True) as stream:
            stream.recv(65536)
            stream.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")

    with socketserver.TCPServer(("127.0.0.1", 0), respond) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield f"https://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


async def open_socket(url):
    await trio.aclose_forcefully(await open_tcp("127.0.0.1", int(url.rpartition(":")[2]), True))


def call_service(url):
    with BaseClient(url) as client:
        client._request("GET /", {}, "Any")


def export_telemetry(url):
    with otel_exporter._session() as session:
        session.post(url)


CLIENTS = {
    "socket": lambda url: trio.run(open_socket, url),
    "login provider": lambda url: oidc.fetch(url, time.monotonic() + 60),
    "typed client": call_service,
    "operator's page": lambda url: http_commands.node_opener(url).open(url).close(),
    "operator's command": lambda url: http_commands._post(url, b"", {}, 60),
    "telemetry": export_telemetry,
}


@pytest.mark.usefixtures("named_authority")
@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_accepts_only_a_valid_certificate(client, certificates):
    with https_server(server_context(certificates, "valid")) as url:
        CLIENTS[client](url)
    for name, reason in REJECTIONS.items():
        with (
            https_server(server_context(certificates, name)) as url,
            pytest.raises((OSError, ConnectionFailed, SomaError), match=reason),
        ):
            CLIENTS[client](url)


@pytest.mark.usefixtures("named_authority")
@pytest.mark.parametrize("mode", ["starttls", "smtps"])
def test_mail_goes_only_to_a_valid_certificate(mode, certificates, tmp_path):
    send = runpy.run_path(str(STARTERS / "product" / "mailer.py"))["send"]
    mail = {"sender": "a@example.com", "to": "b@example.com", "subject": "", "text": "", "html": ""}
    with running_smtp_server(tmp_path, mode) as server:
        for name, reason in REJECTIONS.items():
            server.tls = server_context(certificates, name)
            with pytest.raises(ssl.SSLCertVerificationError, match=reason):
                send(server.url, mail, soma_attempt=CallState())
        server.tls = server_context(certificates, "valid")
        send(server.url, mail, soma_attempt=CallState())
    assert len(server.messages) == len(server.logins) == 1


@pytest.mark.parametrize(
    ("name", "outcome"), [("valid", "^200"), *((name, "^0 ") for name in REJECTIONS)]
)
def test_requests_trust_the_authority_in_the_env_file(
    name, outcome, certificates, tmp_path, monkeypatch
):
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    (tmp_path / "office.pem").write_bytes((certificates / "office.pem").read_bytes())
    (tmp_path / ".env").write_text("SSL_CERT_FILE=office.pem\n")
    with https_server(server_context(certificates, name)) as url:
        request = f'let reply = http_request("GET", "{url}") print(reply.status, reply.error)'
        (tmp_path / "app.cell").write_text(f"cell Stock {{ on run() {{ {request} }} }}")
        output = run_soma("run", tmp_path / "app.cell").output
    assert re.search(f"{outcome}.*{REJECTIONS.get(name, '')}", output, re.MULTILINE)


@pytest.mark.parametrize(
    ("call", "owner"),
    [
        (r"create_default_context\(|HTTPSHandler\(\)", "somart/core/base/tls_clients.py"),
        (r"\bZoneInfo\b", "somart/core/model/time_zones.py"),
        (r"\.strptime\(", "somart/core/std/times/time_parser.py"),
    ],
)
def test_one_module_overrides_each_default_of_the_machine(call, owner):
    sources = [*(ROOT / package).rglob("*.py") for package in ("somac", "somart")]
    callers = [path for path in sources if re.search(call, path.read_text("utf-8"))]
    assert callers == [ROOT / owner]
