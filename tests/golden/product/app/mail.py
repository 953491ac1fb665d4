"""Cell Mail of mail.cell."""

from __future__ import annotations

from ._mail_base import _MailBase
from ._somart import Value, handler, ops, std


class Mail(_MailBase):
    """cell Mail — mail.cell:9"""

    @handler("send", "to: String", "subject: String", "text: String", outside=True)
    async def send(self, to: str, subject: str, text: str) -> Value:
        """on send(to: String, subject: String, text: String) — mail.cell:11"""
        if self.app.settings.read("MAIL_URL") == "":
            std.print(f"Mail to {to}: {subject}. {text}")
            return None
        key = self.app.settings.read("MAIL_KEY")
        if key is None:
            raise ops.rejected(500, "MAIL_URL is set, but MAIL_KEY is not")
        headers: Value = {
            "Authorization": f"Bearer {key}",
            "Idempotency-Key": std.sha256(std.call_key() + text),
        }
        json_: Value = {
            "from": self.app.settings.read("MAIL_FROM"),
            "to": to,
            "subject": subject,
            "text": text,
        }
        reply: Value = await std.http_request(
            "POST", self.app.settings.read("MAIL_URL"), {"headers": headers, "json": json_}
        )
        if ops.lt(ops.entry(reply, "status"), 200) or ops.gt(ops.entry(reply, "status"), 299):
            raise ops.rejected(
                502,
                "".join(
                    [
                        "the mail was not sent: ",
                        ops.text(
                            _value
                            if (_value := ops.entry(reply, "error")) is not None
                            else ops.entry(reply, "status")
                        ),
                    ]
                ),
            )
        return None
