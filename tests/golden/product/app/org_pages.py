"""Cell OrgPages of pages.cell."""

from ._org_pages_base import _OrgPagesBase
from ._somart import Value, handler, ops, read_ahead
from .types import Frame


class OrgPages(_OrgPagesBase):
    """cell OrgPages — pages.cell"""

    @handler("org_frame", "req: Request", "org: Int", returns="Frame")
    async def org_frame(self, req: Value, org: int) -> Frame:
        """on org_frame(req: Request, org: Int) — pages.cell"""
        read_ahead.expect(self.soma_keys_org_frame, req, org)
        if not await self.app.Orgs.orgs.has(org):
            raise ops.rejected(404, "You are not a member of this organisation, or it is deleted.")
        menu: list[Value] = [
            self.app.Ui.link("Notes", f"/orgs/{org}"),
            self.app.Ui.link("Members", f"/orgs/{org}/members"),
        ]
        if await self.app.Orgs.is_admin(org, ops.entry(req, "user")):
            menu = menu + [self.app.Ui.link("Settings", f"/orgs/{org}/settings")]
        return ops.typed(
            self.app.codecs.typed(
                {
                    "name": (await self.app.Orgs.visible_org(org))["name"],
                    "menu": menu + self.app.AccountPages.account_frame()["menu"],
                },
                "Frame",
                "result of 'org_frame'",
            )
        )
