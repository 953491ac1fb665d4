"""Cell Mail of mail.cell."""

from ._mail_base import _MailBase
from ._somart import Value, call_python, handler, ops, std


class Mail(_MailBase):
    """cell Mail — mail.cell"""

    @handler("check_settings")
    async def check_settings(self) -> Value:
        """on check_settings() — mail.cell"""
        if not std.regex_test(self.app.settings.read("SITE_URL"), "^https?://[^/]"):
            raise ops.rejected(500, "SITE_URL must begin with https://")
        server: Value = (
            _mail_url if (_mail_url := self.app.settings.read("MAIL_URL")) is not None else ""
        )
        _chosen: Value
        if ops.eq(server, ""):
            if self.is_local_site():
                _chosen = ""
            else:
                _chosen = "set MAIL_URL: mail is printed only while SITE_URL is on localhost"
        else:
            _chosen = await self.settings_problem(
                server, self.from_address(), self.app.settings.read("SITE_URL")
            )
        problem: Value = _chosen
        if ops.ne(problem, ""):
            raise ops.rejected(500, problem)
        return None

    @handler(
        "send", "to: String", "subject: String", "text: String", 'path: String = "/"', outside=True
    )
    async def send(self, to: str, subject: str, text: str, path: str = "/") -> Value:
        """on send(to: String, subject: String, text: String, path: String = "/") — mail.cell"""
        site: Value = (
            std.slice(self.app.settings.read("SITE_URL"), 0, -1)
            if std.ends_with(self.app.settings.read("SITE_URL"), "/")
            else self.app.settings.read("SITE_URL")
        )
        link = ops.add(site, path)
        server: Value = (
            _mail_url if (_mail_url := self.app.settings.read("MAIL_URL")) is not None else ""
        )
        if ops.eq(server, ""):
            if not self.is_local_site():
                raise ops.rejected(
                    500, "set MAIL_URL: mail is printed only while SITE_URL is on localhost"
                )
            std.print(
                f"Mail to {ops.text(to)}: {ops.text(subject)}. {ops.text(text)} {ops.text(link)}"
            )
            return None
        sender = self.from_address()
        html: Value = std.markup(
            "".join(
                [
                    "<h2>",
                    std.in_text(subject),
                    "</h2><p>",
                    std.in_text(text),
                    "</p><p><a",
                    std.optional_attribute(' href="', std.in_address, link),
                    ">",
                    std.in_text(link),
                    "</a></p>",
                ]
            )
        )
        return await self.smtp(
            server,
            ops.typed(
                {
                    "sender": sender,
                    "to": to,
                    "subject": subject,
                    "text": f"{ops.text(text)}\n\n{ops.text(link)}",
                    "html": std.to_string(html),
                }
            ),
        )

    @handler("is_local_site", returns="Bool")
    def is_local_site(self) -> bool:
        """on is_local_site() — mail.cell"""
        host = "([a-z0-9-]+[.])*localhost|127[.]0[.]0[.]1|\\[::1\\]"
        return ops.typed(
            std.regex_test(self.app.settings.read("SITE_URL"), f"^https?://({host})(:[0-9]+)?(/|$)")
        )

    @handler("from_address", returns="String")
    def from_address(self) -> str:
        """on from_address() — mail.cell"""
        host = ops.index(
            std.split(ops.index(std.split(self.app.settings.read("SITE_URL"), "/"), 2), ":"), 0
        )
        return ops.typed(
            _mail_from
            if (_mail_from := self.app.settings.read("MAIL_FROM")) is not None
            else f"no-reply@{ops.text(host)}"
        )

    @handler(
        "settings_problem",
        "url: String",
        "sender: String",
        "site: String",
        returns="String",
        python="thread",
    )
    async def settings_problem(self, url: str, sender: str, site: str) -> str:
        """on settings_problem(url: String, sender: String, site: String) — mail.cell"""
        return ops.typed(
            await call_python(
                self, "settings_problem", "mailer:check", url, sender, site, pure=True
            )
        )

    @handler("smtp", "url: String", "mail: Map<String, String>", outside=True, python="thread")
    async def smtp(self, url: str, mail: dict[str, str]) -> Value:
        """on smtp(url: String, mail: Map<String, String>) — mail.cell"""
        return await call_python(self, "smtp", "mailer:send", url, mail)
