"""The specifications, queries and helper methods of `orgs.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import (
    Cell,
    Lambda,
    PolicySpec,
    RulePart,
    RuleRead,
    RuleSpec,
    ScaleSpec,
    Value,
    Variant,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import Invitation, Membership, Org
lazy from .orgs import Orgs
lazy from .program import App

_PLANS = std.PlanFile(globals(), "_orgs_plans.json")


class _OrgsBase(Cell):
    """The specifications and helper methods of cell Orgs."""

    soma_name = "Orgs"
    soma_stores = True
    soma_loops = (
        "my_orgs",
        "team",
        "set_owner",
        "set_role",
        "remove_member",
        "invite",
        "my_invitations",
        "withdraw_invitations",
        "address_released",
        "account_closing",
        "close_org",
        "member_with",
        "_remove_member_opening",
        "_set_role_opening",
        "_remove_member_opening2",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_migrations = ()
    soma_policies = (
        PolicySpec(
            "only members use orgs",
            "orgs",
            ("read", "insert", "update", "delete"),
            method="_policy_0_orgs",
            keyed=True,
            events=True,
            condition="members[(org, caller.user)]?.role",
            fields=(),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("3cbeaf0cadd7",)),
            tenant=("_key",),
        ),
        PolicySpec(
            "admins change an organisation",
            "orgs",
            ("insert", "update", "delete"),
            method="_policy_1_orgs",
            uses=("id",),
            events=True,
            condition="is_admin(o.id, caller.user)",
            fields=("id",),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("603d60193035",)),
            tenant=("_key",),
        ),
        PolicySpec(
            "members see each other",
            "members",
            ("read",),
            method="_policy_2_members",
            keyed=True,
            uses=(),
            events=True,
            key_parts=1,
            condition="is_member(key[0], caller.user)",
            fields=(),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("d9315f26e5e2",)),
            tenant=("_key[0]",),
        ),
        PolicySpec(
            "joining takes an invitation",
            "members",
            ("insert",),
            method="_policy_3_members",
            uses=("org", "role", "user"),
            events=True,
            condition='m.user == caller.user && invitations[(m.org, accounts[m.user]?.email ?? "")]?.role == m.role',
            fields=("org", "role", "user"),
            of_caller=("user",),
            tables=("Accounts.accounts", "Orgs.invitations"),
            clauses=(("user",), ("25881aef3334",), ("70ce13a58d71",)),
            tenant=("_key[0]",),
        ),
        PolicySpec(
            "admins assign roles",
            "members",
            ("update",),
            method="_policy_4_members",
            uses=("org",),
            events=True,
            condition="is_admin(m.org, caller.user)",
            fields=("org",),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("80b628024a7a",)),
            tenant=("_key[0]",),
        ),
        PolicySpec(
            "members leave or are removed",
            "members",
            ("delete",),
            method="_policy_5_members",
            uses=("org", "user"),
            events=True,
            condition="m.user == caller.user || is_admin(m.org, caller.user)",
            fields=("org", "user"),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("25881aef3334", "80b628024a7a")),
            tenant=("_key[0]",),
        ),
        PolicySpec(
            "admins invite",
            "invitations",
            ("insert", "update"),
            method="_policy_6_invitations",
            uses=("org",),
            events=True,
            condition="is_admin(i.org, caller.user)",
            fields=("org",),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("80b628024a7a",)),
            tenant=("org",),
        ),
        PolicySpec(
            "either side ends an invitation",
            "invitations",
            ("read", "delete"),
            method="_policy_7_invitations",
            uses=("email", "org"),
            events=True,
            condition="i.email == accounts[caller.user]?.email || is_admin(i.org, caller.user)",
            fields=("email", "org"),
            of_caller=("user",),
            tables=("Accounts.accounts", "Orgs.members"),
            clauses=(("user",), ("75dc8c2a9a64", "80b628024a7a")),
            tenant=("org",),
        ),
        PolicySpec(
            "an invitation lapses when its sender is no admin",
            "invitations",
            ("read",),
            method="_policy_8_invitations",
            uses=("org", "sender"),
            events=True,
            condition="is_admin(i.org, i.sender) || is_admin(i.org, caller.user)",
            fields=("org", "sender"),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("ab29602b24c7", "80b628024a7a")),
            tenant=("org",),
        ),
    )
    soma_rules = (
        RuleSpec(
            "rule",
            "an organisation is stored under its id",
            "99f45919541a",
            (
                RulePart(
                    "_rule_1",
                    reads=(RuleRead("Orgs.orgs", uses=()), RuleRead("Orgs.orgs", uses=("", "id"))),
                    over="keys",
                    measure="_rule_2",
                ),
            ),
            enforced=False,
        ),
        RuleSpec(
            "rule",
            "a member is stored under their key",
            "e900a5038087",
            (
                RulePart(
                    "_rule_3",
                    reads=(
                        RuleRead("Orgs.members", uses=()),
                        RuleRead("Orgs.members", uses=("", "org", "user")),
                    ),
                    over="keys",
                    measure="_rule_4",
                ),
            ),
            enforced=False,
        ),
        RuleSpec(
            "rule",
            "the owner is an admin",
            "d368cb56d5aa",
            (
                RulePart(
                    "_rule_5",
                    reads=(
                        RuleRead("Orgs.orgs", uses=()),
                        RuleRead("Orgs.orgs", uses=("", "owner")),
                        RuleRead(
                            "Orgs.members",
                            parent=0,
                            via="|key|int:Int",
                            components=(0,),
                            uses=("role",),
                        ),
                    ),
                    over="keys",
                    measure="_rule_7",
                ),
            ),
            enforced=False,
        ),
        RuleSpec(
            "foreign key",
            "orgs.owner -> accounts",
            "f3268e3b8c3e",
            (
                RulePart(
                    "_rule_8",
                    reads=(
                        RuleRead("Orgs.orgs", uses=("owner",)),
                        RuleRead(
                            "Accounts.accounts",
                            parent=0,
                            via=".owner:String",
                            uses=(),
                            needs_row=True,
                        ),
                    ),
                    over="values",
                    measure="_rule_9",
                ),
            ),
        ),
        RuleSpec(
            "foreign key",
            "members.org -> orgs",
            "a71081fb65a8",
            (
                RulePart(
                    "_rule_10",
                    reads=(
                        RuleRead("Orgs.members", uses=("org",)),
                        RuleRead("Orgs.orgs", parent=0, via=".org:Int", uses=(), needs_row=True),
                    ),
                    over="values",
                ),
            ),
        ),
        RuleSpec(
            "foreign key",
            "members.user -> accounts",
            "5666e088f6ee",
            (
                RulePart(
                    "_rule_11",
                    reads=(
                        RuleRead("Orgs.members", uses=("user",)),
                        RuleRead(
                            "Accounts.accounts",
                            parent=0,
                            via=".user:String",
                            uses=(),
                            needs_row=True,
                        ),
                    ),
                    over="values",
                ),
            ),
            cascades=True,
        ),
        RuleSpec(
            "fixed tenant",
            "invitations.org",
            "7d911d9ad7e4",
            (
                RulePart(
                    "_rule_12",
                    reads=(
                        RuleRead("Orgs.invitations", uses=()),
                        RuleRead("Orgs.invitations", uses=("", "org")),
                        RuleRead("Orgs.invitations", uses=("", "org")),
                    ),
                    over="changes",
                ),
            ),
        ),
        RuleSpec(
            "reference",
            "members.org -> orgs within one tenant",
            "d923357160e1",
            (
                RulePart(
                    "_rule_13",
                    reads=(
                        RuleRead("Orgs.members", uses=()),
                        RuleRead("Orgs.members", uses=("", "org")),
                    ),
                    over="keys",
                    measure="_rule_14",
                ),
            ),
        ),
    )
    soma_handler_facts = {
        "is_member": {
            "memory_only": True,
            "inner": True,
            "affinity": {"members": "org"},
            "runs_as": "caller",
            "changes": False,
        },
        "is_admin": {
            "memory_only": True,
            "inner": True,
            "affinity": {"members": "org"},
            "runs_as": "caller",
            "changes": False,
        },
        "create_org": {
            "responses": ("401", "422"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user", "orgs": "", "members": ""},
            "runs_as": "system",
        },
        "my_orgs": {
            "responses": ("404",),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"members": "req.user", "orgs": ""},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("Orgs.my_orgs"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "team": {
            "responses": ("404",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("Orgs.team"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "set_owner": {
            "responses": ("403", "404"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "accounts": "", "members": "org"},
            "runs_as": "system",
        },
        "set_role": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"accounts": "", "members": "org", "orgs": "org", "invitations": "org"},
            "runs_as": "caller",
        },
        "remove_member": {
            "returns": "Bool",
            "inferred": True,
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"accounts": "", "members": "org", "orgs": "org", "invitations": "org"},
            "runs_as": "caller",
        },
        "invite": {
            "responses": ("404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "orgs": "org",
                "members": "org",
                "accounts": "req.user",
                "invitations": "org",
            },
            "runs_as": "caller",
        },
        "my_invitations": {
            "responses": ("401",),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user", "invitations": ""},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("Orgs.my_invitations"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "accept": {
            "returns": "Bool",
            "inferred": True,
            "responses": ("401", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user", "invitations": "org", "members": "org"},
            "runs_as": "caller",
        },
        "end_invitation": {
            "responses": ("404",),
            "memory_only": True,
            "affinity": {"invitations": "org"},
            "runs_as": "caller",
        },
        "withdraw_invitations": {
            "memory_only": True,
            "inner": True,
            "affinity": {"invitations": "org"},
            "runs_as": "caller",
        },
        "address_released": {
            "memory_only": True,
            "inner": True,
            "affinity": {"invitations": "email"},
            "runs_as": "caller",
        },
        "account_closing": {
            "responses": ("409",),
            "memory_only": True,
            "inner": True,
            "affinity": {"orgs": "user"},
            "runs_as": "system",
            "changes": False,
        },
        "close_org": {
            "responses": ("403", "404"),
            "memory_only": True,
            "inner": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "caller",
        },
        "member_name": {
            "memory_only": True,
            "inner": True,
            "affinity": {"members": "org", "accounts": "user"},
            "runs_as": "caller",
            "changes": False,
        },
        "visible_org": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "affinity": {"orgs": "id"},
            "runs_as": "caller",
            "changes": False,
        },
        "owned_org": {
            "responses": ("403", "404"),
            "memory_only": True,
            "inner": True,
            "affinity": {"orgs": "org"},
            "runs_as": "caller",
            "changes": False,
        },
        "member_with": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "affinity": {"accounts": "", "members": "org"},
            "runs_as": "caller",
            "changes": False,
        },
        "_tenant_role": {
            "returns": "Role?",
            "inferred": True,
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_1_orgs": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_2_members": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_3_members": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_4_members": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_5_members": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_6_invitations": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_7_invitations": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_8_invitations": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_accept_opening": {
            "responses": ("401", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_remove_member_opening": {
            "responses": ("404", "409"),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_set_role_opening": {
            "responses": ("404", "409"),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_remove_member_opening2": {
            "responses": ("404", "409"),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_tenant_has_member": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_policy_0_orgs": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
    }
    app: App

    def soma_query_policies_of_members(self: Orgs) -> Value:
        """The read policies of members, as filters — orgs.cell"""
        if (soma_rows := std.current_snapshot()) is not None:
            return self.soma_query_policies_of_members_straight(soma_rows)

        def _condition(caller: Value, key: Value, m: Value) -> Value:
            async def _operand() -> Value:
                return await self.is_member(ops.index(key, 0), ops.entry(caller, "user"))

            return std.Exact(std.Split(_operand, True, False))

        return (std.PolicyFilter(lambda caller: None, [std.Reading(("|key(0):Int",), _condition)]),)

    def soma_query_my_orgs_members(self: Orgs, req: Value) -> Value:
        """members.values |> filter(m => m.user == req.user) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(
                self.members, "values", self.soma_query_policies_of_members()
            ).filter(
                Lambda("m", lambda m: ops.eq(m["user"], ops.entry(req, "user"))),
                condition=std.Comparison(".user:String", "==", lambda: ops.entry(req, "user")),
            )

        return std.DirectQuery(
            self.members.local,
            "values",
            _PLANS.shape("filter by user"),
            lambda: (ops.entry(req, "user"),),
            _soma_query,
        )

    def soma_query_team_members(self: Orgs, org: Value) -> Value:
        """members.values
        |> filter(m => m.org == org) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(
                self.members, "values", self.soma_query_policies_of_members()
            ).filter(
                Lambda("m", lambda m: m["org"] == org),
                condition=std.Comparison(".org:Int", "==", org),
            )

        return std.DirectQuery(
            self.members.local, "values", _PLANS.shape("filter by org"), lambda: (org,), _soma_query
        )

    def soma_query_policies_of_invitations(self: Orgs) -> Value:
        """The read policies of invitations, as filters — orgs.cell"""
        if (soma_rows := std.current_snapshot()) is not None:
            return self.soma_query_policies_of_invitations_straight(soma_rows)

        def _condition(caller: Value) -> Value:
            async def _operand() -> Value:
                _email: Value
                _account: Value = await self.app.Accounts.accounts.get(ops.entry(caller, "user"))
                if _account is None:
                    _email = None
                else:
                    _email = _account["email"]
                return _email

            return std.Junction("||", (std.Comparison(".email:String", "==", _operand), None))

        def _condition_2(caller: Value, _row_key: Value, i: Value) -> Value:
            async def _operand_2() -> Value:
                _email_2: Value
                _account_2: Value = await self.app.Accounts.accounts.get(ops.entry(caller, "user"))
                if _account_2 is None:
                    _email_2 = None
                else:
                    _email_2 = _account_2["email"]
                return _email_2

            async def _operand_3() -> Value:
                return await self.is_admin(i["org"], ops.entry(caller, "user"))

            return std.Exact(
                std.Junction(
                    "||",
                    (
                        std.Comparison(".email:String", "==", _operand_2),
                        std.Split(_operand_3, True, False),
                    ),
                )
            )

        def _condition_3(caller: Value, _row_key: Value, i: Value) -> Value:
            async def _operand_4() -> Value:
                return await self.is_admin(i["org"], i["sender"]) or await self.is_admin(
                    i["org"], ops.entry(caller, "user")
                )

            return std.Exact(std.Split(_operand_4, True, False))

        def _condition_4(caller: Value, _row_key: Value, i: Value) -> Value:
            async def _operand_5() -> Value:
                return await self.is_admin(i["org"], ops.entry(caller, "user"))

            return std.Junction("||", (None, std.Split(_operand_5, True, False)))

        return (
            std.PolicyFilter(_condition, [std.Reading((".org:Int",), _condition_2)]),
            std.PolicyFilter(
                lambda caller: None,
                [
                    std.Reading((".org:Int", ".sender:String"), _condition_3),
                    std.Reading((".org:Int",), _condition_4),
                ],
            ),
        )

    def soma_query_team_invitations(self: Orgs, org: Value) -> Value:
        """invitations.values
        |> filter(i => i.org == org && is_admin(org, i.sender)) — orgs.cell"""
        _invitations: Value = std.slot_query(
            self.invitations, "values", self.soma_query_policies_of_invitations()
        )

        async def _step_2(i: Value) -> Value:
            return i["org"] == org and await self.is_admin(org, ops.typed(i["sender"]))

        return _invitations.filter(
            Lambda("i", _step_2, batched=True),
            condition=std.Junction("&&", (std.Comparison(".org:Int", "==", org), None)),
        ).joining(
            std.Join(
                ".sender:String",
                self.members,
                position=1,
                condition=std.Junction(
                    "&&",
                    (
                        std.Comparison("|key(0):Int", "==", org),
                        None,
                        std.Comparison(".role:Variant", "==", Variant("Role", "Admin")),
                    ),
                ),
            )
        )

    def soma_query_my_invitations(self: Orgs, email: Value) -> Value:
        """invitations.values |> filter(i => i.email == email) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(
                self.invitations, "values", self.soma_query_policies_of_invitations()
            ).filter(
                Lambda("i", lambda i: ops.eq(i["email"], email)),
                condition=std.Comparison(".email:String", "==", email),
            )

        return std.DirectQuery(
            self.invitations.local,
            "values",
            _PLANS.shape("filter by email"),
            lambda: (email,),
            _soma_query,
        )

    def soma_query_withdraw_invitations(self: Orgs, org: Value, sender: Value) -> Value:
        """invitations.values |> filter(i => i.org == org && i.sender == sender) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(
                self.invitations, "values", self.soma_query_policies_of_invitations()
            ).filter(
                Lambda("i", lambda i: i["org"] == org and ops.eq(i["sender"], sender)),
                condition=std.Junction(
                    "&&",
                    (
                        std.Comparison(".org:Int", "==", org),
                        std.Comparison(".sender:String", "==", sender),
                    ),
                ),
            )

        return std.DirectQuery(
            self.invitations.local,
            "values",
            _PLANS.shape("filter by org, sender"),
            lambda: (org, sender),
            _soma_query,
        )

    def soma_query_address_released_invitations(self: Orgs, email: Value) -> Value:
        """invitations.values |> filter(i => i.email == email) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(
                self.invitations, "values", self.soma_query_policies_of_invitations()
            ).filter(
                Lambda("i", lambda i: ops.eq(i["email"], email)),
                condition=std.Comparison(".email:String", "==", email),
            )

        return std.DirectQuery(
            self.invitations.local,
            "values",
            _PLANS.shape("filter by email"),
            lambda: (email,),
            _soma_query,
        )

    def soma_query_account_closing_orgs(self: Orgs, user: Value) -> Value:
        """any(orgs.values, o => o.owner == user) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(self.orgs, "values").any(
                Lambda("o", lambda o: ops.eq(ops.entry(o, "owner"), user)),
                condition=std.Comparison(".owner:String", "==", user),
            )

        return std.DirectQuery(
            self.orgs.local, "values", _PLANS.shape("exists by owner"), lambda: (user,), _soma_query
        )

    def soma_query_close_org_members(self: Orgs, org: Value) -> Value:
        """members.values |> filter(m => m.org == org) — orgs.cell"""

        def _soma_query() -> Value:
            return std.slot_query(self.members, "values").filter(
                Lambda("m", lambda m: m["org"] == org),
                condition=std.Comparison(".org:Int", "==", org),
            )

        return std.DirectQuery(
            self.members.local, "values", _PLANS.shape("filter by org"), lambda: (org,), _soma_query
        )

    def soma_query_my_invitations_2(self: Orgs, email: Value) -> Value:
        """invitations.values |> filter(i => i.email == email) — orgs.cell"""
        return std.slot_query(
            self.invitations, "values", self.soma_query_policies_of_invitations()
        ).filter(
            Lambda("i", lambda i: ops.eq(i["email"], email)),
            condition=std.Comparison(".email:String", "==", email),
        )

    def soma_query_my_orgs_members_2(self: Orgs, req: Value) -> Value:
        """members.values |> filter(m => m.user == req.user) |> map(m => visible_org(m.org)) — orgs.cell"""
        _members: Value = std.slot_query(
            self.members, "values", self.soma_query_policies_of_members()
        ).filter(
            Lambda("m", lambda m: ops.eq(m["user"], ops.entry(req, "user"))),
            condition=std.Comparison(".user:String", "==", lambda: ops.entry(req, "user")),
        )

        async def _step(m: Value) -> Value:
            return await self.visible_org(m["org"])

        return _members.map(Lambda("m", _step, batched=True))

    def soma_query_policies_of_members_straight(self: Orgs, soma_rows: std.Snapshot) -> Value:
        """The read policies of members, as filters — orgs.cell"""
        return (
            std.PolicyFilter(
                lambda caller: None,
                [
                    std.Reading(
                        ("|key(0):Int",),
                        lambda caller, key, m: std.Exact(
                            std.Split(
                                lambda: self.soma_straight_is_member(
                                    soma_rows, ops.index(key, 0), ops.entry(caller, "user")
                                ),
                                True,
                                False,
                            )
                        ),
                    )
                ],
            ),
        )

    def soma_query_my_orgs_members_straight(self: Orgs, req: Value, soma_rows: Value) -> Value:
        """members.values |> filter(m => m.user == req.user) |> map(m => visible_org(m.org)) — orgs.cell"""
        return (
            std.slot_query(self.members, "values", self.soma_query_policies_of_members())
            .filter(
                Lambda("m", lambda m: ops.eq(m["user"], ops.entry(req, "user"))),
                condition=std.Comparison(".user:String", "==", lambda: ops.entry(req, "user")),
            )
            .map(Lambda("m", lambda m: self.soma_straight_visible_org(soma_rows, m["org"])))
        )

    def soma_query_policies_of_invitations_straight(self: Orgs, soma_rows: std.Snapshot) -> Value:
        """The read policies of invitations, as filters — orgs.cell"""

        def _condition(caller: Value) -> Value:
            def _operand() -> Value:
                _email: Value
                _account: Value = soma_rows[self.app.Accounts.accounts].get(
                    ops.entry(caller, "user")
                )
                if _account is None:
                    _email = None
                else:
                    _email = _account["email"]
                return _email

            return std.Junction("||", (std.Comparison(".email:String", "==", _operand), None))

        def _condition_2(caller: Value, _row_key: Value, i: Value) -> Value:
            def _operand_2() -> Value:
                _email_2: Value
                _account_2: Value = soma_rows[self.app.Accounts.accounts].get(
                    ops.entry(caller, "user")
                )
                if _account_2 is None:
                    _email_2 = None
                else:
                    _email_2 = _account_2["email"]
                return _email_2

            return std.Exact(
                std.Junction(
                    "||",
                    (
                        std.Comparison(".email:String", "==", _operand_2),
                        std.Split(
                            lambda: self.soma_straight_is_admin(
                                soma_rows, i["org"], ops.entry(caller, "user")
                            ),
                            True,
                            False,
                        ),
                    ),
                )
            )

        return (
            std.PolicyFilter(_condition, [std.Reading((".org:Int",), _condition_2)]),
            std.PolicyFilter(
                lambda caller: None,
                [
                    std.Reading(
                        (".org:Int", ".sender:String"),
                        lambda caller, _row_key, i: std.Exact(
                            std.Split(
                                lambda: self.soma_straight_is_admin(
                                    soma_rows, i["org"], i["sender"]
                                )
                                or self.soma_straight_is_admin(
                                    soma_rows, i["org"], ops.entry(caller, "user")
                                ),
                                True,
                                False,
                            )
                        ),
                    ),
                    std.Reading(
                        (".org:Int",),
                        lambda caller, _row_key, i: std.Junction(
                            "||",
                            (
                                None,
                                std.Split(
                                    lambda: self.soma_straight_is_admin(
                                        soma_rows, i["org"], ops.entry(caller, "user")
                                    ),
                                    True,
                                    False,
                                ),
                            ),
                        ),
                    ),
                ],
            ),
        )

    def soma_query_team_invitations_straight(self: Orgs, org: Value, soma_rows: Value) -> Value:
        """invitations.values
        |> filter(i => i.org == org && is_admin(org, i.sender)) — orgs.cell"""
        return (
            std.slot_query(self.invitations, "values", self.soma_query_policies_of_invitations())
            .filter(
                Lambda(
                    "i",
                    lambda i: i["org"] == org
                    and self.soma_straight_is_admin(soma_rows, org, i["sender"]),
                ),
                condition=std.Junction("&&", (std.Comparison(".org:Int", "==", org), None)),
            )
            .joining(
                std.Join(
                    ".sender:String",
                    self.members,
                    position=1,
                    condition=std.Junction(
                        "&&",
                        (
                            std.Comparison("|key(0):Int", "==", org),
                            None,
                            std.Comparison(".role:Variant", "==", Variant("Role", "Admin")),
                        ),
                    ),
                )
            )
        )

    async def _rule_1(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(id_: Value) -> Value:
            o = await self.orgs.get(id_)
            return o is None or o["id"] == id_

        return await std.all_async(_soma_rows, Lambda("id", _step, batched=True))

    async def _rule_2(self: Orgs, _soma_rows: list[Value], _soma_probe: Value) -> Value:
        async def _step_2(id_: Value) -> Value:
            o = await self.orgs.get(id_)
            _holds = bool(_soma_probe.may_fail(0, o, "==", None, o is None))
            if not _holds:
                _id_2 = o["id"]
                _holds = bool(_soma_probe.requires(1, _id_2, "==", id_, _id_2 == id_))
            return _holds

        return await std.all_async(_soma_rows, Lambda("id", _step_2, batched=True))

    async def _rule_3(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(key: Value) -> Value:
            m = await self.members.get(key)
            return m is None or ops.eq(key, [m["org"], m["user"]])

        return await std.all_async(_soma_rows, Lambda("key", _step, batched=True))

    async def _rule_4(self: Orgs, _soma_rows: list[Value], _soma_probe: Value) -> Value:
        async def _step_2(key: Value) -> Value:
            m = await self.members.get(key)
            _holds = bool(_soma_probe.may_fail(0, m, "==", None, m is None))
            if not _holds:
                _items: Value = [m["org"], m["user"]]
                _holds = bool(_soma_probe.requires(1, key, "==", _items, ops.eq(key, _items)))
            return _holds

        return await std.all_async(_soma_rows, Lambda("key", _step_2, batched=True))

    async def _rule_5(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(id_: Value) -> Value:
            o = await self.orgs.get(id_)
            return o is None or (
                ops.entry(o, "owner") is None or await self.is_admin(id_, ops.entry(o, "owner"))
            )

        return await std.all_async(
            _soma_rows, Lambda("id", _step, batched=True, keys=[self.soma_keys_1_2])
        )

    async def _rule_6(self: Orgs, _soma_probe: Value, org: int, user: str) -> Value:
        _role: Value
        _member: Value = await self.members.get([org, user])
        if _member is None:
            _role = None
        else:
            _role = _member["role"]
        return bool(
            _soma_probe.requires_instead(
                2, _role, "==", Variant("Role", "Admin"), ops.eq(_role, Variant("Role", "Admin"))
            )
        )

    async def _rule_7(self: Orgs, _soma_rows: list[Value], _soma_probe: Value) -> Value:
        async def _step_2(id_: Value) -> Value:
            o = await self.orgs.get(id_)
            _holds = bool(_soma_probe.may_fail(0, o, "==", None, o is None))
            if not _holds:
                _owner: Value = ops.entry(o, "owner")
                _holds = bool(
                    _soma_probe.may_fail(1, _owner, "==", None, _owner is None)
                ) or await self._rule_6(_soma_probe, id_, ops.entry(o, "owner"))
            return _holds

        return await std.all_async(
            _soma_rows, Lambda("id", _step_2, batched=True, keys=[self.soma_keys_1_2])
        )

    async def _rule_8(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(accounts_referrer: Value) -> Value:
            return ops.entry(
                accounts_referrer, "owner"
            ) is None or await self.app.Accounts.accounts.has(ops.entry(accounts_referrer, "owner"))

        return await std.all_async(_soma_rows, Lambda("accounts_referrer", _step, batched=True))

    async def _rule_9(self: Orgs, _soma_rows: list[Value], _soma_probe: Value) -> Value:
        async def _step_2(accounts_referrer: Value) -> Value:
            _owner: Value = ops.entry(accounts_referrer, "owner")
            _holds = bool(_soma_probe.may_fail(0, _owner, "==", None, _owner is None))
            if not _holds:
                _accounts_has = await self.app.Accounts.accounts.has(
                    ops.entry(accounts_referrer, "owner")
                )
                _holds = bool(
                    _soma_probe.requires_instead(
                        1, NotImplemented, "==", True, _accounts_has is True
                    )
                )
            return _holds

        return await std.all_async(_soma_rows, Lambda("accounts_referrer", _step_2, batched=True))

    async def _rule_10(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(orgs_referrer: Value) -> Value:
            return await self.orgs.has(orgs_referrer["org"])

        return await std.all_async(_soma_rows, Lambda("orgs_referrer", _step, batched=True))

    async def _rule_11(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(accounts_referrer: Value) -> Value:
            return await self.app.Accounts.accounts.has(accounts_referrer["user"])

        return await std.all_async(_soma_rows, Lambda("accounts_referrer", _step, batched=True))

    async def _rule_12(self: Orgs, _soma_rows: list[Value], _soma_old: Value) -> Value:
        async def _step(_row_key: Value) -> Value:
            _old_row: Value = _soma_old
            _own_row = await self.invitations.get(_row_key)
            return _old_row is None or (_own_row is None or _own_row["org"] == _old_row["org"])

        return await std.all_async(
            _soma_rows, Lambda("_row_key", _step, batched=True, keys=[self.soma_keys_1_6])
        )

    async def _rule_13(self: Orgs, _soma_rows: list[Value]) -> Value:
        async def _step(_own_key: Value) -> Value:
            _own_row = await self.members.get(_own_key)
            return _own_row is None or _own_row["org"] == ops.index(_own_key, 0)

        return await std.all_async(_soma_rows, Lambda("_own_key", _step, batched=True))

    async def _rule_14(self: Orgs, _soma_rows: list[Value], _soma_probe: Value) -> Value:
        async def _step_2(_own_key: Value) -> Value:
            _own_row = await self.members.get(_own_key)
            _holds = bool(_soma_probe.may_fail(0, _own_row, "==", None, _own_row is None))
            if not _holds:
                _org = _own_row["org"]
                _own_key_2 = ops.index(_own_key, 0)
                _holds = bool(_soma_probe.requires(1, _org, "==", _own_key_2, _org == _own_key_2))
            return _holds

        return await std.all_async(_soma_rows, Lambda("_own_key", _step_2, batched=True))

    @handler("_tenant_role", "caller: Request", "org: Int")
    async def _tenant_role(self: Orgs, caller: Value, org: int) -> Value:
        """on _tenant_role(caller: Request, org: Int) — orgs.cell"""
        _member: Value = await self.members.get([org, ops.entry(caller, "user")])
        if _member is None:
            return None
        else:
            return _member["role"]

    @handler("_policy_1_orgs", "caller: Request", "_row_key: Any", "o: Org", returns="Bool")
    async def _policy_1_orgs(self: Orgs, caller: Value, _row_key: Value, o: Org) -> bool:
        """on _policy_1_orgs(caller: Request, _row_key: Any, o: Org) — orgs.cell"""
        return await self.is_admin(o["id"], ops.entry(caller, "user"))

    @handler(
        "_policy_2_members",
        "caller: Request",
        "key: (Int, String)",
        "m: Membership",
        returns="Bool",
    )
    async def _policy_2_members(self: Orgs, caller: Value, key: list[Value], m: Membership) -> bool:
        """on _policy_2_members(caller: Request, key: (Int, String), m: Membership) — orgs.cell"""
        return await self.is_member(ops.index(key, 0), ops.entry(caller, "user"))

    @handler(
        "_policy_3_members", "caller: Request", "_row_key: Any", "m: Membership", returns="Bool"
    )
    async def _policy_3_members(self: Orgs, caller: Value, _row_key: Value, m: Membership) -> bool:
        """on _policy_3_members(caller: Request, _row_key: Any, m: Membership) — orgs.cell"""
        read_ahead.expect(self.soma_keys__policy_3_members, caller, _row_key, m)
        _holds = ops.eq(m["user"], ops.entry(caller, "user"))
        if _holds:
            _role: Value
            _org = m["org"]
            _email: Value
            _account: Value = await self.app.Accounts.accounts.get(m["user"])
            if _account is None:
                _email = None
            else:
                _email = _account["email"]
            _invitation: Value = await self.invitations.get(
                [_org, _email if _email is not None else ""]
            )
            if _invitation is None:
                _role = None
            else:
                _role = _invitation["role"]
            _holds = ops.eq(_role, m["role"])
        return ops.typed(_holds)

    @handler(
        "_policy_4_members", "caller: Request", "_row_key: Any", "m: Membership", returns="Bool"
    )
    async def _policy_4_members(self: Orgs, caller: Value, _row_key: Value, m: Membership) -> bool:
        """on _policy_4_members(caller: Request, _row_key: Any, m: Membership) — orgs.cell"""
        return await self.is_admin(m["org"], ops.entry(caller, "user"))

    @handler(
        "_policy_5_members", "caller: Request", "_row_key: Any", "m: Membership", returns="Bool"
    )
    async def _policy_5_members(self: Orgs, caller: Value, _row_key: Value, m: Membership) -> bool:
        """on _policy_5_members(caller: Request, _row_key: Any, m: Membership) — orgs.cell"""
        return ops.typed(
            ops.eq(m["user"], ops.entry(caller, "user"))
            or await self.is_admin(m["org"], ops.entry(caller, "user"))
        )

    @handler(
        "_policy_6_invitations", "caller: Request", "_row_key: Any", "i: Invitation", returns="Bool"
    )
    async def _policy_6_invitations(
        self: Orgs, caller: Value, _row_key: Value, i: Invitation
    ) -> bool:
        """on _policy_6_invitations(caller: Request, _row_key: Any, i: Invitation) — orgs.cell"""
        return await self.is_admin(i["org"], ops.entry(caller, "user"))

    @handler(
        "_policy_7_invitations", "caller: Request", "_row_key: Any", "i: Invitation", returns="Bool"
    )
    async def _policy_7_invitations(
        self: Orgs, caller: Value, _row_key: Value, i: Invitation
    ) -> bool:
        """on _policy_7_invitations(caller: Request, _row_key: Any, i: Invitation) — orgs.cell"""
        read_ahead.expect(self.soma_keys__policy_7_invitations, caller, _row_key, i)
        _email_2: Value = i["email"]
        _email: Value
        _account: Value = await self.app.Accounts.accounts.get(ops.entry(caller, "user"))
        if _account is None:
            _email = None
        else:
            _email = _account["email"]
        return ops.typed(
            ops.eq(_email_2, _email) or await self.is_admin(i["org"], ops.entry(caller, "user"))
        )

    @handler(
        "_policy_8_invitations", "caller: Request", "_row_key: Any", "i: Invitation", returns="Bool"
    )
    async def _policy_8_invitations(
        self: Orgs, caller: Value, _row_key: Value, i: Invitation
    ) -> bool:
        """on _policy_8_invitations(caller: Request, _row_key: Any, i: Invitation) — orgs.cell"""
        read_ahead.expect(self.soma_keys__policy_8_invitations, caller, _row_key, i)
        return ops.typed(
            await self.is_admin(i["org"], i["sender"])
            or await self.is_admin(i["org"], ops.entry(caller, "user"))
        )

    @handler("_accept_opening", "req: Request", "org: Int")
    async def _accept_opening(self: Orgs, req: Value, org: int) -> Value:
        """on _accept_opening(req: Request, org: Int) — orgs.cell"""
        read_ahead.expect(self.soma_keys__accept_opening, req, org)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        invitation = await self.invitations.get([org, email])
        if invitation is None:
            raise ops.rejected(404, "The invitation has expired.")
        if await self.is_member(org, ops.entry(req, "user")):
            raise ops.rejected(409, "You are a member already.")
        return None

    @handler("_remove_member_opening", "org: Int", "email: String")
    async def _remove_member_opening(self: Orgs, org: int, email: str) -> Value:
        """on _remove_member_opening(org: Int, email: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys__remove_member_opening, org, email)
        user = await self.member_with(org, email)
        if ops.eq(user, ops.entry(await self.visible_org(org), "owner")):
            raise ops.rejected(409, "The owner stays a member.")
        return None

    @handler("_set_role_opening", "org: Int", "email: String")
    async def _set_role_opening(self: Orgs, org: int, email: str) -> Value:
        """on _set_role_opening(org: Int, email: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys__set_role_opening, org, email)
        user = await self.member_with(org, email)
        if ops.eq(user, ops.entry(await self.visible_org(org), "owner")):
            raise ops.rejected(409, "The owner stays an admin.")
        return None

    @handler("_remove_member_opening2", "org: Int", "email: String")
    async def _remove_member_opening2(self: Orgs, org: int, email: str) -> Value:
        """on _remove_member_opening2(org: Int, email: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys__remove_member_opening2, org, email)
        user = await self.member_with(org, email)
        if ops.eq(user, ops.entry(await self.visible_org(org), "owner")):
            raise ops.rejected(409, "The owner stays a member.")
        return None

    @handler("_tenant_has_member", "caller: Request", "org: Int", returns="Bool")
    async def _tenant_has_member(self: Orgs, caller: Value, org: int) -> bool:
        """on _tenant_has_member(caller: Request, org: Int) — orgs.cell"""
        return ops.typed(await self.members.has([org, ops.entry(caller, "user")]))

    @handler("_policy_0_orgs", "caller: Request", "_own_key: Int", "_own_row: Org", returns="Bool")
    async def _policy_0_orgs(self: Orgs, caller: Value, _own_key: int, _own_row: Org) -> bool:
        """on _policy_0_orgs(caller: Request, _own_key: Int, _own_row: Org) — orgs.cell"""
        return await self._tenant_has_member(caller, _own_key)

    async def _query_1_my_invitations(self: Orgs, req: Value) -> Value:
        read_ahead.expect(self.soma_keys_my_invitations, req)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations_2(email)

    async def _query_1_my_orgs(self: Orgs, req: Value) -> Value:
        return self.soma_query_my_orgs_members_2(req)

    async def _query_2_my_invitations(self: Orgs, req: Value) -> Value:
        read_ahead.expect(self.soma_keys_my_invitations, req)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations_2(email)

    async def _query_3_my_invitations(self: Orgs, req: Value) -> Value:
        read_ahead.expect(self.soma_keys_my_invitations, req)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations_2(email)

    async def _query_4_my_invitations(self: Orgs, req: Value) -> Value:
        read_ahead.expect(self.soma_keys_my_invitations, req)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations_2(email)

    def soma_straight_is_member(
        self: Orgs, soma_rows: std.Snapshot, org: Value, user: Value
    ) -> Value:
        return soma_rows[self.members].has([org, user])

    def soma_straight_is_admin(
        self: Orgs, soma_rows: std.Snapshot, org: Value, user: Value
    ) -> Value:
        _role_2: Value
        _member_2: Value = soma_rows[self.members].get([org, user])
        if _member_2 is None:
            _role_2 = None
        else:
            _role_2 = _member_2["role"]
        return ops.eq(_role_2, Variant("Role", "Admin"))

    def soma_straight_my_orgs(self: Orgs, soma_rows: std.Snapshot, req: Value) -> Value:
        return [
            self.soma_straight_visible_org(soma_rows, m["org"])
            for m in preempt.paced(self.soma_query_my_orgs_members(req).run())
        ]

    def soma_straight__query_1_my_orgs(self: Orgs, soma_rows: std.Snapshot, req: Value) -> Value:
        return self.soma_query_my_orgs_members_straight(req, soma_rows)

    def soma_straight_team(self: Orgs, soma_rows: std.Snapshot, org: Value) -> Value:
        return self.app.codecs.returned(
            std.with_(
                self.soma_straight_visible_org(soma_rows, org),
                "members",
                std.sort_by_keys(
                    [
                        std.with_(
                            m,
                            "email",
                            soma_rows.as_system(
                                self.app.Accounts.soma_straight_email_of, soma_rows, m["user"]
                            ),
                        )
                        for m in preempt.paced(self.soma_query_team_members(org).run())
                    ],
                    std.Order({"email": "String"}),
                    ("email", "asc"),
                ),
                "invitations",
                self.soma_query_team_invitations_straight(org, soma_rows).run(),
            ),
            "Team",
            "team",
        )

    def soma_straight_my_invitations(self: Orgs, soma_rows: std.Snapshot, req: Value) -> Value:
        _account_of = self.app.Accounts.soma_straight_account_of(soma_rows, ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations(email).run()

    def soma_straight__query_1_my_invitations(
        self: Orgs, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        _account_of = self.app.Accounts.soma_straight_account_of(soma_rows, ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations_2(email)

    def soma_straight__query_3_my_invitations(
        self: Orgs, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        _account_of = self.app.Accounts.soma_straight_account_of(soma_rows, ops.entry(req, "user"))
        email = _account_of["email"]
        return self.soma_query_my_invitations_2(email)

    def soma_straight_member_name(
        self: Orgs, soma_rows: std.Snapshot, org: Value, user: Value
    ) -> Value:
        if self.soma_straight_is_member(soma_rows, org, user):
            return soma_rows.as_system(self.app.Accounts.soma_straight_email_of, soma_rows, user)
        else:
            return "A former member"

    def soma_straight_visible_org(self: Orgs, soma_rows: std.Snapshot, id_: Value) -> Value:
        _org: Value = soma_rows[self.orgs].get(id_)
        if _org is None:
            raise ops.rejected(404, "There is no such organisation.")
        return _org

    def soma_straight_member_with(
        self: Orgs, soma_rows: std.Snapshot, org: Value, email: Value
    ) -> Value:
        user: Value = (
            _user_with
            if (
                _user_with := soma_rows.as_system(
                    self.app.Accounts.soma_straight_user_with, soma_rows, email
                )
            )
            is not None
            else ""
        )
        if not self.soma_straight_is_member(soma_rows, org, user):
            raise ops.rejected(404, "There is no such member.")
        return user

    def soma_straight__policy_2_members(
        self: Orgs, soma_rows: std.Snapshot, caller: Value, key: Value, m: Value
    ) -> Value:
        return self.soma_straight_is_member(soma_rows, ops.index(key, 0), ops.entry(caller, "user"))

    def soma_straight__policy_7_invitations(
        self: Orgs, soma_rows: std.Snapshot, caller: Value, _row_key: Value, i: Value
    ) -> Value:
        _email_2: Value = i["email"]
        _email: Value
        _account: Value = soma_rows[self.app.Accounts.accounts].get(ops.entry(caller, "user"))
        if _account is None:
            _email = None
        else:
            _email = _account["email"]
        return ops.eq(_email_2, _email) or self.soma_straight_is_admin(
            soma_rows, i["org"], ops.entry(caller, "user")
        )

    def soma_straight__policy_8_invitations(
        self: Orgs, soma_rows: std.Snapshot, caller: Value, _row_key: Value, i: Value
    ) -> Value:
        return self.soma_straight_is_admin(
            soma_rows, i["org"], i["sender"]
        ) or self.soma_straight_is_admin(soma_rows, i["org"], ops.entry(caller, "user"))

    def soma_straight__accept_opening(
        self: Orgs, soma_rows: std.Snapshot, req: Value, org: Value
    ) -> Value:
        _account_of = self.app.Accounts.soma_straight_account_of(soma_rows, ops.entry(req, "user"))
        email = _account_of["email"]
        invitation = soma_rows[self.invitations].get([org, email])
        if invitation is None:
            raise ops.rejected(404, "The invitation has expired.")
        if self.soma_straight_is_member(soma_rows, org, ops.entry(req, "user")):
            raise ops.rejected(409, "You are a member already.")
        return None

    def soma_straight__remove_member_opening(
        self: Orgs, soma_rows: std.Snapshot, org: Value, email: Value
    ) -> Value:
        user = self.soma_straight_member_with(soma_rows, org, email)
        if ops.eq(user, ops.entry(self.soma_straight_visible_org(soma_rows, org), "owner")):
            raise ops.rejected(409, "The owner stays a member.")
        return None

    def soma_straight__set_role_opening(
        self: Orgs, soma_rows: std.Snapshot, org: Value, email: Value
    ) -> Value:
        user = self.soma_straight_member_with(soma_rows, org, email)
        if ops.eq(user, ops.entry(self.soma_straight_visible_org(soma_rows, org), "owner")):
            raise ops.rejected(409, "The owner stays an admin.")
        return None

    def soma_straight__remove_member_opening2(
        self: Orgs, soma_rows: std.Snapshot, org: Value, email: Value
    ) -> Value:
        user = self.soma_straight_member_with(soma_rows, org, email)
        if ops.eq(user, ops.entry(self.soma_straight_visible_org(soma_rows, org), "owner")):
            raise ops.rejected(409, "The owner stays a member.")
        return None

    def soma_straight__tenant_has_member(
        self: Orgs, soma_rows: std.Snapshot, caller: Value, org: Value
    ) -> Value:
        return soma_rows[self.members].has([org, ops.entry(caller, "user")])

    def soma_straight__policy_0_orgs(
        self: Orgs, soma_rows: std.Snapshot, caller: Value, _own_key: Value, _own_row: Value
    ) -> Value:
        return self.soma_straight__tenant_has_member(soma_rows, caller, _own_key)

    def soma_keys_1_2(self: Orgs, soma_keys: read_ahead.KeyCollector, id_: Value) -> None:
        soma_keys.row(self.orgs, id_)

    def soma_keys_1_6(self: Orgs, soma_keys: read_ahead.KeyCollector, _row_key: Value) -> None:
        soma_keys.row(self.invitations, _row_key)

    def soma_keys_is_member(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, user: Value = None
    ) -> None:
        soma_keys.key(self.members, [org, user])

    def soma_keys_is_admin(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, user: Value = None
    ) -> None:
        soma_keys.row(self.members, [org, user])

    def soma_keys_create_org(
        self: Orgs, soma_keys: read_ahead.KeyCollector, req: Value = None, name: Value = None
    ) -> None:
        soma_keys.key(self.app.Accounts.accounts, ops.entry(req, "user"))

    def soma_keys_team(self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys_set_owner(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        email: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_owned_org, org, None)
        soma_keys.row(self.orgs, org)

    def soma_keys_set_role(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        org: Value = None,
        email: Value = None,
        role: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys_remove_member(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, email: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys_invite(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        email: Value = None,
        role: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)
        guest: Value = std.lowercase(email)
        soma_keys.row(self.invitations, [org, guest])
        soma_keys.call(self.app.Accounts.soma_keys_email_of, ops.entry(req, "user"))

    def soma_keys_my_invitations(
        self: Orgs, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_account_of, ops.entry(req, "user"))

    def soma_keys_accept(
        self: Orgs, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_account_of, ops.entry(req, "user"))
        soma_keys.call(self.soma_keys_is_member, org, ops.entry(req, "user"))
        soma_keys.row(self.members, [org, ops.entry(req, "user")])

    def soma_keys_end_invitation(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, email: Value = None
    ) -> None:
        soma_keys.key(self.invitations, [org, std.lowercase(email)], deletes=True)

    def soma_keys_1_withdraw_invitations(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value, i: Value
    ) -> None:
        soma_keys.key(self.invitations, [org, i["email"]], deletes=True)

    async def soma_rehearse_1_withdraw_invitations(
        self: Orgs, org: Value, soma_items: Value
    ) -> Value:
        for i in soma_items:
            _last = await self.invitations.delete([org, i["email"]])

    def soma_keys_1_address_released(
        self: Orgs, soma_keys: read_ahead.KeyCollector, email: Value, i: Value
    ) -> None:
        soma_keys.key(self.invitations, [i["org"], email], deletes=True)

    async def soma_rehearse_1_address_released(
        self: Orgs, email: Value, soma_items: Value
    ) -> Value:
        for i in soma_items:
            _last = await self.invitations.delete([i["org"], email])

    def soma_keys_close_org(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, user: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_owned_org, org, None)
        soma_keys.row(self.orgs, org)

    def soma_keys_1_close_org(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value, m: Value
    ) -> None:
        soma_keys.key(self.members, [org, m["user"]], deletes=True)

    async def soma_rehearse_1_close_org(self: Orgs, org: Value, soma_items: Value) -> Value:
        for m in soma_items:
            _last = await self.members.delete([org, m["user"]])

    def soma_keys_member_name(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, user: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_is_member, org, user)
        soma_keys.call(self.app.Accounts.soma_keys_email_of, user)

    def soma_keys_visible_org(
        self: Orgs, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.row(self.orgs, id_)

    def soma_keys_owned_org(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, user: Value = None
    ) -> None:
        soma_keys.row(self.orgs, org)
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys__tenant_role(
        self: Orgs, soma_keys: read_ahead.KeyCollector, caller: Value = None, org: Value = None
    ) -> None:
        soma_keys.row(self.members, [org, ops.entry(caller, "user")])

    def soma_keys__policy_1_orgs(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        o: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_is_admin, o["id"], ops.entry(caller, "user"))

    def soma_keys__policy_2_members(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        key: Value = None,
        m: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_is_member, ops.index(key, 0), ops.entry(caller, "user"))

    def soma_keys__policy_3_members(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        m: Value = None,
    ) -> None:
        soma_keys.row(self.app.Accounts.accounts, m["user"])

    def soma_keys__policy_4_members(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        m: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_is_admin, m["org"], ops.entry(caller, "user"))

    def soma_keys__policy_5_members(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        m: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_is_admin, m["org"], ops.entry(caller, "user"))

    def soma_keys__policy_6_invitations(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        i: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_is_admin, i["org"], ops.entry(caller, "user"))

    def soma_keys__policy_7_invitations(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        i: Value = None,
    ) -> None:
        soma_keys.row(self.app.Accounts.accounts, ops.entry(caller, "user"))
        soma_keys.call(self.soma_keys_is_admin, i["org"], ops.entry(caller, "user"))

    def soma_keys__policy_8_invitations(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        i: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_is_admin, i["org"], i["sender"])
        soma_keys.call(self.soma_keys_is_admin, i["org"], ops.entry(caller, "user"))

    def soma_keys__accept_opening(
        self: Orgs, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_account_of, ops.entry(req, "user"))
        soma_keys.call(self.soma_keys_is_member, org, ops.entry(req, "user"))

    def soma_keys__remove_member_opening(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, email: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys__set_role_opening(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, email: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys__remove_member_opening2(
        self: Orgs, soma_keys: read_ahead.KeyCollector, org: Value = None, email: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_visible_org, org)

    def soma_keys__tenant_has_member(
        self: Orgs, soma_keys: read_ahead.KeyCollector, caller: Value = None, org: Value = None
    ) -> None:
        soma_keys.key(self.members, [org, ops.entry(caller, "user")])

    def soma_keys__policy_0_orgs(
        self: Orgs,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _own_key: Value = None,
        _own_row: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys__tenant_has_member, caller, _own_key)
