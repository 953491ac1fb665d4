"""Deliver the messages of lib/mail.cell to an SMTP server."""

import logging
import re
import smtplib
import ssl
from contextlib import closing, suppress
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import formatdate
from hashlib import sha256
from typing import Any
from urllib.parse import unquote, urlsplit

TIMEOUT_SECONDS = 20
LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")
# The enhanced statuses of RFC 3463 and 7505, and the words of servers that send none.
BAD_MAILBOX = re.compile(
    rb"(?i)^5\.(1\.([12356]|10)|2\.[12])\b|(no such|unknown) user|user unknown"
)
URL_FORMAT = "MAIL_URL must be smtp://USER:PASSWORD@HOST:PORT or smtps://…, with percent-encoding"


def send(url: str, mail: dict[str, str], *, soma_attempt: Any) -> None:
    """Send a message. An exception fails the job, which is then retried."""
    try:
        server = urlsplit(url)
        port = server.port
    except ValueError:  # its message can quote the password
        raise ValueError(URL_FORMAT) from None
    if server.scheme not in ("smtp", "smtps") or not server.hostname:
        raise ValueError(URL_FORMAT)

    tls = ssl.create_default_context()  # smtplib's own default accepts any certificate
    if server.scheme == "smtp":
        smtp = smtplib.SMTP(server.hostname, port or 587, timeout=TIMEOUT_SECONDS)
    else:
        smtp = smtplib.SMTP_SSL(server.hostname, port or 465, timeout=TIMEOUT_SECONDS, context=tls)
    with closing(smtp):
        smtp.ehlo()
        needs_tls = server.username or server.hostname not in LOCAL_HOSTS
        if server.scheme == "smtp" and (needs_tls or smtp.has_extn("starttls")):
            smtp.starttls(context=tls)
        if server.username:
            smtp.login(unquote(server.username), unquote(server.password or ""))
        try:
            smtp.send_message(_message(mail, soma_attempt.key), to_addrs=[mail["to"]])
        except smtplib.SMTPRecipientsRefused as error:
            if not _is_bad_address(*error.recipients[mail["to"]]):
                raise
            # Any visitor can enter such an address, so it must not count as an outage.
            logging.getLogger(__name__).warning("Mail is undeliverable: %s", error)
        with suppress(OSError):  # the server has the message, so a retry would duplicate it
            smtp.quit()


def _is_bad_address(code: int, reply: bytes) -> bool:
    """Return whether the mailbox is at fault. Any other refusal may concern all of our mail."""
    return code >= 500 and bool(BAD_MAILBOX.search(reply)) and b"sender" not in reply.lower()


def _message(mail: dict[str, str], job_key: str | None) -> EmailMessage:
    message = EmailMessage(SMTP.clone(cte_type="7bit"))
    message["From"] = mail["sender"]
    message["To"] = mail["to"]
    message["Subject"] = " ".join(mail["subject"].split())
    message["Date"] = formatdate(usegmt=True)
    # Many mailboxes drop a repeated id. A retry with a new link is another message.
    digest = sha256(f"{job_key} {mail}".encode()).hexdigest()[:32]
    message["Message-ID"] = f"<{digest}@{message['From'].addresses[0].domain}>"
    message.set_content(mail["text"])
    message.add_alternative(mail["html"], subtype="html")
    return message
