"""Cell Orgs of orgs.cell."""

from ._orgs_base import _PLANS, _OrgsBase
from ._somart import (
    AudienceSpec,
    Lambda,
    Prop,
    SlotDecl,
    Value,
    Variant,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import Invitation, Org, Role, Team


class Orgs(_OrgsBase):
    """cell Orgs — orgs.cell"""

    @handler("is_member", "org: Int", "user: String", returns="Bool")
    async def is_member(self, org: int, user: str) -> bool:
        """on is_member(org: Int, user: String) — orgs.cell"""
        return ops.typed(await self.members.has([org, user]))

    @handler("is_admin", "org: Int", "user: String", returns="Bool")
    async def is_admin(self, org: int, user: str) -> bool:
        """on is_admin(org: Int, user: String) — orgs.cell"""
        _role_2: Value
        _member_2: Value = await self.members.get([org, user])
        if _member_2 is None:
            _role_2 = None
        else:
            _role_2 = _member_2["role"]
        return ops.typed(ops.eq(_role_2, Variant("Role", "Admin")))

    @handler(
        "create_org",
        "req: Request",
        "name: String [min_length(1), max_length(80)]",
        http_route="POST /api/orgs",
        status=201,
        rate_limits=(("Orgs.create_org", 20, 86400000, "user", False, ()),),
        returns="Org",
        user=True,
    )
    async def create_org(self, req: Value, name: str) -> Org:
        """on create_org(req: Request, name: String [min_length(1), max_length(80)]) — orgs.cell"""
        if not await self.app.Accounts.accounts.has(ops.entry(req, "user")):
            raise ops.rejected(401, "This account no longer exists.")
        if std.trim(name) == "":
            raise ops.rejected(422, "Enter a name.", "name")
        org: Value = {
            "id": await self.next_id_async(),
            "name": name,
            "owner": ops.entry(req, "user"),
        }
        await self.orgs.insert(org["id"], self.app.codecs.checked(org, "orgs", "Org"))
        await self.members.insert(
            [org["id"], ops.entry(req, "user")],
            self.app.codecs.checked(
                {
                    "org": org["id"],
                    "user": ops.entry(req, "user"),
                    "role": Variant("Role", "Admin"),
                },
                "members",
                "Membership",
            ),
        )
        return ops.typed(self.app.codecs.returned(org, "Org", "create_org"))

    @handler("my_orgs", "req: Request", http_route="GET /api/orgs", returns="List<Org>", user=True)
    async def my_orgs(self, req: Value) -> list[Org]:
        """on my_orgs(req: Request) — orgs.cell"""
        _members: Value = await self.soma_query_my_orgs_members(req).run_async()

        async def _step(m: Value) -> Value:
            return await self.visible_org(m["org"])

        return ops.typed(await std.map_async(_members, Lambda("m", _step, batched=True)))

    @handler("team", "org: Int", http_route="GET /api/orgs/{org}", returns="Team", user=True)
    async def team(self, org: int) -> Team:
        """on team(org: Int) — orgs.cell"""
        read_ahead.expect(self.soma_keys_team, org)
        _visible_org: Value = await self.visible_org(org)
        _members: Value = await self.soma_query_team_members(org).run_async()

        async def _step(m: Value) -> Value:
            return std.with_(m, "email", await self.app.Accounts.email_of(ops.typed(m["user"])))

        return ops.typed(
            self.app.codecs.returned(
                std.with_(
                    _visible_org,
                    "members",
                    std.sort_by_keys(
                        await std.map_async(_members, Lambda("m", _step, batched=True)),
                        std.Order({"email": "String"}),
                        ("email", "asc"),
                    ),
                    "invitations",
                    await self.soma_query_team_invitations(org).run_async(),
                ),
                "Team",
                "team",
            )
        )

    @handler(
        "set_owner",
        "req: Request",
        "org: Int",
        "email: String",
        http_route="PUT /api/orgs/{org}/owner",
        status=204,
        user=True,
    )
    async def set_owner(self, req: Value, org: int, email: str) -> Value:
        """on set_owner(req: Request, org: Int, email: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys_set_owner, req, org, email)
        owned = await self.owned_org(org, ops.entry(req, "user"))
        user = await self.member_with(org, email)
        await self.members.set(
            [org, user],
            self.app.codecs.checked(
                {"org": org, "user": user, "role": Variant("Role", "Admin")},
                "members",
                "Membership",
            ),
        )
        await self.orgs.set_checked(org, std.with_(owned, "owner", user))
        return None

    @handler(
        "set_role",
        "org: Int",
        "email: String",
        "role: Role",
        http_route="PUT /api/orgs/{org}/members/{email}",
        status=204,
        user=True,
    )
    async def set_role(self, org: int, email: str, role: Role) -> Value:
        """on set_role(org: Int, email: String, role: Role) — orgs.cell"""
        read_ahead.expect(self.soma_keys_set_role, org, email, role)
        user = await self.member_with(org, email)
        if ops.eq(user, ops.entry(await self.visible_org(org), "owner")):
            raise ops.rejected(409, "The owner stays an admin.")
        if ops.ne(role, Variant("Role", "Admin")):
            await self.withdraw_invitations(org, user)
        await self.members.set(
            [org, user],
            self.app.codecs.checked(
                {"org": org, "user": user, "role": role}, "members", "Membership"
            ),
        )
        return None

    @handler(
        "remove_member",
        "org: Int",
        "email: String",
        http_route="DELETE /api/orgs/{org}/members/{email}",
        status=204,
        user=True,
    )
    async def remove_member(self, org: int, email: str) -> Value:
        """on remove_member(org: Int, email: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys_remove_member, org, email)
        user = await self.member_with(org, email)
        if ops.eq(user, ops.entry(await self.visible_org(org), "owner")):
            raise ops.rejected(409, "The owner stays a member.")
        await self.withdraw_invitations(org, user)
        return await self.members.delete([org, user])

    @handler(
        "invite",
        "req: Request",
        "org: Int",
        "email: String [email, max_length(254)]",
        'role: Role = {"__fields__":null,"__kind__":"unit","__name__":"Member","__variant__":"Role"}',
        http_route="POST /api/orgs/{org}/invitations",
        status=202,
        rate_limits=(("Orgs.invite", 50, 86400000, "user", False, ()),),
        user=True,
    )
    async def invite(
        self, req: Value, org: int, email: str, role: Role = Variant("Role", "Member")
    ) -> Value:
        """on invite(req: Request, org: Int, email: String [email, max_length(254)], role: Role = Member) — orgs.cell"""
        read_ahead.expect(self.soma_keys_invite, req, org, email, role)
        org_name = (await self.visible_org(org))["name"]
        guest: str = std.lowercase(email)
        if await self.is_member(
            org,
            ops.typed(
                _user_with
                if (_user_with := await self.app.Accounts.user_with(guest)) is not None
                else ""
            ),
        ):
            raise ops.rejected(409, "This user is a member already.", "email")
        await self.invitations.set(
            [org, guest],
            self.app.codecs.checked(
                {
                    "org": org,
                    "email": guest,
                    "role": role,
                    "org_name": org_name,
                    "sender": ops.entry(req, "user"),
                },
                "invitations",
                "Invitation",
            ),
        )
        text = f"{ops.text(await self.app.Accounts.email_of(ops.entry(req, 'user')))} invites you to {ops.text(org_name)}. To accept, log in or sign up:"
        self.soma_later(
            "Mail",
            "send",
            guest,
            "You are invited",
            text,
            tries=10,
            shortest=5_000,
            longest=600_000,
            timeout=660_000,
            to=AudienceSpec("caller"),
        )
        return None

    @handler(
        "my_invitations",
        "req: Request",
        http_route="GET /api/invitations",
        returns="List<Invitation>",
        user=True,
    )
    async def my_invitations(self, req: Value) -> list[Invitation]:
        """on my_invitations(req: Request) — orgs.cell"""
        read_ahead.expect(self.soma_keys_my_invitations, req)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        return ops.typed(await self.soma_query_my_invitations(email).run_async())

    @handler(
        "accept",
        "req: Request",
        "org: Int",
        http_route="POST /api/orgs/{org}/members",
        status=204,
        user=True,
    )
    async def accept(self, req: Value, org: int) -> Value:
        """on accept(req: Request, org: Int) — orgs.cell"""
        read_ahead.expect(self.soma_keys_accept, req, org)
        _account_of = await self.app.Accounts.account_of(ops.entry(req, "user"))
        email = _account_of["email"]
        invitation = await self.invitations.get([org, email])
        if invitation is None:
            raise ops.rejected(404, "The invitation has expired.")
        if await self.is_member(org, ops.entry(req, "user")):
            raise ops.rejected(409, "You are a member already.")
        await self.members.set(
            [org, ops.entry(req, "user")],
            self.app.codecs.checked(
                {"org": org, "user": ops.entry(req, "user"), "role": invitation["role"]},
                "members",
                "Membership",
            ),
        )
        return await self.invitations.delete([org, email])

    @handler(
        "end_invitation",
        "org: Int",
        "email: String",
        http_route="DELETE /api/orgs/{org}/invitations/{email}",
        status=204,
        user=True,
    )
    async def end_invitation(self, org: int, email: str) -> Value:
        """on end_invitation(org: Int, email: String) — orgs.cell"""
        if not await self.invitations.delete([org, std.lowercase(email)]):
            raise ops.rejected(404, "There is no such invitation.")
        return None

    @handler("withdraw_invitations", "org: Int", "sender: String")
    async def withdraw_invitations(self, org: int, sender: str) -> Value:
        """on withdraw_invitations(org: Int, sender: String) — orgs.cell"""
        _last: Value = None
        for i in read_ahead.items(
            await self.soma_query_withdraw_invitations(org, sender).run_async(),
            self.soma_keys_1_withdraw_invitations,
            org,
            rehearsal=[self.soma_rehearse_1_withdraw_invitations, org],
        ):
            if preempt.due:
                preempt.poll()
            _last = await self.invitations.delete([org, i["email"]])
        return _last

    @handler("address_released", "email: String")
    async def address_released(self, email: str) -> Value:
        """on address_released(email: String) — orgs.cell"""
        email = self.app.codecs.typed(email, "String", "parameter 'email' of 'address_released'")
        _last: Value = None
        for i in read_ahead.items(
            await self.soma_query_address_released_invitations(email).run_async(),
            self.soma_keys_1_address_released,
            email,
            rehearsal=[self.soma_rehearse_1_address_released, email],
        ):
            if preempt.due:
                preempt.poll()
            _last = await self.invitations.delete([i["org"], email])
        return _last

    @handler("account_closing", "user: String")
    async def account_closing(self, user: str) -> Value:
        """on account_closing(user: String) — orgs.cell"""
        user = self.app.codecs.typed(user, "String", "parameter 'user' of 'account_closing'")
        if await self.soma_query_account_closing_orgs(user).run_async():
            raise ops.rejected(409, "Hand over or delete your organisations first.")
        return None

    @handler("close_org", "org: Int", "user: String")
    async def close_org(self, org: int, user: str) -> Value:
        """on close_org(org: Int, user: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys_close_org, org, user)
        await self.orgs.set_checked(org, std.with_(await self.owned_org(org, user), "owner", None))
        _last: Value = None
        for m in read_ahead.items(
            await self.soma_query_close_org_members(org).run_async(),
            self.soma_keys_1_close_org,
            org,
            rehearsal=[self.soma_rehearse_1_close_org, org],
        ):
            if preempt.due:
                preempt.poll()
            _last = await self.members.delete([org, m["user"]])
        return _last

    @handler("member_name", "org: Int", "user: String", returns="String")
    async def member_name(self, org: int, user: str) -> str:
        """on member_name(org: Int, user: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys_member_name, org, user)
        if await self.is_member(org, user):
            return await self.app.Accounts.email_of(user)
        else:
            return "A former member"

    @handler("visible_org", "id: Int", returns="Org")
    async def visible_org(self, id_: int) -> Org:
        """on visible_org(id: Int) — orgs.cell"""
        _org: Value = await self.orgs.get(id_)
        if _org is None:
            raise ops.rejected(404, "There is no such organisation.")
        return ops.typed(_org)

    @handler("owned_org", "org: Int", "user: String", returns="Org")
    async def owned_org(self, org: int, user: str) -> Org:
        """on owned_org(org: Int, user: String) — orgs.cell"""
        read_ahead.expect(self.soma_keys_owned_org, org, user)
        _owner: Value
        _org: Value = await self.orgs.get(org)
        if _org is None:
            _owner = None
        else:
            _owner = ops.entry(_org, "owner")
        if ops.ne(_owner, user):
            raise ops.rejected(403, "Only the owner can do this.")
        return await self.visible_org(org)

    @handler("member_with", "org: Int", "email: String", returns="String")
    async def member_with(self, org: int, email: str) -> str:
        """on member_with(org: Int, email: String) — orgs.cell"""
        user: Value = (
            _user_with
            if (_user_with := await self.app.Accounts.user_with(email)) is not None
            else ""
        )
        if not await self.is_member(org, user):
            raise ops.rejected(404, "There is no such member.")
        return ops.typed(user)

    orgs = SlotDecl(
        "orgs",
        "Map<Int, Org>",
        (Prop("versioned", 7776000000, "ms"), Prop("references", "owner -> accounts")),
        shared=True,
        **_PLANS.layout("Orgs.orgs"),
    )
    members = SlotDecl(
        "members",
        "Map<(Int, String), Membership>",
        (
            Prop("versioned", 7776000000, "ms"),
            Prop("references", "org -> orgs"),
            Prop("references", "user -> accounts", "cascade"),
        ),
        shared=True,
        **_PLANS.layout("Orgs.members"),
    )
    invitations = SlotDecl(
        "invitations",
        "Map<(Int, String), Invitation>",
        (Prop("ttl", 604800000),),
        shared=True,
        **_PLANS.layout("Orgs.invitations"),
    )
