"""The specifications, queries and helper methods of `org_pages.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import (
    FAILURES,
    Cell,
    Lambda,
    ScaleSpec,
    Value,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import FormOfInviteInput, FormOfMemberListQuery, FormOfSetRoleInput
lazy from .org_pages import OrgPages
lazy from .program import App

_PLANS = std.PlanFile(globals(), "_org_pages_plans.json")


class _OrgPagesBase(Cell):
    """The specifications and helper methods of cell OrgPages."""

    soma_name = "OrgPages"
    soma_rejected_to = {
        "member_list": "_member_list_error",
        "member_list_invite_get": "_member_list_error",
        "member_list_invite_post": "_member_list_invite_form",
        "member_list_remove_member_get": "_member_list_error",
        "member_list_remove_member_post": "_member_list_error",
        "member_list_set_role_get": "_member_list_error",
        "member_list_set_role_post": "_member_list_set_role_form",
        "member_list_set_owner_get": "_member_list_error",
        "member_list_set_owner_post": "_member_list_error",
        "member_list_remove_member_2_get": "_member_list_error",
        "member_list_remove_member_2_post": "_member_list_error",
        "member_list_end_invitation_get": "_member_list_error",
        "member_list_end_invitation_post": "_member_list_error",
    }
    soma_loops = (
        "org_frame",
        "member_list",
        "_member_list_error",
        "_member_list_invite_form",
        "member_list_invite_get",
        "member_list_invite_post",
        "member_list_remove_member_get",
        "member_list_remove_member_post",
        "_member_list_set_role_form",
        "member_list_set_role_get",
        "member_list_set_role_post",
        "member_list_set_owner_get",
        "member_list_set_owner_post",
        "member_list_remove_member_2_get",
        "member_list_remove_member_2_post",
        "member_list_end_invitation_get",
        "member_list_end_invitation_post",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "org_frame": {
            "responses": ("200 text/html", "404"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "caller",
            "changes": False,
        },
        "member_list": {
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"_filters": ("query", "")},
            "read_plan": (_PLANS.read_plan("OrgPages.member_list"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "_member_list_error": {
            "responses": ("200 text/html", "404"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_member_list_invite_form": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "member_list_invite_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("OrgPages.member_list_invite_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "member_list_invite_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "orgs": "org",
                "members": "org",
                "accounts": "req.user",
                "invitations": "org",
            },
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "member_list_remove_member_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
            "read_plan": (_PLANS.read_plan("OrgPages.member_list_remove_member_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "member_list_remove_member_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
        },
        "_member_list_set_role_form": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "member_list_set_role_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
            "read_plan": (_PLANS.read_plan("OrgPages.member_list_set_role_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "member_list_set_role_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user"), "_form": ("body", "_form")},
        },
        "member_list_set_owner_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
            "read_plan": (_PLANS.read_plan("OrgPages.member_list_set_owner_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "member_list_set_owner_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "403", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
        },
        "member_list_remove_member_2_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
            "read_plan": (_PLANS.read_plan("OrgPages.member_list_remove_member_2_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "member_list_remove_member_2_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_user": ("query", "row_user")},
        },
        "member_list_end_invitation_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_email": ("query", "row_email")},
            "read_plan": (_PLANS.read_plan("OrgPages.member_list_end_invitation_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "member_list_end_invitation_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "accounts": "", "invitations": "org"},
            "runs_as": "caller",
            "sources": {"row_email": ("query", "row_email")},
        },
    }
    app: App

    @handler(
        "member_list",
        "req: Request",
        "org: Int",
        "_filters: FormOfMemberListQuery",
        http_route="GET /orgs/{org}/members",
        page="get",
        user=True,
    )
    async def member_list(
        self: OrgPages, req: Value, org: int, _filters: FormOfMemberListQuery
    ) -> Value:
        """on member_list(req: Request, org: Int, _filters: FormOfMemberListQuery) — pages.cell"""
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        _query: Value = (
            _filters_value
            if (_filters_value := ops.entry(_filters, "value")) is not None
            else {
                "page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 'page' of 'MemberListQuery'"
                ),
                "t2_page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 't2_page' of 'MemberListQuery'"
                ),
            }
        )
        _title: str = "Member list"
        _parts: list[Value] = []
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _title = "Members"
        if is_admin:
            _parts = _parts + [
                self.app.Ui.button(_view, "Invite", f"/orgs/{org}/members/-/invite", ops.typed({}))
            ]
        _page = _query["page"]
        _matches: list[Value] = [m for m in preempt.paced(team["members"]) if m["org"] == org]
        _rows: list[Value] = std.take(std.drop(_matches, (_page - 1) * 25), 26)
        if ops.eq(_rows, []) and _page > 1:
            return self.app.Ui.earlier_page(_view, "", _page)
        _items_3: Value = [
            {"label": "E-mail address", "sort": None},
            {"label": "Role", "sort": None},
        ]
        _rows_2: Value = std.take(_rows, 25)

        async def _step(m: Value) -> Value:
            _text_5 = "".join([ops.text(m["user"])])
            _items_2: Value = [
                std.typed_display("", m["email"], _view["zone"], _view["words"]),
                std.typed_display(
                    "",
                    (
                        "Owner"
                        if ops.eq(m["user"], ops.entry(team, "owner"))
                        else std.typed_display("", m["role"])
                    ),
                    _view["zone"],
                    _view["words"],
                ),
            ]
            _chosen: Value
            if ops.eq(m["user"], ops.entry(req, "user")) and ops.ne(
                m["user"], ops.entry(team, "owner")
            ):
                _text = f"/orgs/{org}/members/-/remove_member"
                _user: Value = m["user"]
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                _map: Value = {"row_user": _user, "_args": _digest_outcome.get("value")}
                _by_remove_member_opening_outcome: Value
                try:
                    _remove_member_opening_outcome = ops.succeeded(
                        await self.app.Orgs._remove_member_opening(org, ops.typed(m["email"]))
                    )
                except FAILURES as _error_2:
                    _remove_member_opening_outcome = self.soma_caught(_error_2)
                opening_outcome = _remove_member_opening_outcome
                _by_remove_member_opening_outcome = (
                    self.soma_failure(opening_outcome, "message")
                    if ops.entry(opening_outcome, "error") is not None
                    and self.soma_failure(opening_outcome, "status") < 500
                    else None
                )
                _chosen = [
                    self.app.Ui.button(
                        _view,
                        "Leave",
                        _text,
                        ops.typed(_map),
                        ops.typed(_by_remove_member_opening_outcome),
                    )
                ]
            elif is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                _text_2 = f"/orgs/{org}/members/-/set_role"
                _user_2: Value = m["user"]
                try:
                    _digest_outcome_2 = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error_3:
                    _digest_outcome_2 = self.soma_caught(_error_3)
                _map_2: Value = {"row_user": _user_2, "_args": _digest_outcome_2.get("value")}
                _by_set_role_opening_outcome: Value
                try:
                    _set_role_opening_outcome = ops.succeeded(
                        await self.app.Orgs._set_role_opening(org, ops.typed(m["email"]))
                    )
                except FAILURES as _error_4:
                    _set_role_opening_outcome = self.soma_caught(_error_4)
                opening_outcome_2 = _set_role_opening_outcome
                _by_set_role_opening_outcome = (
                    self.soma_failure(opening_outcome_2, "message")
                    if ops.entry(opening_outcome_2, "error") is not None
                    and self.soma_failure(opening_outcome_2, "status") < 500
                    else None
                )
                _items: Value = [
                    self.app.Ui.button(
                        _view,
                        "Change role",
                        _text_2,
                        ops.typed(_map_2),
                        ops.typed(_by_set_role_opening_outcome),
                    )
                ]
                _chosen_2: Value
                if ops.eq(ops.entry(team, "owner"), ops.entry(req, "user")):
                    _text_3 = f"/orgs/{org}/members/-/set_owner"
                    _user_3: Value = m["user"]
                    try:
                        _digest_outcome_3 = ops.succeeded(
                            self.app.Ui.digest(ops.typed([m["email"]]))
                        )
                    except FAILURES as _error_5:
                        _digest_outcome_3 = self.soma_caught(_error_5)
                    _chosen_2 = [
                        self.app.Ui.button(
                            _view,
                            "Make owner",
                            _text_3,
                            ops.typed(
                                {"row_user": _user_3, "_args": _digest_outcome_3.get("value")}
                            ),
                        )
                    ]
                else:
                    _chosen_2 = []
                _sum: Value = _items + _chosen_2
                _text_4 = f"/orgs/{org}/members/-/remove_member_2"
                _user_4: Value = m["user"]
                try:
                    _digest_outcome_4 = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error_6:
                    _digest_outcome_4 = self.soma_caught(_error_6)
                _map_3: Value = {"row_user": _user_4, "_args": _digest_outcome_4.get("value")}
                _by_remove_member_opening2_outcome: Value
                try:
                    _remove_member_opening2_outcome = ops.succeeded(
                        await self.app.Orgs._remove_member_opening2(org, ops.typed(m["email"]))
                    )
                except FAILURES as _error_7:
                    _remove_member_opening2_outcome = self.soma_caught(_error_7)
                opening_outcome_3 = _remove_member_opening2_outcome
                _by_remove_member_opening2_outcome = (
                    self.soma_failure(opening_outcome_3, "message")
                    if ops.entry(opening_outcome_3, "error") is not None
                    and self.soma_failure(opening_outcome_3, "status") < 500
                    else None
                )
                _chosen = _sum + [
                    self.app.Ui.button(
                        _view,
                        "Remove",
                        _text_4,
                        ops.typed(_map_3),
                        ops.typed(_by_remove_member_opening2_outcome),
                    )
                ]
            else:
                _chosen = []
            return {"id": _text_5, "cells": _items_2, "buttons": _chosen}

        _parts = _parts + [
            self.app.Ui.table(
                _view,
                "",
                ops.typed(_items_3),
                ops.typed(
                    await std.map_async(
                        _rows_2,
                        Lambda(
                            "m",
                            _step,
                            batched=True,
                            keys=[self.soma_keys_2_member_list, org, is_admin, team, req],
                        ),
                    )
                ),
                "",
                "asc",
                False,
            ),
            self.app.Ui.pager(_view, "", _page, len(_rows) > 25),
        ]
        if is_admin and ops.ne(team["invitations"], []):
            _parts = _parts + [self.app.Ui.heading(_view, "Invitations")]
            _t2_page = _query["t2_page"]
            _t2_matches: list[Value] = [
                i for i in preempt.paced(team["invitations"]) if i["org"] == org
            ]
            _t2_rows: list[Value] = std.take(std.drop(_t2_matches, (_t2_page - 1) * 25), 26)
            if ops.eq(_t2_rows, []) and _t2_page > 1:
                return self.app.Ui.earlier_page(_view, "t2_", _t2_page)
            _parts = _parts + [
                self.app.Ui.table(
                    _view,
                    "t2_",
                    ops.typed(
                        [{"label": "E-mail address", "sort": None}, {"label": "Role", "sort": None}]
                    ),
                    ops.typed(
                        [
                            {
                                "id": "".join([ops.text(i["email"])]),
                                "cells": [
                                    std.typed_display(
                                        "", i["email"], _view["zone"], _view["words"]
                                    ),
                                    std.typed_display("", i["role"], _view["zone"], _view["words"]),
                                ],
                                "buttons": [
                                    self.app.Ui.button(
                                        _view,
                                        "Withdraw",
                                        f"/orgs/{org}/members/-/end_invitation",
                                        ops.typed({"row_email": i["email"]}),
                                    )
                                ],
                            }
                            for i in preempt.paced(std.take(_t2_rows, 25))
                        ]
                    ),
                    "",
                    "asc",
                    False,
                ),
                self.app.Ui.pager(_view, "t2_", _t2_page, len(_t2_rows) > 25),
            ]
        return self.app.Ui.page(
            _view,
            _title,
            ops.typed(
                [
                    (
                        self.app.Ui.notice(_view, "The invitation is on its way.")
                        if ops.eq(_view["done"], "invite")
                        else None
                    )
                ]
                + _parts
            ),
        )

    @handler("_member_list_error", "req: Request", "org: Int", "error: Map")
    async def _member_list_error(
        self: OrgPages, req: Value, org: int, error: dict[str, Value]
    ) -> Value:
        """on _member_list_error(req: Request, org: Int, error: Map) — pages.cell"""
        try:
            _org_frame_outcome = ops.succeeded(await self.org_frame(req, org))
        except FAILURES as _error:
            _org_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            req,
            self.app.codecs.typed(
                (
                    _org_frame_outcome_value
                    if (_org_frame_outcome_value := _org_frame_outcome.get("value")) is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, f"/orgs/{org}/members")

    @handler("_member_list_invite_form", "req: Request", "org: Int", "_form: FormOfInviteInput?")
    async def _member_list_invite_form(
        self: OrgPages, req: Value, org: int, _form: FormOfInviteInput | None = None
    ) -> Value:
        """on _member_list_invite_form(req: Request, org: Int, _form: FormOfInviteInput?) — pages.cell"""
        read_ahead.expect(self.soma_keys__member_list_invite_form, req, org, _form)
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        if is_admin:
            _filled: Value = (
                _form
                if _form is not None
                else std.typed_new_form(None, "FormOfInviteInput", _view["zone"])
            )
            return self.app.Ui.page(
                _view,
                "Invite",
                ops.typed(
                    [
                        self.app.Ui.form(
                            _view,
                            _filled["errors"],
                            std.hidden_fields(_filled),
                            ops.typed(
                                [
                                    self.app.Ui.control(_view, _filled["fields"]["email"]),
                                    self.app.Ui.control(_view, _filled["fields"]["role"]),
                                ]
                            ),
                            "Invite",
                            f"/orgs/{org}/members/-/invite",
                            self.app.Ui.place(_view, f"/orgs/{org}/members", ""),
                            False,
                            ops.typed([]),
                        )
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_invite_get",
        "req: Request",
        "org: Int",
        http_route="GET /orgs/{org}/members/-/invite",
        page="get",
        user=True,
    )
    async def member_list_invite_get(self: OrgPages, req: Value, org: int) -> Value:
        """on member_list_invite_get(req: Request, org: Int) — pages.cell"""
        return await self._member_list_invite_form(req, org, None)

    @handler(
        "member_list_invite_post",
        "req: Request",
        "org: Int",
        "_form: FormOfInviteInput",
        http_route="POST /orgs/{org}/members/-/invite",
        form=True,
        page="post",
        rate_limits=(("Orgs.invite", 50, 86400000, "user", False, ()),),
        user=True,
    )
    async def member_list_invite_post(
        self: OrgPages, req: Value, org: int, _form: FormOfInviteInput
    ) -> Value:
        """on member_list_invite_post(req: Request, org: Int, _form: FormOfInviteInput) — pages.cell"""
        await self.org_frame(req, org)
        await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        if is_admin:
            _entered = self.soma_valid(_form)
            result = await self.app.Orgs.invite(
                req,
                org,
                self.app.codecs.typed(
                    _entered["email"],
                    "String [email, max_length(254)]",
                    "parameter 'email' of 'invite'",
                ),
                _entered["role"],
            )
            return std.redirect_after(
                result, self.app.Ui.back(req, f"/orgs/{org}/members", "", "invite")
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_remove_member_get",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="GET /orgs/{org}/members/-/remove_member",
        page="get",
        user=True,
    )
    async def member_list_remove_member_get(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_remove_member_get(req: Request, org: Int, row_user: String) — pages.cell"""
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        team = await self.app.Orgs.team(org)
        await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.eq(m["user"], ops.entry(req, "user")) and ops.ne(
            m["user"], ops.entry(team, "owner")
        ):
            _show: Value = self.app.Ui.show(
                _view,
                ops.typed(["E-mail address"]),
                ops.typed([std.typed_display("", m["email"], _view["zone"], _view["words"])]),
            )
            _hidden_fields: Value = std.hidden_fields()
            _items: Value = [
                self.app.Ui.text(
                    _view, "".join(["You lose access to ", ops.text(team["name"]), "."])
                )
            ]
            _text = f"/orgs/{org}/members/-/remove_member"
            try:
                _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
            except FAILURES as _error:
                _digest_outcome = self.soma_caught(_error)
            return self.app.Ui.page(
                _view,
                "Leave",
                ops.typed(
                    [
                        _show,
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            _hidden_fields,
                            ops.typed(_items),
                            "Leave",
                            self.app.Ui.address(
                                _text,
                                ops.typed(
                                    {
                                        "row_user": row_user,
                                        "_args": self.app.Ui.shown_digest(
                                            req, ops.typed(_digest_outcome.get("value"))
                                        ),
                                    }
                                ),
                            ),
                            self.app.Ui.place(
                                _view,
                                f"/orgs/{org}/members",
                                "".join(["row-", ops.text(m["user"])]),
                            ),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_remove_member_post",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="POST /orgs/{org}/members/-/remove_member",
        page="post",
        user=True,
    )
    async def member_list_remove_member_post(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_remove_member_post(req: Request, org: Int, row_user: String) — pages.cell"""
        await self.org_frame(req, org)
        team = await self.app.Orgs.team(org)
        await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.eq(m["user"], ops.entry(req, "user")) and ops.ne(
            m["user"], ops.entry(team, "owner")
        ):
            try:
                _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
            except FAILURES as _error:
                _digest_outcome = self.soma_caught(_error)
            if self.app.Ui.has_changed(req, ops.typed(_digest_outcome.get("value"))):
                raise ops.rejected(
                    409, "This has changed since the page was loaded. Check it, and try again."
                )
            result = await self.app.Orgs.remove_member(org, m["email"])
            return std.redirect_after(result, std.redirect("/", f"/orgs/{org}/members", 303))
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "_member_list_set_role_form",
        "req: Request",
        "org: Int",
        "row_user: String",
        "_form: FormOfSetRoleInput?",
    )
    async def _member_list_set_role_form(
        self: OrgPages, req: Value, org: int, row_user: str, _form: FormOfSetRoleInput | None = None
    ) -> Value:
        """on _member_list_set_role_form(req: Request, org: Int, row_user: String, _form: FormOfSetRoleInput?) — pages.cell"""
        read_ahead.expect(self.soma_keys__member_list_set_role_form, req, org, row_user, _form)
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                _filled: Value = (
                    _form
                    if _form is not None
                    else std.typed_new_form(m, "FormOfSetRoleInput", _view["zone"])
                )
                _show: Value = self.app.Ui.show(
                    _view,
                    ops.typed(["E-mail address"]),
                    ops.typed([std.typed_display("", m["email"], _view["zone"], _view["words"])]),
                )
                _errors: Value = _filled["errors"]
                _hidden_fields: Value = std.hidden_fields(_filled)
                _items: Value = [self.app.Ui.control(_view, _filled["fields"]["role"])]
                _text = f"/orgs/{org}/members/-/set_role"
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                return self.app.Ui.page(
                    _view,
                    "Change role",
                    ops.typed(
                        [
                            _show,
                            self.app.Ui.form(
                                _view,
                                ops.typed(_errors),
                                _hidden_fields,
                                ops.typed(_items),
                                "Save",
                                self.app.Ui.address(
                                    _text,
                                    ops.typed(
                                        {
                                            "row_user": row_user,
                                            "_args": self.app.Ui.shown_digest(
                                                req, ops.typed(_digest_outcome.get("value"))
                                            ),
                                        }
                                    ),
                                ),
                                self.app.Ui.place(
                                    _view,
                                    f"/orgs/{org}/members",
                                    "".join(["row-", ops.text(m["user"])]),
                                ),
                                False,
                                ops.typed([]),
                            ),
                        ]
                    ),
                )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_set_role_get",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="GET /orgs/{org}/members/-/set_role",
        page="get",
        user=True,
    )
    async def member_list_set_role_get(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_set_role_get(req: Request, org: Int, row_user: String) — pages.cell"""
        return await self._member_list_set_role_form(req, org, row_user, None)

    @handler(
        "member_list_set_role_post",
        "req: Request",
        "org: Int",
        "row_user: String",
        "_form: FormOfSetRoleInput",
        http_route="POST /orgs/{org}/members/-/set_role",
        form=True,
        page="post",
        user=True,
    )
    async def member_list_set_role_post(
        self: OrgPages, req: Value, org: int, row_user: str, _form: FormOfSetRoleInput
    ) -> Value:
        """on member_list_set_role_post(req: Request, org: Int, row_user: String, _form: FormOfSetRoleInput) — pages.cell"""
        await self.org_frame(req, org)
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                if self.app.Ui.has_changed(req, ops.typed(_digest_outcome.get("value"))):
                    raise ops.rejected(
                        409, "This has changed since the page was loaded. Check it, and try again."
                    )
                _entered = self.soma_valid(
                    self.soma_binding(std.typed_bind_form("FormOfSetRoleInput", _form, m))
                )
                result = await self.app.Orgs.set_role(org, m["email"], _entered["role"])
                return std.redirect_after(
                    result,
                    self.app.Ui.back(
                        req, f"/orgs/{org}/members", "".join(["row-", ops.text(m["user"])]), ""
                    ),
                )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_set_owner_get",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="GET /orgs/{org}/members/-/set_owner",
        page="get",
        user=True,
    )
    async def member_list_set_owner_get(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_set_owner_get(req: Request, org: Int, row_user: String) — pages.cell"""
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                if ops.eq(ops.entry(team, "owner"), ops.entry(req, "user")):
                    _show: Value = self.app.Ui.show(
                        _view,
                        ops.typed(["E-mail address"]),
                        ops.typed(
                            [std.typed_display("", m["email"], _view["zone"], _view["words"])]
                        ),
                    )
                    _hidden_fields: Value = std.hidden_fields()
                    _items: Value = [
                        self.app.Ui.text(
                            _view,
                            "".join(
                                [
                                    "You stay an admin. Only the new owner can hand ",
                                    ops.text(team["name"]),
                                    " back.",
                                ]
                            ),
                        )
                    ]
                    _text = f"/orgs/{org}/members/-/set_owner"
                    try:
                        _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                    except FAILURES as _error:
                        _digest_outcome = self.soma_caught(_error)
                    return self.app.Ui.page(
                        _view,
                        "Make owner",
                        ops.typed(
                            [
                                _show,
                                self.app.Ui.form(
                                    _view,
                                    ops.typed([]),
                                    _hidden_fields,
                                    ops.typed(_items),
                                    "Make owner",
                                    self.app.Ui.address(
                                        _text,
                                        ops.typed(
                                            {
                                                "row_user": row_user,
                                                "_args": self.app.Ui.shown_digest(
                                                    req, ops.typed(_digest_outcome.get("value"))
                                                ),
                                            }
                                        ),
                                    ),
                                    self.app.Ui.place(
                                        _view,
                                        f"/orgs/{org}/members",
                                        "".join(["row-", ops.text(m["user"])]),
                                    ),
                                    False,
                                    ops.typed([]),
                                ),
                            ]
                        ),
                    )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_set_owner_post",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="POST /orgs/{org}/members/-/set_owner",
        page="post",
        user=True,
    )
    async def member_list_set_owner_post(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_set_owner_post(req: Request, org: Int, row_user: String) — pages.cell"""
        await self.org_frame(req, org)
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                if ops.eq(ops.entry(team, "owner"), ops.entry(req, "user")):
                    try:
                        _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                    except FAILURES as _error:
                        _digest_outcome = self.soma_caught(_error)
                    if self.app.Ui.has_changed(req, ops.typed(_digest_outcome.get("value"))):
                        raise ops.rejected(
                            409,
                            "This has changed since the page was loaded. Check it, and try again.",
                        )
                    result = await self.app.Orgs.set_owner(req, org, m["email"])
                    return std.redirect_after(
                        result,
                        self.app.Ui.back(
                            req, f"/orgs/{org}/members", "".join(["row-", ops.text(m["user"])]), ""
                        ),
                    )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_remove_member_2_get",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="GET /orgs/{org}/members/-/remove_member_2",
        page="get",
        user=True,
    )
    async def member_list_remove_member_2_get(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_remove_member_2_get(req: Request, org: Int, row_user: String) — pages.cell"""
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                _show: Value = self.app.Ui.show(
                    _view,
                    ops.typed(["E-mail address"]),
                    ops.typed([std.typed_display("", m["email"], _view["zone"], _view["words"])]),
                )
                _hidden_fields: Value = std.hidden_fields()
                _items: Value = [
                    self.app.Ui.text(
                        _view,
                        "".join(["This member loses access to ", ops.text(team["name"]), "."]),
                    )
                ]
                _text = f"/orgs/{org}/members/-/remove_member_2"
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                return self.app.Ui.page(
                    _view,
                    "Remove",
                    ops.typed(
                        [
                            _show,
                            self.app.Ui.form(
                                _view,
                                ops.typed([]),
                                _hidden_fields,
                                ops.typed(_items),
                                "Remove",
                                self.app.Ui.address(
                                    _text,
                                    ops.typed(
                                        {
                                            "row_user": row_user,
                                            "_args": self.app.Ui.shown_digest(
                                                req, ops.typed(_digest_outcome.get("value"))
                                            ),
                                        }
                                    ),
                                ),
                                self.app.Ui.place(
                                    _view,
                                    f"/orgs/{org}/members",
                                    "".join(["row-", ops.text(m["user"])]),
                                ),
                                True,
                                ops.typed([]),
                            ),
                        ]
                    ),
                )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_remove_member_2_post",
        "req: Request",
        "org: Int",
        "row_user: String",
        http_route="POST /orgs/{org}/members/-/remove_member_2",
        page="post",
        user=True,
    )
    async def member_list_remove_member_2_post(
        self: OrgPages, req: Value, org: int, row_user: str
    ) -> Value:
        """on member_list_remove_member_2_post(req: Request, org: Int, row_user: String) — pages.cell"""
        await self.org_frame(req, org)
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                if self.app.Ui.has_changed(req, ops.typed(_digest_outcome.get("value"))):
                    raise ops.rejected(
                        409, "This has changed since the page was loaded. Check it, and try again."
                    )
                result = await self.app.Orgs.remove_member(org, m["email"])
                return std.redirect_after(
                    result,
                    self.app.Ui.back(
                        req, f"/orgs/{org}/members", "".join(["row-", ops.text(m["user"])]), ""
                    ),
                )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_end_invitation_get",
        "req: Request",
        "org: Int",
        "row_email: String",
        http_route="GET /orgs/{org}/members/-/end_invitation",
        page="get",
        user=True,
    )
    async def member_list_end_invitation_get(
        self: OrgPages, req: Value, org: int, row_email: str
    ) -> Value:
        """on member_list_end_invitation_get(req: Request, org: Int, row_email: String) — pages.cell"""
        _view = self.app.Ui.view(req, await self.org_frame(req, org))
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        if is_admin and ops.ne(team["invitations"], []):
            _matches: list[Value] = std.take(
                [
                    i
                    for i in preempt.paced(team["invitations"])
                    if i["org"] == org
                    if ops.eq(i["email"], row_email)
                ],
                2,
            )
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            return self.app.Ui.page(
                _view,
                "Withdraw",
                ops.typed(
                    [
                        self.app.Ui.show(
                            _view,
                            ops.typed(["E-mail address"]),
                            ops.typed(
                                [std.typed_display("", i["email"], _view["zone"], _view["words"])]
                            ),
                        ),
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            std.hidden_fields(),
                            ops.typed([]),
                            "Withdraw",
                            self.app.Ui.address(
                                f"/orgs/{org}/members/-/end_invitation",
                                ops.typed({"row_email": row_email}),
                            ),
                            self.app.Ui.place(
                                _view,
                                f"/orgs/{org}/members",
                                "".join(["row-t2_", ops.text(i["email"])]),
                            ),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "member_list_end_invitation_post",
        "req: Request",
        "org: Int",
        "row_email: String",
        http_route="POST /orgs/{org}/members/-/end_invitation",
        page="post",
        user=True,
    )
    async def member_list_end_invitation_post(
        self: OrgPages, req: Value, org: int, row_email: str
    ) -> Value:
        """on member_list_end_invitation_post(req: Request, org: Int, row_email: String) — pages.cell"""
        await self.org_frame(req, org)
        team = await self.app.Orgs.team(org)
        is_admin = await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
        if is_admin and ops.ne(team["invitations"], []):
            _matches: list[Value] = std.take(
                [
                    i
                    for i in preempt.paced(team["invitations"])
                    if i["org"] == org
                    if ops.eq(i["email"], row_email)
                ],
                2,
            )
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            result = await self.app.Orgs.end_invitation(org, i["email"])
            return std.redirect_after(
                result,
                self.app.Ui.back(
                    req, f"/orgs/{org}/members", "".join(["row-t2_", ops.text(i["email"])]), ""
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_org_frame(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value
    ) -> Value:
        if not soma_rows[self.app.Orgs.orgs].has(org):
            raise ops.rejected(404, "You are not a member of this organisation, or it is deleted.")
        menu: list[Value] = [
            self.app.Ui.link("Notes", f"/orgs/{org}"),
            self.app.Ui.link("Members", f"/orgs/{org}/members"),
        ]
        if self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user")):
            menu = menu + [self.app.Ui.link("Settings", f"/orgs/{org}/settings")]
        return self.app.codecs.typed(
            {
                "name": self.app.Orgs.soma_straight_visible_org(soma_rows, org)["name"],
                "menu": menu + self.app.AccountPages.account_frame()["menu"],
            },
            "Frame",
            "result of 'org_frame'",
        )

    def soma_straight_member_list(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, _filters: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        _query: Value = (
            _filters_value
            if (_filters_value := ops.entry(_filters, "value")) is not None
            else {
                "page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 'page' of 'MemberListQuery'"
                ),
                "t2_page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 't2_page' of 'MemberListQuery'"
                ),
            }
        )
        _title: str = "Member list"
        _parts: list[Value] = []
        team = self.app.Orgs.soma_straight_team(soma_rows, org)
        is_admin = self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        _title = "Members"
        if is_admin:
            _parts = _parts + [
                self.app.Ui.button(_view, "Invite", f"/orgs/{org}/members/-/invite", ops.typed({}))
            ]
        _page = _query["page"]
        _matches: list[Value] = [m for m in preempt.paced(team["members"]) if m["org"] == org]
        _rows: list[Value] = std.take(std.drop(_matches, (_page - 1) * 25), 26)
        if ops.eq(_rows, []) and _page > 1:
            return self.app.Ui.earlier_page(_view, "", _page)
        _items_3: Value = [
            {"label": "E-mail address", "sort": None},
            {"label": "Role", "sort": None},
        ]
        _rows_2: Value = std.take(_rows, 25)

        def _step(m: Value) -> Value:
            _text_5 = "".join([ops.text(m["user"])])
            _items_2: Value = [
                std.typed_display("", m["email"], _view["zone"], _view["words"]),
                std.typed_display(
                    "",
                    (
                        "Owner"
                        if ops.eq(m["user"], ops.entry(team, "owner"))
                        else std.typed_display("", m["role"])
                    ),
                    _view["zone"],
                    _view["words"],
                ),
            ]
            _chosen: Value
            if ops.eq(m["user"], ops.entry(req, "user")) and ops.ne(
                m["user"], ops.entry(team, "owner")
            ):
                _text = f"/orgs/{org}/members/-/remove_member"
                _user: Value = m["user"]
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                _map: Value = {"row_user": _user, "_args": _digest_outcome.get("value")}
                _by_remove_member_opening_outcome: Value
                try:
                    _remove_member_opening_outcome = ops.succeeded(
                        self.app.Orgs.soma_straight__remove_member_opening(
                            soma_rows, org, m["email"]
                        )
                    )
                except FAILURES as _error_2:
                    _remove_member_opening_outcome = self.soma_caught(_error_2)
                opening_outcome = _remove_member_opening_outcome
                _by_remove_member_opening_outcome = (
                    self.soma_failure(opening_outcome, "message")
                    if ops.entry(opening_outcome, "error") is not None
                    and self.soma_failure(opening_outcome, "status") < 500
                    else None
                )
                _chosen = [
                    self.app.Ui.button(
                        _view,
                        "Leave",
                        _text,
                        ops.typed(_map),
                        ops.typed(_by_remove_member_opening_outcome),
                    )
                ]
            elif is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                _text_2 = f"/orgs/{org}/members/-/set_role"
                _user_2: Value = m["user"]
                try:
                    _digest_outcome_2 = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error_3:
                    _digest_outcome_2 = self.soma_caught(_error_3)
                _map_2: Value = {"row_user": _user_2, "_args": _digest_outcome_2.get("value")}
                _by_set_role_opening_outcome: Value
                try:
                    _set_role_opening_outcome = ops.succeeded(
                        self.app.Orgs.soma_straight__set_role_opening(soma_rows, org, m["email"])
                    )
                except FAILURES as _error_4:
                    _set_role_opening_outcome = self.soma_caught(_error_4)
                opening_outcome_2 = _set_role_opening_outcome
                _by_set_role_opening_outcome = (
                    self.soma_failure(opening_outcome_2, "message")
                    if ops.entry(opening_outcome_2, "error") is not None
                    and self.soma_failure(opening_outcome_2, "status") < 500
                    else None
                )
                _items: Value = [
                    self.app.Ui.button(
                        _view,
                        "Change role",
                        _text_2,
                        ops.typed(_map_2),
                        ops.typed(_by_set_role_opening_outcome),
                    )
                ]
                _chosen_2: Value
                if ops.eq(ops.entry(team, "owner"), ops.entry(req, "user")):
                    _text_3 = f"/orgs/{org}/members/-/set_owner"
                    _user_3: Value = m["user"]
                    try:
                        _digest_outcome_3 = ops.succeeded(
                            self.app.Ui.digest(ops.typed([m["email"]]))
                        )
                    except FAILURES as _error_5:
                        _digest_outcome_3 = self.soma_caught(_error_5)
                    _chosen_2 = [
                        self.app.Ui.button(
                            _view,
                            "Make owner",
                            _text_3,
                            ops.typed(
                                {"row_user": _user_3, "_args": _digest_outcome_3.get("value")}
                            ),
                        )
                    ]
                else:
                    _chosen_2 = []
                _sum: Value = _items + _chosen_2
                _text_4 = f"/orgs/{org}/members/-/remove_member_2"
                _user_4: Value = m["user"]
                try:
                    _digest_outcome_4 = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error_6:
                    _digest_outcome_4 = self.soma_caught(_error_6)
                _map_3: Value = {"row_user": _user_4, "_args": _digest_outcome_4.get("value")}
                _by_remove_member_opening2_outcome: Value
                try:
                    _remove_member_opening2_outcome = ops.succeeded(
                        self.app.Orgs.soma_straight__remove_member_opening2(
                            soma_rows, org, m["email"]
                        )
                    )
                except FAILURES as _error_7:
                    _remove_member_opening2_outcome = self.soma_caught(_error_7)
                opening_outcome_3 = _remove_member_opening2_outcome
                _by_remove_member_opening2_outcome = (
                    self.soma_failure(opening_outcome_3, "message")
                    if ops.entry(opening_outcome_3, "error") is not None
                    and self.soma_failure(opening_outcome_3, "status") < 500
                    else None
                )
                _chosen = _sum + [
                    self.app.Ui.button(
                        _view,
                        "Remove",
                        _text_4,
                        ops.typed(_map_3),
                        ops.typed(_by_remove_member_opening2_outcome),
                    )
                ]
            else:
                _chosen = []
            return {"id": _text_5, "cells": _items_2, "buttons": _chosen}

        _parts = _parts + [
            self.app.Ui.table(
                _view,
                "",
                ops.typed(_items_3),
                ops.typed(std.map(_rows_2, Lambda("m", _step))),
                "",
                "asc",
                False,
            ),
            self.app.Ui.pager(_view, "", _page, len(_rows) > 25),
        ]
        if is_admin and ops.ne(team["invitations"], []):
            _parts = _parts + [self.app.Ui.heading(_view, "Invitations")]
            _t2_page = _query["t2_page"]
            _t2_matches: list[Value] = [
                i for i in preempt.paced(team["invitations"]) if i["org"] == org
            ]
            _t2_rows: list[Value] = std.take(std.drop(_t2_matches, (_t2_page - 1) * 25), 26)
            if ops.eq(_t2_rows, []) and _t2_page > 1:
                return self.app.Ui.earlier_page(_view, "t2_", _t2_page)
            _parts = _parts + [
                self.app.Ui.table(
                    _view,
                    "t2_",
                    ops.typed(
                        [{"label": "E-mail address", "sort": None}, {"label": "Role", "sort": None}]
                    ),
                    ops.typed(
                        [
                            {
                                "id": "".join([ops.text(i["email"])]),
                                "cells": [
                                    std.typed_display(
                                        "", i["email"], _view["zone"], _view["words"]
                                    ),
                                    std.typed_display("", i["role"], _view["zone"], _view["words"]),
                                ],
                                "buttons": [
                                    self.app.Ui.button(
                                        _view,
                                        "Withdraw",
                                        f"/orgs/{org}/members/-/end_invitation",
                                        ops.typed({"row_email": i["email"]}),
                                    )
                                ],
                            }
                            for i in preempt.paced(std.take(_t2_rows, 25))
                        ]
                    ),
                    "",
                    "asc",
                    False,
                ),
                self.app.Ui.pager(_view, "t2_", _t2_page, len(_t2_rows) > 25),
            ]
        return self.app.Ui.page(
            _view,
            _title,
            ops.typed(
                [
                    (
                        self.app.Ui.notice(_view, "The invitation is on its way.")
                        if ops.eq(_view["done"], "invite")
                        else None
                    )
                ]
                + _parts
            ),
        )

    def soma_straight__member_list_invite_form(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        self.app.Orgs.soma_straight_team(soma_rows, org)
        is_admin = self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        if is_admin:
            _filled: Value = (
                _form
                if _form is not None
                else std.typed_new_form(None, "FormOfInviteInput", _view["zone"])
            )
            return self.app.Ui.page(
                _view,
                "Invite",
                ops.typed(
                    [
                        self.app.Ui.form(
                            _view,
                            _filled["errors"],
                            std.hidden_fields(_filled),
                            ops.typed(
                                [
                                    self.app.Ui.control(_view, _filled["fields"]["email"]),
                                    self.app.Ui.control(_view, _filled["fields"]["role"]),
                                ]
                            ),
                            "Invite",
                            f"/orgs/{org}/members/-/invite",
                            self.app.Ui.place(_view, f"/orgs/{org}/members", ""),
                            False,
                            ops.typed([]),
                        )
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_member_list_invite_get(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value
    ) -> Value:
        return self.soma_straight__member_list_invite_form(soma_rows, req, org, None)

    def soma_straight_member_list_remove_member_get(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, row_user: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        team = self.app.Orgs.soma_straight_team(soma_rows, org)
        self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.eq(m["user"], ops.entry(req, "user")) and ops.ne(
            m["user"], ops.entry(team, "owner")
        ):
            _show: Value = self.app.Ui.show(
                _view,
                ops.typed(["E-mail address"]),
                ops.typed([std.typed_display("", m["email"], _view["zone"], _view["words"])]),
            )
            _hidden_fields: Value = std.hidden_fields()
            _items: Value = [
                self.app.Ui.text(
                    _view, "".join(["You lose access to ", ops.text(team["name"]), "."])
                )
            ]
            _text = f"/orgs/{org}/members/-/remove_member"
            try:
                _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
            except FAILURES as _error:
                _digest_outcome = self.soma_caught(_error)
            return self.app.Ui.page(
                _view,
                "Leave",
                ops.typed(
                    [
                        _show,
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            _hidden_fields,
                            ops.typed(_items),
                            "Leave",
                            self.app.Ui.address(
                                _text,
                                ops.typed(
                                    {
                                        "row_user": row_user,
                                        "_args": self.app.Ui.shown_digest(
                                            req, ops.typed(_digest_outcome.get("value"))
                                        ),
                                    }
                                ),
                            ),
                            self.app.Ui.place(
                                _view,
                                f"/orgs/{org}/members",
                                "".join(["row-", ops.text(m["user"])]),
                            ),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight__member_list_set_role_form(
        self: OrgPages,
        soma_rows: std.Snapshot,
        req: Value,
        org: Value,
        row_user: Value,
        _form: Value = None,
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        team = self.app.Orgs.soma_straight_team(soma_rows, org)
        is_admin = self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                _filled: Value = (
                    _form
                    if _form is not None
                    else std.typed_new_form(m, "FormOfSetRoleInput", _view["zone"])
                )
                _show: Value = self.app.Ui.show(
                    _view,
                    ops.typed(["E-mail address"]),
                    ops.typed([std.typed_display("", m["email"], _view["zone"], _view["words"])]),
                )
                _errors: Value = _filled["errors"]
                _hidden_fields: Value = std.hidden_fields(_filled)
                _items: Value = [self.app.Ui.control(_view, _filled["fields"]["role"])]
                _text = f"/orgs/{org}/members/-/set_role"
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                return self.app.Ui.page(
                    _view,
                    "Change role",
                    ops.typed(
                        [
                            _show,
                            self.app.Ui.form(
                                _view,
                                ops.typed(_errors),
                                _hidden_fields,
                                ops.typed(_items),
                                "Save",
                                self.app.Ui.address(
                                    _text,
                                    ops.typed(
                                        {
                                            "row_user": row_user,
                                            "_args": self.app.Ui.shown_digest(
                                                req, ops.typed(_digest_outcome.get("value"))
                                            ),
                                        }
                                    ),
                                ),
                                self.app.Ui.place(
                                    _view,
                                    f"/orgs/{org}/members",
                                    "".join(["row-", ops.text(m["user"])]),
                                ),
                                False,
                                ops.typed([]),
                            ),
                        ]
                    ),
                )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_member_list_set_role_get(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, row_user: Value
    ) -> Value:
        return self.soma_straight__member_list_set_role_form(soma_rows, req, org, row_user, None)

    def soma_straight_member_list_set_owner_get(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, row_user: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        team = self.app.Orgs.soma_straight_team(soma_rows, org)
        is_admin = self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                if ops.eq(ops.entry(team, "owner"), ops.entry(req, "user")):
                    _show: Value = self.app.Ui.show(
                        _view,
                        ops.typed(["E-mail address"]),
                        ops.typed(
                            [std.typed_display("", m["email"], _view["zone"], _view["words"])]
                        ),
                    )
                    _hidden_fields: Value = std.hidden_fields()
                    _items: Value = [
                        self.app.Ui.text(
                            _view,
                            "".join(
                                [
                                    "You stay an admin. Only the new owner can hand ",
                                    ops.text(team["name"]),
                                    " back.",
                                ]
                            ),
                        )
                    ]
                    _text = f"/orgs/{org}/members/-/set_owner"
                    try:
                        _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                    except FAILURES as _error:
                        _digest_outcome = self.soma_caught(_error)
                    return self.app.Ui.page(
                        _view,
                        "Make owner",
                        ops.typed(
                            [
                                _show,
                                self.app.Ui.form(
                                    _view,
                                    ops.typed([]),
                                    _hidden_fields,
                                    ops.typed(_items),
                                    "Make owner",
                                    self.app.Ui.address(
                                        _text,
                                        ops.typed(
                                            {
                                                "row_user": row_user,
                                                "_args": self.app.Ui.shown_digest(
                                                    req, ops.typed(_digest_outcome.get("value"))
                                                ),
                                            }
                                        ),
                                    ),
                                    self.app.Ui.place(
                                        _view,
                                        f"/orgs/{org}/members",
                                        "".join(["row-", ops.text(m["user"])]),
                                    ),
                                    False,
                                    ops.typed([]),
                                ),
                            ]
                        ),
                    )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_member_list_remove_member_2_get(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, row_user: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        team = self.app.Orgs.soma_straight_team(soma_rows, org)
        is_admin = self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        _matches: list[Value] = std.take(
            [
                m
                for m in preempt.paced(team["members"])
                if m["org"] == org
                if ops.eq(m["user"], row_user)
            ],
            2,
        )
        _match: Value = std.first(_matches)
        if _match is None:
            raise ops.rejected(404, "This no longer exists.")
        if len(_matches) > 1:
            raise ops.rejected(404, "This no longer exists.")
        m = _match
        if ops.ne(m["user"], ops.entry(req, "user")) or ops.eq(m["user"], ops.entry(team, "owner")):
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                _show: Value = self.app.Ui.show(
                    _view,
                    ops.typed(["E-mail address"]),
                    ops.typed([std.typed_display("", m["email"], _view["zone"], _view["words"])]),
                )
                _hidden_fields: Value = std.hidden_fields()
                _items: Value = [
                    self.app.Ui.text(
                        _view,
                        "".join(["This member loses access to ", ops.text(team["name"]), "."]),
                    )
                ]
                _text = f"/orgs/{org}/members/-/remove_member_2"
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([m["email"]])))
                except FAILURES as _error:
                    _digest_outcome = self.soma_caught(_error)
                return self.app.Ui.page(
                    _view,
                    "Remove",
                    ops.typed(
                        [
                            _show,
                            self.app.Ui.form(
                                _view,
                                ops.typed([]),
                                _hidden_fields,
                                ops.typed(_items),
                                "Remove",
                                self.app.Ui.address(
                                    _text,
                                    ops.typed(
                                        {
                                            "row_user": row_user,
                                            "_args": self.app.Ui.shown_digest(
                                                req, ops.typed(_digest_outcome.get("value"))
                                            ),
                                        }
                                    ),
                                ),
                                self.app.Ui.place(
                                    _view,
                                    f"/orgs/{org}/members",
                                    "".join(["row-", ops.text(m["user"])]),
                                ),
                                True,
                                ops.typed([]),
                            ),
                        ]
                    ),
                )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_member_list_end_invitation_get(
        self: OrgPages, soma_rows: std.Snapshot, req: Value, org: Value, row_email: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.soma_straight_org_frame(soma_rows, req, org))
        team = self.app.Orgs.soma_straight_team(soma_rows, org)
        is_admin = self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user"))
        if is_admin and ops.ne(team["invitations"], []):
            _matches: list[Value] = std.take(
                [
                    i
                    for i in preempt.paced(team["invitations"])
                    if i["org"] == org
                    if ops.eq(i["email"], row_email)
                ],
                2,
            )
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            return self.app.Ui.page(
                _view,
                "Withdraw",
                ops.typed(
                    [
                        self.app.Ui.show(
                            _view,
                            ops.typed(["E-mail address"]),
                            ops.typed(
                                [std.typed_display("", i["email"], _view["zone"], _view["words"])]
                            ),
                        ),
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            std.hidden_fields(),
                            ops.typed([]),
                            "Withdraw",
                            self.app.Ui.address(
                                f"/orgs/{org}/members/-/end_invitation",
                                ops.typed({"row_email": row_email}),
                            ),
                            self.app.Ui.place(
                                _view,
                                f"/orgs/{org}/members",
                                "".join(["row-t2_", ops.text(i["email"])]),
                            ),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_keys_org_frame(
        self: OrgPages, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.key(self.app.Orgs.orgs, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Orgs.soma_keys_visible_org, org)

    def soma_keys_member_list(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        _filters: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_2_member_list(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        org: Value,
        is_admin: Value,
        team: Value,
        req: Value,
        m: Value,
    ) -> None:
        if ops.eq(m["user"], ops.entry(req, "user")) and ops.ne(
            m["user"], ops.entry(team, "owner")
        ):
            soma_keys.call(self.app.Orgs.soma_keys__remove_member_opening, org, None)
        else:
            if is_admin and ops.ne(m["user"], ops.entry(team, "owner")):
                soma_keys.call(self.app.Orgs.soma_keys__set_role_opening, org, None)
                soma_keys.call(self.app.Orgs.soma_keys__remove_member_opening2, org, None)

    def soma_keys__member_list_error(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)

    def soma_keys__member_list_invite_form(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_member_list_invite_get(
        self: OrgPages, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__member_list_invite_form, req, org, None)

    def soma_keys_member_list_invite_post(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Orgs.soma_keys_invite, req, org, None, None)

    def soma_keys_member_list_remove_member_get(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_member_list_remove_member_post(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Orgs.soma_keys_remove_member, org, None)

    def soma_keys__member_list_set_role_form(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_member_list_set_role_get(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys__member_list_set_role_form, req, org, None, None)

    def soma_keys_member_list_set_role_post(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Orgs.soma_keys_set_role, org, None, None)

    def soma_keys_member_list_set_owner_get(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_member_list_set_owner_post(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Orgs.soma_keys_set_owner, None, org, None)

    def soma_keys_member_list_remove_member_2_get(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_member_list_remove_member_2_post(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_user: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Orgs.soma_keys_remove_member, org, None)

    def soma_keys_member_list_end_invitation_get(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_email: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_member_list_end_invitation_post(
        self: OrgPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_email: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_team, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
