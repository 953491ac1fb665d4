"""Cell Accounts of accounts.cell."""

from __future__ import annotations

from ._accounts_base import _PLANS, _AccountsBase
from ._somart import AudienceSpec, Prop, SlotDecl, Value, handler, ops, preempt, std
from .types import Profile


class Accounts(_AccountsBase):
    """cell Accounts — accounts.cell:14"""

    @handler(
        "request_link",
        "email: String [email, max_length(254)]",
        http_route="POST /api/password-links",
        status=202,
        rate_limits=(
            ("Accounts.request_link", 30, 3600000, "ip", False),
            ("Accounts.request_link", 5, 3600000, "email", False),
        ),
    )
    async def request_link(self, email: str) -> Value:
        """on request_link(email: String [email, max_length(254)]) — accounts.cell:27"""
        self.soma_later(
            "Accounts",
            "mail_link",
            std.lowercase(email),
            tries=10,
            shortest=5_000,
            longest=600_000,
            to=AudienceSpec("caller"),
        )
        return None

    @handler("mail_link", "email: String", returns="String", outside=True)
    async def mail_link(self, email: str) -> str:
        """on mail_link(email: String) — accounts.cell:41"""
        token: str = std.uuid()
        link = "".join(
            [
                str(self.app.settings.read("SITE_URL")),
                "/password#",
                str(std.url_encode({"email": email, "token": token})),
            ]
        )
        await self.app.Mail.send(
            email, "Choose your password", f"This link works for 30 minutes: {link}"
        )
        return ops.typed(std.sha256(token))

    @handler("mail_link_done", "email: String", "hash: String")
    async def mail_link_done(self, email: str, hash_: str) -> Value:
        """on mail_link_done(email: String, hash: String) — accounts.cell:47"""
        await self.token_hashes.set(email, self.app.codecs.checked(hash_, "token_hashes", "String"))
        return None

    @handler("mail_link_failed", "email: String", "error: Map")
    def mail_link_failed(self, email: str, error: dict[str, Value]) -> Value:
        """on mail_link_failed(email: String, error: Map) — accounts.cell:48"""
        std.print(f"a link was not sent: {ops.text(error)}")
        return None

    @handler(
        "set_password",
        "req: Request",
        "email: String [email, max_length(254)]",
        "token: String",
        "password: String [min_length(8), max_length(200)]",
        http_route="POST /api/password",
        rate_limits=(("Accounts.set_password", 30, 900000, "ip", True),),
        returns="Profile",
    )
    async def set_password(self, req: Value, email: str, token: str, password: str) -> Profile:
        """on set_password(req: Request, email: String [email, max_length(254)], token: String, password: String [min_length(8), max_length(200)]) — accounts.cell:50"""
        if ops.ne(await self.token_hashes.get(email), std.sha256(token)):
            raise ops.rejected(400, "The link is used up or has expired.")
        await self.token_hashes.delete(email)
        known: Value = (
            _value
            if (_value := await self.accounts.get(email)) is not None
            else {"joined": std.utc_now()}
        )
        account: Value = std.with_(
            known, "email", email, "password_hash", await std.hash_password(password)
        )
        await self.accounts.set(email, self.app.codecs.checked(account, "accounts", "Account"))
        await std.reset_rate_limit("login", {"email": email, "ip": ops.entry(req, "ip")})
        await std.reset_rate_limit("login", {"email": email})
        std.sign_out(email)
        std.sign_in(email, self.roles_of(email))
        return ops.typed(self.app.codecs.returned(account, "Profile", "set_password"))

    @handler(
        "login",
        "email: String [email, max_length(254)]",
        "password: String [max_length(200)]",
        http_route="POST /api/login",
        rate_limits=(
            ("Accounts.login", 10, 900000, "email and ip", True),
            ("Accounts.login", 100, 900000, "email", True),
            ("Accounts.login", 100, 900000, "ip", True),
        ),
        returns="Profile",
    )
    async def login(self, email: str, password: str) -> Profile:
        """on login(email: String [email, max_length(254)], password: String [max_length(200)]) — accounts.cell:66"""
        account = await self.accounts.get(std.lowercase(email))
        _value: Value
        if account is None:
            _value = None
        else:
            the_value = account
            _value = the_value["password_hash"]
        if not (await std.check_password(password, _value) and account is not None):
            raise ops.rejected(401, "The address or the password is wrong.")
        std.sign_in(account["email"], self.roles_of(account["email"]))
        return ops.typed(self.app.codecs.returned(account, "Profile", "login"))

    @handler("roles_of", "email: String", returns="List<String>")
    def roles_of(self, email: str) -> list[str]:
        """on roles_of(email: String) — accounts.cell:83"""
        if any(
            std.lowercase(address) == email
            for address in preempt.paced(self.app.settings.read("OPERATORS"))
        ):
            return ops.typed(["operator"])
        else:
            return ops.typed([])

    @handler("end_sessions", "email: String")
    def end_sessions(self, email: str) -> Value:
        """on end_sessions(email: String) — accounts.cell:88"""
        std.sign_out(std.lowercase(email))
        return None

    @handler("logout", http_route="POST /api/logout", status=204, user=True)
    def logout(self) -> Value:
        """on logout() — accounts.cell:90"""
        std.sign_out()
        return None

    @handler("me", "req: Request", http_route="GET /api/me", returns="Profile", user=True)
    async def me(self, req: Value) -> Profile:
        """on me(req: Request) — accounts.cell:92"""
        _subject: Value = await self.accounts.get(ops.entry(req, "user"))
        the_value = _subject
        if the_value is None:
            raise ops.rejected(401, "This account no longer exists.")
        return ops.typed(self.app.codecs.returned(the_value, "Profile", "me"))

    accounts = SlotDecl(
        "accounts",
        "Map<String, Account>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("Accounts.accounts"),
    )
    token_hashes = SlotDecl(
        "token_hashes",
        "Map<String, String>",
        (Prop("persistent"), Prop("ttl", 1800000)),
        shared=True,
        **_PLANS.layout("Accounts.token_hashes"),
    )
