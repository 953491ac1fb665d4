"""The product starter's mailer.py gives a password only to a server that it has verified."""

import os
import re
import runpy
import smtplib
import ssl
import subprocess
import sys
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

import pytest

from somac.cli import run_command
from somac.cli.source_commands.new import STARTERS
from somart.core.executor.python.call_state import CallState
from tests.compiler.cli.smtp_server import running_smtp_server
from tests.support.nodes import ServedNode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

MAIL = {
    "sender": "Café <hello@example.com>",
    "to": "ann@example.com",
    "subject": "Thé\r\nBcc: eve@example.com",
    "text": "Grüße",
    "html": "<p>Grüße</p>",
}


def new_mailer():
    return runpy.run_path(str(STARTERS / "product" / "mailer.py"))


def send(url, mailer=None, **changes):
    (mailer or new_mailer())["send"](url, MAIL | changes, soma_attempt=CallState("job"))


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


@contextmanager
def local_relay(folder):
    with running_smtp_server(folder, "plain") as server:
        yield server, f"smtp://127.0.0.1:{server.server_address[1]}"


def test_a_temporary_refusal_or_one_of_all_mail_is_retried(tmp_path):
    with local_relay(tmp_path) as (server, url):
        for server.recipient_reply in (
            "530 log in first",
            "554 5.7.1 relay access denied",
            "550 relay not permitted",
            "550 5.1.1 Sender address rejected",
            "504 5.5.2 Helo command rejected",
            "550 5.4.5 daily limit exceeded",
            "450 try later",
        ):
            with pytest.raises(smtplib.SMTPRecipientsRefused):
                send(url)
        server.accepted = ["hello@example.com"]
        with pytest.raises(smtplib.SMTPRecipientsRefused, match="later"):
            send(url)


@pytest.mark.parametrize("accepted", ["hello@example.com", "bob@example.com"])
def test_a_permanent_refusal_of_one_recipient_is_only_logged(accepted, tmp_path, caplog):
    refusals = ["550 no such user", "550 Unrouteable address", "554 5.7.1 rejected", "501 syntax"]
    mailer = new_mailer()
    with local_relay(tmp_path) as (server, url):
        send(url, mailer, to="bob@example.com")
        server.recipient_reply = "550 5.1.1 unknown"
        send(url, mailer)
        server.accepted = [accepted]
        for server.recipient_reply in refusals:
            send(url, mailer)
    assert (len(server.messages), len(caplog.messages)) == (1, 1 + len(refusals))
    assert "no such user" in caplog.messages[1]


def test_a_server_has_ten_minutes_to_accept_a_message(tmp_path):
    mailer = new_mailer()
    with (
        local_relay(tmp_path) as (_, url),
        closing(mailer["_connect"](urlsplit(url), None)) as smtp,
    ):
        assert smtp.sock.gettimeout() == 600
    code = "".join(path.read_text() for path in (STARTERS / "product" / "lib").iterdir())
    jobs = re.findall(r"later (?:Mail.send|mail_)[^\[]*\[([^\]]*)", code)
    assert len(jobs) == 4
    assert all("timeout MAIL_TIMEOUT" in options for options in jobs)


def test_a_password_may_have_any_letters(tmp_path, monkeypatch):
    with running_smtp_server(tmp_path) as server:
        monkeypatch.setenv("SSL_CERT_FILE", str(server.certificate))
        send(server.url.replace("p%2Fw", "caf%C3%A9"))
    assert server.logins == [["app@example.com", "café"]]


REAL = {"MAIL_URL": "smtp://mail.example", "SITE_URL": "https://notes.example"}


@pytest.fixture(scope="module")
def product(tmp_path_factory):
    folder = tmp_path_factory.mktemp("mail") / "notes"
    assert run_command(["new", str(folder), "--template", "product"]) == 0
    return folder


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        (REAL | {"MAIL_FROM": "Acme, Inc. <a@b.example>"}, "MAIL_FROM must be one"),
        ({"MAIL_URL": "smtp://mail.example"}, "set SITE_URL"),
        ({"SITE_URL": "https://localhost.notes.example"}, "set MAIL_URL"),
        ({"SITE_URL": "notes.example"}, "SITE_URL must begin with"),
        (REAL | {"MAIL_URL": "smtp://mail.example:465"}, "for port 465"),
    ],
)
def test_a_node_with_wrong_mail_settings_does_not_start(product, settings, message):
    command = [sys.executable, "-m", "somac", "serve", "-p", "0"]
    node = subprocess.run(
        command, cwd=product, env=os.environ | settings, capture_output=True, text=True, timeout=120
    )
    assert (node.returncode, message in node.stderr) == (1, True), node.stderr


def test_a_link_leads_to_the_port_that_is_served(product, tmp_path):
    with ServedNode(tmp_path, "a", "", program=product / "main.cell") as node:
        node.wait_ready()
        headers = {"Content-Type": "application/json"}
        node.request("POST", "/api/password-links", {"email": "ann@example.com"}, headers)
        wait_until(lambda: "Mail to" in node.log, "the mail is printed")
        assert f" http://localhost:{urlsplit(node.url).port}/password#" in node.log


@pytest.mark.parametrize(
    ("sender", "is_valid"),
    [
        ('"Acme, Inc." <a@b.example>', True),
        ("Café <a@b.example>", True),
        ("Acme Inc. <a@b.example>", True),
        ("no-reply@localhost", True),
        ("Acme", False),
        ("", False),
        ("a@", False),
        ("a@[", False),
        ("a@münchen.example", False),
        ("a@b.example, c@d.example", False),
        ("Acme a@b.example", False),
    ],
)
def test_a_sender_is_one_address(sender, is_valid):
    assert (new_mailer()["check"](REAL["MAIL_URL"], sender, REAL["SITE_URL"]) == "") == is_valid


@pytest.mark.parametrize(
    "subject", ["=?utf-8?q?x?=", "Thé =?utf-8?q?=0ABcc:_eve?= " + "and=?more " * 20 + "!"]
)
def test_a_subject_that_looks_encoded_arrives_unchanged(subject, tmp_path):
    with local_relay(tmp_path) as (server, url):
        send(url, subject=subject)
    assert [message["Subject"] for message in server.messages] == [subject]
