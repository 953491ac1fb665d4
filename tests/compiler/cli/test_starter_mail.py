"""The product starter's mailer.py gives a password only to a server that it has verified."""

import runpy
import smtplib
import ssl
from types import SimpleNamespace

import pytest

from somac.cli.source_commands.new import STARTERS
from tests.compiler.cli.smtp_server import running_smtp_server

pytestmark = pytest.mark.slow

MAIL = {
    "sender": "Café <hello@example.com>",
    "to": "ann@example.com",
    "subject": "Thé\r\nBcc: eve@example.com",
    "text": "Grüße",
    "html": "<p>Grüße</p>",
}


def send(url, **changes):
    mailer = runpy.run_path(str(STARTERS / "product" / "mailer.py"))
    mailer["send"](url, MAIL | changes, soma_attempt=SimpleNamespace(key="job"))


@pytest.mark.parametrize("mode", ["starttls", "smtps"])
def test_only_a_verified_server_gets_the_mail(mode, tmp_path, monkeypatch):
    with running_smtp_server(tmp_path, mode) as server:
        with pytest.raises(ssl.SSLCertVerificationError):
            send(server.url)
        monkeypatch.setenv("SSL_CERT_FILE", str(server.certificate))
        with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
            send(server.url.replace("127.0.0.1", "localhost"))
        send(server.url)
    assert server.logins == [["app@example.com", "p/w"]]
    [message] = server.messages
    assert (message["From"], message["Bcc"]) == (MAIL["sender"], None)
    parts = {part.get_content_type(): part.get_content().strip() for part in message.iter_parts()}
    assert parts == {"text/plain": MAIL["text"], "text/html": MAIL["html"]}


def test_a_password_is_not_sent_without_tls(tmp_path):
    with (
        running_smtp_server(tmp_path, "plain") as server,
        pytest.raises(smtplib.SMTPNotSupportedError),
    ):
        send(server.url)
    assert server.logins == server.messages == []


def test_a_local_relay_needs_no_valid_certificate(tmp_path):
    with running_smtp_server(tmp_path, "starttls") as server:
        send(f"smtp://127.0.0.1:{server.server_address[1]}")
    assert (server.logins, len(server.messages)) == ([], 1)


def test_a_retry_keeps_its_id_unless_its_text_differs(tmp_path):
    with running_smtp_server(tmp_path, "plain") as server:
        for text in ("a link", "a link", "a new link"):
            send(f"smtp://127.0.0.1:{server.server_address[1]}", text=text)
    first, repeated, changed = (message["Message-ID"] for message in server.messages)
    assert first == repeated != changed


@pytest.mark.parametrize("url", ["https://localhost/", "localhost", "smtp://ann:se/cret@localhost"])
def test_a_wrong_url_is_explained(url):
    with pytest.raises(ValueError, match="MAIL_URL must be"):
        send(url)


def test_only_a_permanently_refused_recipient_is_not_retried(tmp_path, caplog):
    with running_smtp_server(tmp_path, "plain") as server:
        url = f"smtp://127.0.0.1:{server.server_address[1]}"
        for reply in (
            "450 try later",
            "530 log in first",
            "554 5.7.1 relay access denied",
            "550 relay not permitted",
            "550 5.1.1 Sender address rejected",
            "504 5.5.2 Helo command rejected",
        ):
            server.recipient_reply = reply
            with pytest.raises(smtplib.SMTPRecipientsRefused):
                send(url)
        server.recipient_reply = "550 no such user"
        send(url)
    [line] = caplog.messages
    assert "no such user" in line
