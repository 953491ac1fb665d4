"""The handlers that are written in Python: SMTP and Markdown."""

import smtplib
from email.message import EmailMessage

from markdown_it import MarkdownIt


def send_mail(server: str, sender: str, to: str, subject: str, text: str, *, soma_attempt) -> None:
    """Send a plain text message through the relay at `server`, which is HOST:PORT."""
    message = EmailMessage()
    message["From"], message["To"], message["Subject"] = sender, to, subject
    # A retried job sends the same id, by which the receiver can drop the duplicate.
    message["Message-ID"] = f"<{soma_attempt.key}@{sender.partition('@')[2]}>"
    message.set_content(text)
    with smtplib.SMTP(server, local_hostname="localhost", timeout=20) as smtp:
        smtp.send_message(message)


def markdown(text: str) -> str:
    """Render Markdown. This preset escapes the HTML that a customer writes."""
    return MarkdownIt("js-default").render(text)
