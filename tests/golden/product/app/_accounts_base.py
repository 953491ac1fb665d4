"""The specifications, queries and helper methods of `accounts.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import (
    Cell,
    Lambda,
    PolicySpec,
    RulePart,
    RuleRead,
    RuleSpec,
    ScaleSpec,
    Value,
    handler,
    ops,
    read_ahead,
    std,
)
from .types import Account

if TYPE_CHECKING:
    from .accounts import Accounts
    from .program import App

_PLANS = std.PlanFile(globals(), "_accounts_plans.json")


class _AccountsBase(Cell):
    """The specifications and helper methods of cell Accounts."""

    soma_name = "Accounts"
    soma_stores = True
    soma_loops = ("set_password", "login", "roles_of")
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_migrations = ()
    soma_policies = (
        PolicySpec(
            "users see their own account",
            "accounts",
            ("read", "insert", "update", "delete"),
            method="_policy_1_accounts",
            keyed=True,
            condition="email == caller.user",
            fields=(),
            of_caller=("user",),
            clauses=(("user",), ("104e085952d6",)),
        ),
        PolicySpec(
            "nobody sees a link",
            "token_hashes",
            ("read", "insert", "update", "delete"),
            method="_policy_2_token_hashes",
            uses=(),
            condition="false",
            fields=(),
            clauses=(("user",), ("6447cf0f1189",)),
        ),
    )
    soma_rules = (
        RuleSpec(
            "rule",
            "an account is stored under its address",
            "e274b217d48e",
            (
                RulePart(
                    "_rule_1",
                    reads=(
                        RuleRead("Accounts.accounts", uses=()),
                        RuleRead("Accounts.accounts", uses=("", "email")),
                    ),
                    over="keys",
                ),
            ),
            enforced=False,
        ),
    )
    soma_handler_facts = {
        "request_link": {"memory_only": True, "runs_as": "system"},
        "mail_link": {"responses": ("500", "502"), "inner": True},
        "mail_link_done": {
            "memory_only": True,
            "inner": True,
            "affinity": {"token_hashes": "email"},
            "runs_as": "caller",
        },
        "mail_link_failed": {"inner": True, "changes": False},
        "set_password": {"responses": ("400",), "requests": ("req",), "runs_as": "system"},
        "login": {"responses": ("401",), "runs_as": "system"},
        "roles_of": {"inner": True, "changes": False},
        "end_sessions": {"inner": True},
        "logout": {},
        "me": {
            "responses": ("401",),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("Accounts.me"), {}),
            "straight_line": True,
            "changes": False,
        },
        "_policy_1_accounts": {"requests": ("caller",), "inner": True, "changes": False},
        "_policy_2_token_hashes": {"requests": ("caller",), "inner": True, "changes": False},
    }
    if TYPE_CHECKING:
        app: App

    async def _rule_1(self: Accounts, _soma_rows: list[Value]) -> Value:
        _value: Value = _soma_rows

        async def _step(email: Value) -> Value:
            account = await self.accounts.get(email)
            return account is None or account["email"] == email

        return await std.all_async(_value, Lambda("email", _step, batched=True))

    @handler(
        "_policy_1_accounts", "caller: Request", "email: String", "account: Account", returns="Bool"
    )
    def _policy_1_accounts(self: Accounts, caller: Value, email: str, account: Account) -> bool:
        """on _policy_1_accounts(caller: Request, email: String, account: Account) — accounts.cell:20"""
        return ops.typed(email == ops.entry(caller, "user"))

    @handler(
        "_policy_2_token_hashes", "caller: Request", "_row_key: Any", "hash: String", returns="Bool"
    )
    def _policy_2_token_hashes(self: Accounts, caller: Value, _row_key: Value, hash_: str) -> bool:
        """on _policy_2_token_hashes(caller: Request, _row_key: Any, hash: String) — accounts.cell:21"""
        return False

    def soma_straight_me(self: Accounts, soma_rows: std.Snapshot, req: Value) -> Value:
        _subject: Value = soma_rows[self.accounts].get(ops.entry(req, "user"))
        the_value = _subject
        if the_value is None:
            raise ops.rejected(401, "This account no longer exists.")
        return self.app.codecs.returned(the_value, "Profile", "me")

    def soma_keys_mail_link_done(
        self: Accounts, soma_keys: read_ahead.KeyCollector, email: Value = None, hash_: Value = None
    ) -> None:
        soma_keys.row(self.token_hashes, email)

    def soma_keys_set_password(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        email: Value = None,
        token: Value = None,
        password: Value = None,
    ) -> None:
        soma_keys.row(self.token_hashes, email)
        soma_keys.key(self.token_hashes, email, deletes=True)
        soma_keys.row(self.accounts, email)

    def soma_keys_login(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        email: Value = None,
        password: Value = None,
    ) -> None:
        soma_keys.row(self.accounts, std.lowercase(email))

    def soma_keys_me(self: Accounts, soma_keys: read_ahead.KeyCollector, req: Value = None) -> None:
        soma_keys.row(self.accounts, ops.entry(req, "user"))
