"""The specifications, queries and helper methods of `accounts.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import (
    Cell,
    Lambda,
    PolicySpec,
    ScaleSpec,
    Value,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import Account, EmailChange
lazy from .accounts import Accounts
lazy from .program import App

_PLANS = std.PlanFile(globals(), "_accounts_plans.json")


class _AccountsBase(Cell):
    """The specifications and helper methods of cell Accounts."""

    soma_name = "Accounts"
    soma_stores = True
    soma_loops = (
        "mail_link",
        "mail_link_failed",
        "set_password",
        "login",
        "mail_confirmation",
        "mail_confirmation_failed",
        "change_email",
        "delete_account",
        "roles_of",
        "user_with",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_migrations = ()
    soma_policies = (
        PolicySpec(
            "users see their own account",
            "accounts",
            ("read", "insert", "update", "delete"),
            method="_policy_1_accounts",
            keyed=True,
            events=True,
            condition="user == caller.user",
            fields=(),
            of_caller=("user",),
            clauses=(("user",), ("104e085952d6",)),
            fixed=True,
        ),
        PolicySpec(
            "users change their own address",
            "email_changes",
            ("read", "insert", "update", "delete"),
            method="_policy_2_email_changes",
            keyed=True,
            events=True,
            condition="user == caller.user",
            fields=(),
            of_caller=("user",),
            clauses=(("user",), ("104e085952d6",)),
            fixed=True,
        ),
        PolicySpec(
            "nobody sees a link",
            "token_hashes",
            ("read", "insert", "update", "delete"),
            method="_policy_3_token_hashes",
            uses=(),
            events=True,
            condition="false",
            fields=(),
            clauses=(("user",), ("6447cf0f1189",)),
            fixed=True,
        ),
    )
    soma_handler_facts = {
        "request_link": {"memory_only": True, "runs_as": "system"},
        "mail_link": {"responses": ("200 text/html", "500"), "inner": True},
        "mail_link_done": {
            "memory_only": True,
            "inner": True,
            "affinity": {"token_hashes": "email"},
            "runs_as": "caller",
        },
        "mail_link_failed": {"inner": True, "changes": False},
        "check_link": {
            "responses": ("400",),
            "memory_only": True,
            "affinity": {"token_hashes": "email"},
            "runs_as": "system",
            "read_plan": (_PLANS.read_plan("Accounts.check_link"), {}),
            "straight_line": True,
            "changes": False,
        },
        "set_password": {
            "responses": ("400", "401", "422"),
            "requests": ("req",),
            "rolls_back_on_error": True,
            "runs_as": "system",
        },
        "login": {
            "responses": ("401",),
            "requests": ("req",),
            "affinity": {"accounts": ""},
            "runs_as": "system",
        },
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
        "change_password": {
            "responses": ("401", "403", "422"),
            "requests": ("req",),
            "rolls_back_on_error": True,
            "runs_as": "caller",
        },
        "request_email_change": {
            "responses": ("401", "403"),
            "requests": ("req",),
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
        },
        "mail_confirmation": {"responses": ("200 text/html", "500"), "inner": True},
        "mail_confirmation_done": {
            "memory_only": True,
            "inner": True,
            "affinity": {"email_changes": "user"},
            "runs_as": "caller",
        },
        "mail_confirmation_failed": {"inner": True, "changes": False},
        "change_email": {
            "responses": ("400", "401", "409"),
            "requests": ("req",),
            "affinity": {
                "email_changes": "req.user",
                "accounts": "req.user",
                "invitations": "",
                "token_hashes": "",
            },
            "runs_as": "caller",
        },
        "delete_account": {
            "returns": "Bool",
            "inferred": True,
            "responses": ("401", "403", "409"),
            "requests": ("req",),
            "affinity": {
                "accounts": "req.user",
                "orgs": "req.user",
                "invitations": "",
                "token_hashes": "",
                "email_changes": "req.user",
            },
            "runs_as": "caller",
        },
        "start_session": {
            "responses": ("401",),
            "requests": ("req",),
            "inner": True,
            "affinity": {"accounts": "user"},
            "runs_as": "caller",
        },
        "revoke_access": {
            "returns": "Bool",
            "inferred": True,
            "memory_only": True,
            "inner": True,
            "affinity": {"token_hashes": "email", "email_changes": "user"},
            "runs_as": "system",
        },
        "roles_of": {
            "memory_only": True,
            "inner": True,
            "runs_as": "system",
            "read_plan": (_PLANS.read_plan("Accounts.roles_of"), {}),
            "straight_line": True,
            "changes": False,
        },
        "reauthenticate": {
            "responses": ("401", "403"),
            "inner": True,
            "affinity": {"accounts": "user"},
            "runs_as": "caller",
            "changes": False,
        },
        "checked_hash": {"responses": ("422",), "inner": True, "changes": False},
        "is_common": {"inner": True, "changes": False},
        "notify": {"memory_only": True, "inner": True, "runs_as": "caller"},
        "account_of": {
            "responses": ("401",),
            "memory_only": True,
            "inner": True,
            "affinity": {"accounts": "user"},
            "runs_as": "caller",
            "changes": False,
        },
        "email_of": {
            "memory_only": True,
            "inner": True,
            "affinity": {"accounts": "user"},
            "runs_as": "system",
            "changes": False,
        },
        "user_with": {
            "memory_only": True,
            "inner": True,
            "affinity": {"accounts": ""},
            "runs_as": "system",
            "changes": False,
        },
        "_policy_1_accounts": {"requests": ("caller",), "inner": True, "changes": False},
        "_policy_2_email_changes": {"requests": ("caller",), "inner": True, "changes": False},
        "_policy_3_token_hashes": {"requests": ("caller",), "inner": True, "changes": False},
    }
    app: App

    def soma_query_user_with_accounts(self: Accounts, address: Value) -> Value:
        """first(accounts.keys |> filter(user => accounts[user]?.email == address)) — accounts.cell"""
        _accounts_keys: Value = std.slot_query(self.accounts, "keys")

        async def _step(user: Value) -> Value:
            _email: Value
            _account: Value = await self.accounts.get(user)
            if _account is None:
                _email = None
            else:
                _email = _account["email"]
            return ops.eq(_email, address)

        return (
            _accounts_keys.filter(Lambda("user", _step, batched=True))
            .joining(
                std.Join(
                    "|key:String",
                    self.accounts,
                    position=None,
                    condition=std.Comparison(".email:String", "==", address),
                    is_exact=True,
                )
            )
            .first()
        )

    def soma_query_user_with_accounts_straight(
        self: Accounts, address: Value, soma_rows: Value
    ) -> Value:
        """first(accounts.keys |> filter(user => accounts[user]?.email == address)) — accounts.cell"""
        _accounts_keys: Value = std.slot_query(self.accounts, "keys")

        def _step(user: Value) -> Value:
            _email: Value
            _account: Value = soma_rows[self.accounts].get(user)
            if _account is None:
                _email = None
            else:
                _email = _account["email"]
            return ops.eq(_email, address)

        return (
            _accounts_keys.filter(Lambda("user", _step))
            .joining(
                std.Join(
                    "|key:String",
                    self.accounts,
                    position=None,
                    condition=std.Comparison(".email:String", "==", address),
                    is_exact=True,
                )
            )
            .first()
        )

    @handler("_policy_1_accounts", "caller: Request", "user: String", "_: Account", returns="Bool")
    def _policy_1_accounts(self: Accounts, caller: Value, user: str, _2: Account) -> bool:
        """on _policy_1_accounts(caller: Request, user: String, _: Account) — accounts.cell"""
        return ops.typed(ops.eq(user, ops.entry(caller, "user")))

    @handler(
        "_policy_2_email_changes",
        "caller: Request",
        "user: String",
        "_: EmailChange",
        returns="Bool",
    )
    def _policy_2_email_changes(self: Accounts, caller: Value, user: str, _2: EmailChange) -> bool:
        """on _policy_2_email_changes(caller: Request, user: String, _: EmailChange) — accounts.cell"""
        return ops.typed(ops.eq(user, ops.entry(caller, "user")))

    @handler(
        "_policy_3_token_hashes", "caller: Request", "_row_key: Any", "hash: String", returns="Bool"
    )
    def _policy_3_token_hashes(self: Accounts, caller: Value, _row_key: Value, hash_: str) -> bool:
        """on _policy_3_token_hashes(caller: Request, _row_key: Any, hash: String) — accounts.cell"""
        return False

    def soma_straight_check_link(
        self: Accounts, soma_rows: std.Snapshot, email: Value, token: Value
    ) -> Value:
        if ops.ne(soma_rows[self.token_hashes].get(email), std.sha256(token)):
            raise ops.rejected(400, "The link is used up or has expired.")
        return None

    def soma_straight_me(self: Accounts, soma_rows: std.Snapshot, req: Value) -> Value:
        return self.app.codecs.returned(
            std.merge(
                {"id": ops.entry(req, "user")},
                std.with_(self.soma_straight_account_of(soma_rows, ops.entry(req, "user"))),
            ),
            "Profile",
            "me",
        )

    def soma_straight_roles_of(self: Accounts, soma_rows: std.Snapshot, caller: Value) -> Value:
        email: Value
        _account: Value = soma_rows[self.accounts].get(caller["user"])
        if _account is None:
            email = None
        else:
            email = _account["email"]
        is_operator: bool = any(
            ops.eq(std.lowercase(address), email)
            for address in preempt.paced(self.app.settings.read("OPERATORS"))
        )
        if is_operator:
            return ["soma:operator"]
        else:
            return []

    def soma_straight_account_of(self: Accounts, soma_rows: std.Snapshot, user: Value) -> Value:
        _account: Value = soma_rows[self.accounts].get(user)
        if _account is None:
            raise ops.rejected(401, "This account no longer exists.")
        return _account

    def soma_straight_email_of(self: Accounts, soma_rows: std.Snapshot, user: Value) -> Value:
        _email: Value
        _account: Value = soma_rows[self.accounts].get(user)
        if _account is None:
            _email = None
        else:
            _email = _account["email"]
        return _email if _email is not None else ""

    def soma_straight_user_with(self: Accounts, soma_rows: std.Snapshot, email: Value) -> Value:
        address: str = std.lowercase(email)
        return self.soma_query_user_with_accounts_straight(address, soma_rows).run()

    def soma_keys_mail_link_done(
        self: Accounts, soma_keys: read_ahead.KeyCollector, email: Value = None, hash_: Value = None
    ) -> None:
        soma_keys.row(self.token_hashes, email)

    def soma_keys_check_link(
        self: Accounts, soma_keys: read_ahead.KeyCollector, email: Value = None, token: Value = None
    ) -> None:
        soma_keys.row(self.token_hashes, email)

    def soma_keys_me(self: Accounts, soma_keys: read_ahead.KeyCollector, req: Value = None) -> None:
        soma_keys.call(self.soma_keys_account_of, ops.entry(req, "user"))

    def soma_keys_request_email_change(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        email: Value = None,
        password: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_reauthenticate, ops.entry(req, "user"), None)

    def soma_keys_mail_confirmation_done(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        user: Value = None,
        email: Value = None,
        token_hash: Value = None,
    ) -> None:
        soma_keys.row(self.email_changes, user)

    def soma_keys_change_email(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        email: Value = None,
        token: Value = None,
    ) -> None:
        soma_keys.row(self.email_changes, ops.entry(req, "user"))
        soma_keys.call(self.soma_keys_account_of, ops.entry(req, "user"))
        soma_keys.row(self.accounts, ops.entry(req, "user"))
        soma_keys.call(self.soma_keys_revoke_access, ops.entry(req, "user"), None)
        soma_keys.call(self.soma_keys_start_session, None, ops.entry(req, "user"))

    def soma_keys_delete_account(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        password: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_reauthenticate, ops.entry(req, "user"), None)
        soma_keys.key(self.accounts, ops.entry(req, "user"), deletes=True)
        soma_keys.call(self.soma_keys_revoke_access, ops.entry(req, "user"), None)

    def soma_keys_start_session(
        self: Accounts, soma_keys: read_ahead.KeyCollector, req: Value = None, user: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_account_of, user)

    def soma_keys_revoke_access(
        self: Accounts, soma_keys: read_ahead.KeyCollector, user: Value = None, email: Value = None
    ) -> None:
        soma_keys.key(self.token_hashes, email, deletes=True)
        soma_keys.key(self.email_changes, user, deletes=True)

    def soma_keys_roles_of(
        self: Accounts, soma_keys: read_ahead.KeyCollector, caller: Value = None
    ) -> None:
        soma_keys.row(self.accounts, caller["user"])

    def soma_keys_reauthenticate(
        self: Accounts,
        soma_keys: read_ahead.KeyCollector,
        user: Value = None,
        password: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_account_of, user)

    def soma_keys_account_of(
        self: Accounts, soma_keys: read_ahead.KeyCollector, user: Value = None
    ) -> None:
        soma_keys.row(self.accounts, user)

    def soma_keys_email_of(
        self: Accounts, soma_keys: read_ahead.KeyCollector, user: Value = None
    ) -> None:
        soma_keys.row(self.accounts, user)
