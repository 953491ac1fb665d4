"""Cell Accounts of accounts.cell."""

from ._accounts_base import _PLANS, _AccountsBase
from ._somart import (
    AudienceSpec,
    Prop,
    SlotDecl,
    Value,
    call_python,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import Account, Caller, Profile


class Accounts(_AccountsBase):
    """cell Accounts — accounts.cell"""

    @handler(
        "request_link",
        "email: String [email, max_length(254)]",
        http_route="POST /api/password-links",
        status=202,
        rate_limits=(
            ("Accounts.request_link", 30, 3600000, "ip", False, ()),
            ("Accounts.request_link", 5, 3600000, "email", False, ()),
        ),
    )
    async def request_link(self, email: str) -> Value:
        """on request_link(email: String [email, max_length(254)]) — accounts.cell"""
        self.soma_later(
            "Accounts",
            "mail_link",
            std.lowercase(email),
            tries=10,
            shortest=5_000,
            longest=600_000,
            timeout=660_000,
            at_once=1,
            by=std.lowercase(email),
            to=AudienceSpec("caller"),
        )
        return None

    @handler("mail_link", "email: String", returns="String", outside=True)
    async def mail_link(self, email: str) -> str:
        """on mail_link(email: String) — accounts.cell"""
        token: str = std.uuid()
        path = "".join(["/password#", str(std.url_encode({"email": email, "token": token}))])
        await self.app.Mail.send(
            email, "Choose your password", "This link works for 30 minutes:", path
        )
        return ops.typed(std.sha256(token))

    @handler("mail_link_done", "email: String", "hash: String")
    async def mail_link_done(self, email: str, hash_: str) -> Value:
        """on mail_link_done(email: String, hash: String) — accounts.cell"""
        await self.token_hashes.set(email, self.app.codecs.checked(hash_, "token_hashes", "String"))
        return None

    @handler("mail_link_failed", "email: String", "error: Map")
    def mail_link_failed(self, email: str, error: dict[str, Value]) -> Value:
        """on mail_link_failed(email: String, error: Map) — accounts.cell"""
        std.print(f"a link was not sent: {ops.text(error)}")
        return None

    @handler(
        "check_link",
        "email: String [email, max_length(254)]",
        "token: String",
        http_route="POST /api/password-links/check",
        status=204,
        rate_limits=(("Accounts.check_link", 30, 900000, "ip", True, ()),),
    )
    async def check_link(self, email: str, token: str) -> Value:
        """on check_link(email: String [email, max_length(254)], token: String) — accounts.cell"""
        if ops.ne(await self.token_hashes.get(email), std.sha256(token)):
            raise ops.rejected(400, "The link is used up or has expired.")
        return None

    @handler(
        "set_password",
        "req: Request",
        "email: String [email, max_length(254)]",
        "token: String",
        "password: String [min_length(8), max_length(200)]",
        http_route="POST /api/password",
        rate_limits=(("Accounts.set_password", 30, 900000, "ip", True, ()),),
        returns="Profile",
    )
    async def set_password(self, req: Value, email: str, token: str, password: str) -> Profile:
        """on set_password(req: Request, email: String [email, max_length(254)], token: String, password: String [min_length(8), max_length(200)]) — accounts.cell"""
        await self.check_link(
            self.app.codecs.typed(
                email, "String [email, max_length(254)]", "parameter 'email' of 'check_link'"
            ),
            token,
        )
        user: Value = (
            _user_with if (_user_with := await self.user_with(email)) is not None else std.uuid()
        )
        known: Value = (
            _account
            if (_account := await self.accounts.get(user)) is not None
            else {"joined": std.utc_now()}
        )
        await self.accounts.set(
            user,
            self.app.codecs.checked(
                std.with_(
                    known,
                    "email",
                    std.lowercase(email),
                    "password_hash",
                    await self.checked_hash(password),
                ),
                "accounts",
                "Account",
            ),
        )
        await std.reset_rate_limit("login", {"email": email})
        await self.revoke_access(user, email)
        return await self.start_session(req, user)

    @handler(
        "login",
        "req: Request",
        "email: String [email, max_length(254)]",
        "password: String [min_length(1), max_length(200)]",
        http_route="POST /api/login",
        rate_limits=(
            ("Accounts.login", 10, 900000, "email and ip", True, ()),
            ("Accounts.login", 100, 900000, "email", True, ()),
            ("Accounts.login", 100, 900000, "ip", True, ()),
        ),
        returns="Profile",
    )
    async def login(self, req: Value, email: str, password: str) -> Profile:
        """on login(req: Request, email: String [email, max_length(254)], password: String [min_length(1), max_length(200)]) — accounts.cell"""
        user: Value = _user_with if (_user_with := await self.user_with(email)) is not None else ""
        _password_hash: Value
        _account: Value = await self.accounts.get(user)
        if _account is None:
            _password_hash = None
        else:
            _password_hash = _account["password_hash"]
        if not await std.check_password(password, _password_hash):
            raise ops.rejected(401, "The address or the password is wrong.")
        return await self.start_session(req, user)

    @handler("logout", http_route="POST /api/logout", status=204, user=True)
    def logout(self) -> Value:
        """on logout() — accounts.cell"""
        std.sign_out()
        return None

    @handler("me", "req: Request", http_route="GET /api/me", returns="Profile", user=True)
    async def me(self, req: Value) -> Profile:
        """on me(req: Request) — accounts.cell"""
        return ops.typed(
            self.app.codecs.returned(
                std.merge(
                    {"id": ops.entry(req, "user")},
                    std.with_(await self.account_of(ops.entry(req, "user"))),
                ),
                "Profile",
                "me",
            )
        )

    @handler(
        "change_password",
        "req: Request",
        "current_password: String [min_length(1), max_length(200)]",
        "password: String [min_length(8), max_length(200)]",
        http_route="PUT /api/me/password",
        rate_limits=(("Accounts.change_password", 10, 3600000, "user", False, ()),),
        returns="Profile",
        user=True,
    )
    async def change_password(self, req: Value, current_password: str, password: str) -> Profile:
        """on change_password(req: Request, current_password: String [min_length(1), max_length(200)], password: String [min_length(8), max_length(200)]) — accounts.cell"""
        account = await self.account_of(ops.entry(req, "user"))
        if not await std.check_password(current_password, account["password_hash"]):
            raise ops.rejected(403, "The password is wrong.", "current_password")
        await self.accounts.set(
            ops.entry(req, "user"),
            self.app.codecs.checked(
                std.with_(account, "password_hash", await self.checked_hash(password)),
                "accounts",
                "Account",
            ),
        )
        await self.notify(account["email"], "Your password has changed")
        await self.revoke_access(ops.entry(req, "user"), account["email"])
        return await self.start_session(req, ops.entry(req, "user"))

    @handler(
        "request_email_change",
        "req: Request",
        "email: String [email, max_length(254)]",
        "password: String [min_length(1), max_length(200)]",
        http_route="POST /api/me/email-links",
        status=202,
        rate_limits=(("Accounts.request_email_change", 10, 3600000, "user", False, ()),),
        user=True,
    )
    async def request_email_change(self, req: Value, email: str, password: str) -> Value:
        """on request_email_change(req: Request, email: String [email, max_length(254)], password: String [min_length(1), max_length(200)]) — accounts.cell"""
        await self.reauthenticate(ops.entry(req, "user"), password)
        self.soma_later(
            "Accounts",
            "mail_confirmation",
            ops.entry(req, "user"),
            std.lowercase(email),
            tries=10,
            shortest=5_000,
            longest=600_000,
            timeout=660_000,
            at_once=1,
            by=ops.entry(req, "user"),
            to=AudienceSpec("caller"),
        )
        return None

    @handler("mail_confirmation", "user: String", "email: String", returns="String", outside=True)
    async def mail_confirmation(self, user: str, email: str) -> str:
        """on mail_confirmation(user: String, email: String) — accounts.cell"""
        token: str = std.uuid()
        path = "".join(["/email#", str(std.url_encode({"email": email, "token": token}))])
        await self.app.Mail.send(
            email, "Confirm your new address", "This link works for 30 minutes:", path
        )
        return ops.typed(std.sha256(token))

    @handler("mail_confirmation_done", "user: String", "email: String", "token_hash: String")
    async def mail_confirmation_done(self, user: str, email: str, token_hash: str) -> Value:
        """on mail_confirmation_done(user: String, email: String, token_hash: String) — accounts.cell"""
        await self.email_changes.set(
            user,
            self.app.codecs.checked(
                {"email": email, "token_hash": token_hash}, "email_changes", "EmailChange"
            ),
        )
        return None

    @handler("mail_confirmation_failed", "user: String", "email: String", "error: Map")
    def mail_confirmation_failed(self, user: str, email: str, error: dict[str, Value]) -> Value:
        """on mail_confirmation_failed(user: String, email: String, error: Map) — accounts.cell"""
        std.print(f"a link was not sent: {ops.text(error)}")
        return None

    @handler(
        "change_email",
        "req: Request",
        "email: String [email, max_length(254)]",
        "token: String",
        http_route="PUT /api/me/email",
        returns="Profile",
        user=True,
    )
    async def change_email(self, req: Value, email: str, token: str) -> Profile:
        """on change_email(req: Request, email: String [email, max_length(254)], token: String) — accounts.cell"""
        read_ahead.expect(self.soma_keys_change_email, req, email, token)
        change = await self.email_changes.get(ops.entry(req, "user"))
        _email: Value
        if change is None:
            _email = None
        else:
            _email = change["email"]
        _holds = ops.eq(_email, email)
        if _holds:
            _token_hash: Value
            if change is None:
                _token_hash = None
            else:
                _token_hash = change["token_hash"]
            _holds = ops.eq(_token_hash, std.sha256(token))
        if not _holds:
            raise ops.rejected(400, "The link is used up, has expired or is for another account.")
        if await self.user_with(email) is not None:
            raise ops.rejected(409, "This address has an account.")
        account = await self.account_of(ops.entry(req, "user"))
        await self.emit_async("address_released", account["email"])
        await self.accounts.set(
            ops.entry(req, "user"),
            self.app.codecs.checked(
                std.with_(account, "email", std.lowercase(email)), "accounts", "Account"
            ),
        )
        await self.notify(account["email"], f"Your address has changed to {ops.text(email)}")
        await self.revoke_access(ops.entry(req, "user"), account["email"])
        return await self.start_session(req, ops.entry(req, "user"))

    @handler(
        "delete_account",
        "req: Request",
        "password: String [min_length(1), max_length(200)]",
        http_route="POST /api/me/deletion",
        status=204,
        rate_limits=(("Accounts.delete_account", 10, 3600000, "user", False, ()),),
        user=True,
    )
    async def delete_account(self, req: Value, password: str) -> Value:
        """on delete_account(req: Request, password: String [min_length(1), max_length(200)]) — accounts.cell"""
        read_ahead.expect(self.soma_keys_delete_account, req, password)
        _reauthenticate = await self.reauthenticate(ops.entry(req, "user"), password)
        email = _reauthenticate["email"]
        await self.emit_async("account_closing", ops.entry(req, "user"))
        await self.emit_async("address_released", email)
        await self.accounts.delete(ops.entry(req, "user"))
        return await self.revoke_access(ops.entry(req, "user"), email)

    @handler("start_session", "req: Request", "user: String", returns="Profile")
    async def start_session(self, req: Value, user: str) -> Profile:
        """on start_session(req: Request, user: String) — accounts.cell"""
        _account_of = await self.account_of(user)
        email = _account_of["email"]
        joined = _account_of["joined"]
        await std.reset_rate_limit("login", {"email": email, "ip": ops.entry(req, "ip")})
        std.sign_in(user)
        return ops.typed({"id": user, "email": email, "joined": joined})

    @handler("revoke_access", "user: String", "email: String")
    async def revoke_access(self, user: str, email: str) -> Value:
        """on revoke_access(user: String, email: String) — accounts.cell"""
        std.sign_out(user)
        await self.token_hashes.delete(email)
        return await self.email_changes.delete(user)

    @handler("roles_of", "caller: Caller", returns="List<String>")
    async def roles_of(self, caller: Caller) -> list[str]:
        """on roles_of(caller: Caller) — accounts.cell"""
        email: Value
        _account: Value = await self.accounts.get(caller["user"])
        if _account is None:
            email = None
        else:
            email = _account["email"]
        is_operator: bool = any(
            ops.eq(std.lowercase(address), email)
            for address in preempt.paced(self.app.settings.read("OPERATORS"))
        )
        if is_operator:
            return ops.typed(["soma:operator"])
        else:
            return ops.typed([])

    @handler("reauthenticate", "user: String", "password: String", returns="Account")
    async def reauthenticate(self, user: str, password: str) -> Account:
        """on reauthenticate(user: String, password: String) — accounts.cell"""
        account = await self.account_of(user)
        if not await std.check_password(password, account["password_hash"]):
            raise ops.rejected(403, "The password is wrong.", "password")
        return account

    @handler("checked_hash", "password: String", returns="String")
    async def checked_hash(self, password: str) -> str:
        """on checked_hash(password: String) — accounts.cell"""
        if await self.is_common(password):
            raise ops.rejected(422, "This password is too common. Try several words.", "password")
        return ops.typed(await std.hash_password(password))

    @handler("is_common", "password: String", returns="Bool", python="thread")
    async def is_common(self, password: str) -> bool:
        """on is_common(password: String) — accounts.cell"""
        return ops.typed(
            await call_python(self, "is_common", "passwords:is_common", password, pure=True)
        )

    @handler("notify", "email: String", "subject: String")
    async def notify(self, email: str, subject: str) -> Value:
        """on notify(email: String, subject: String) — accounts.cell"""
        text = "If you did not do this, contact us at once."
        self.soma_later(
            "Mail",
            "send",
            email,
            subject,
            text,
            tries=10,
            shortest=5_000,
            longest=600_000,
            timeout=660_000,
            to=AudienceSpec("caller"),
        )
        return None

    @handler("account_of", "user: String", returns="Account")
    async def account_of(self, user: str) -> Account:
        """on account_of(user: String) — accounts.cell"""
        _account: Value = await self.accounts.get(user)
        if _account is None:
            raise ops.rejected(401, "This account no longer exists.")
        return ops.typed(_account)

    @handler("email_of", "user: String", returns="String")
    async def email_of(self, user: str) -> str:
        """on email_of(user: String) — accounts.cell"""
        _email: Value
        _account: Value = await self.accounts.get(user)
        if _account is None:
            _email = None
        else:
            _email = _account["email"]
        return ops.typed(_email if _email is not None else "")

    @handler("user_with", "email: String", returns="String?")
    async def user_with(self, email: str) -> str | None:
        """on user_with(email: String) — accounts.cell"""
        address: str = std.lowercase(email)
        return ops.typed(await self.soma_query_user_with_accounts(address).run_async())

    accounts = SlotDecl(
        "accounts",
        "Map<String, Account>",
        (Prop("unique", "email"),),
        shared=True,
        **_PLANS.layout("Accounts.accounts"),
    )
    token_hashes = SlotDecl(
        "token_hashes", "Map<String, String>", (Prop("ttl", 1800000),), shared=True
    )
    email_changes = SlotDecl(
        "email_changes", "Map<String, EmailChange>", (Prop("ttl", 1800000),), shared=True
    )
