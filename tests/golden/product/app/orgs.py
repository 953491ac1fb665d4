"""Cell Orgs of orgs.cell."""

from __future__ import annotations

from ._orgs_base import _PLANS, _OrgsBase
from ._somart import AudienceSpec, Lambda, Prop, SlotDecl, Value, Variant, handler, ops, std
from .types import Invitation, Org, Role, Team


class Orgs(_OrgsBase):
    """cell Orgs — orgs.cell:14"""

    @handler("is_member", "org: Int", "user: String", returns="Bool")
    async def is_member(self, org: int, user: str) -> bool:
        """on is_member(org: Int, user: String) — orgs.cell:35"""
        return ops.typed(await self.members.has([org, user]))

    @handler("is_admin", "org: Int", "user: String", returns="Bool")
    async def is_admin(self, org: int, user: str) -> bool:
        """on is_admin(org: Int, user: String) — orgs.cell:36"""
        _value: Value
        _subject: Value = await self.members.get([org, user])
        if _subject is None:
            _value = None
        else:
            the_value = _subject
            _value = the_value["role"]
        return ops.typed(ops.eq(_value, Variant("Role", "Admin")))

    @handler(
        "create_org",
        "req: Request",
        "name: String [min_length(1), max_length(80)]",
        http_route="POST /api/orgs",
        status=201,
        rate_limits=(("Orgs.create_org", 20, 86400000, "user", False),),
        returns="Org",
        user=True,
    )
    async def create_org(self, req: Value, name: str) -> Org:
        """on create_org(req: Request, name: String [min_length(1), max_length(80)]) — orgs.cell:60"""
        if not await self.app.Accounts.accounts.has(ops.entry(req, "user")):
            raise ops.rejected(401, "This account no longer exists.")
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
                    "email": ops.entry(req, "user"),
                    "role": Variant("Role", "Admin"),
                },
                "members",
                "Membership",
            ),
        )
        return ops.typed(self.app.codecs.returned(org, "Org", "create_org"))

    @handler("my_orgs", "req: Request", http_route="GET /api/orgs", returns="List<Org>", user=True)
    async def my_orgs(self, req: Value) -> list[Org]:
        """on my_orgs(req: Request) — orgs.cell:70"""
        _value: Value = await self.soma_query_my_orgs_members(req).run_async()

        async def _step(m: Value) -> Value:
            return await self.visible_org(m["org"])

        return ops.typed(await std.map_async(_value, Lambda("m", _step, batched=True)))

    @handler("team", "org: Int", http_route="GET /api/orgs/{org}", returns="Team", user=True)
    async def team(self, org: int) -> Team:
        """on team(org: Int) — orgs.cell:74"""
        return ops.typed(
            self.app.codecs.returned(
                std.with_(
                    await self.visible_org(org),
                    "members",
                    await self.soma_query_team_members(org).run_async(),
                    "invitations",
                    await self.soma_query_team_invitations(org).run_async(),
                ),
                "Team",
                "team",
            )
        )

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
        """on set_role(org: Int, email: String, role: Role) — orgs.cell:82"""
        if email == (await self.visible_org(org))["owner"]:
            raise ops.rejected(409, "The owner stays an admin.")
        member = await self.members.get([org, email])
        if member is None:
            raise ops.rejected(404, "There is no such member.")
        await self.members.set(
            [org, email],
            self.app.codecs.checked(std.with_(member, "role", role), "members", "Membership"),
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
        """on remove_member(org: Int, email: String) — orgs.cell:90"""
        if email == (await self.visible_org(org))["owner"]:
            raise ops.rejected(409, "The owner stays a member.")
        if not await self.members.delete([org, email]):
            raise ops.rejected(404, "There is no such member.")
        return None

    @handler(
        "invite",
        "req: Request",
        "org: Int",
        "email: String [email, max_length(254)]",
        'role: Role = {"__fields__":null,"__kind__":"unit","__name__":"Member","__variant__":"Role"}',
        http_route="POST /api/orgs/{org}/invitations",
        status=202,
        rate_limits=(("Orgs.invite", 50, 86400000, "user", False),),
        user=True,
    )
    async def invite(
        self, req: Value, org: int, email: str, role: Role = Variant("Role", "Member")
    ) -> Value:
        """on invite(req: Request, org: Int, email: String [email, max_length(254)], role: Role = Member) — orgs.cell:96"""
        org_name = (await self.visible_org(org))["name"]
        guest: str = std.lowercase(email)
        if await self.is_member(org, guest):
            raise ops.rejected(409, "This user is a member already.")
        await self.invitations.set(
            [org, guest],
            self.app.codecs.checked(
                {"org": org, "email": guest, "role": role, "org_name": org_name},
                "invitations",
                "Invitation",
            ),
        )
        text = f"{ops.entry(req, 'user')} invites you to {org_name}. Sign up or log in at {self.app.settings.read('SITE_URL')}/"
        self.soma_later(
            "Mail",
            "send",
            guest,
            "You are invited",
            text,
            tries=10,
            shortest=5_000,
            longest=600_000,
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
        """on my_invitations(req: Request) — orgs.cell:107"""
        return ops.typed(await self.soma_query_my_invitations(req).run_async())

    @handler(
        "accept",
        "req: Request",
        "org: Int",
        http_route="POST /api/orgs/{org}/members",
        status=204,
        user=True,
    )
    async def accept(self, req: Value, org: int) -> Value:
        """on accept(req: Request, org: Int) — orgs.cell:111"""
        if not await self.app.Accounts.accounts.has(ops.entry(req, "user")):
            raise ops.rejected(401, "This account no longer exists.")
        invitation = await self.invitations.get([org, ops.entry(req, "user")])
        if invitation is None:
            raise ops.rejected(404, "The invitation has expired.")
        if await self.is_member(org, ops.entry(req, "user")):
            raise ops.rejected(409, "You are a member already.")
        await self.members.set(
            [org, ops.entry(req, "user")],
            self.app.codecs.checked(
                {"org": org, "email": ops.entry(req, "user"), "role": invitation["role"]},
                "members",
                "Membership",
            ),
        )
        return await self.invitations.delete([org, ops.entry(req, "user")])

    @handler(
        "end_invitation",
        "org: Int",
        "email: String",
        http_route="DELETE /api/orgs/{org}/invitations/{email}",
        status=204,
        user=True,
    )
    async def end_invitation(self, org: int, email: str) -> Value:
        """on end_invitation(org: Int, email: String) — orgs.cell:119"""
        if not await self.invitations.delete([org, std.lowercase(email)]):
            raise ops.rejected(404, "There is no such invitation.")
        return None

    @handler("visible_org", "id: Int", returns="Org")
    async def visible_org(self, id_: int) -> Org:
        """on visible_org(id: Int) — orgs.cell:125"""
        _subject: Value = await self.orgs.get(id_)
        the_value = _subject
        if the_value is None:
            raise ops.rejected(404, "There is no such organisation.")
        return ops.typed(the_value)

    orgs = SlotDecl(
        "orgs", "Map<Int, Org>", (Prop("persistent"),), shared=True, **_PLANS.layout("Orgs.orgs")
    )
    members = SlotDecl(
        "members",
        "Map<(Int, String), Membership>",
        (
            Prop("persistent"),
            Prop("versioned"),
            Prop("references", "org -> orgs"),
            Prop("references", "email -> accounts", "cascade"),
        ),
        shared=True,
        **_PLANS.layout("Orgs.members"),
    )
    invitations = SlotDecl(
        "invitations",
        "Map<(Int, String), Invitation>",
        (Prop("persistent"), Prop("ttl", 604800000)),
        shared=True,
        **_PLANS.layout("Orgs.invitations"),
    )
