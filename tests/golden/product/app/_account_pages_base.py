"""The specifications, queries and helper methods of `account_pages.py`."""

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
from .types import (
    FormOfChangeEmailInput,
    FormOfChangePasswordInput,
    FormOfCreateOrgInput,
    FormOfDeleteAccountInput,
    FormOfHomeQuery,
    FormOfRequestEmailChangeInput,
)
lazy from .account_pages import AccountPages
lazy from .program import App

_PLANS = std.PlanFile(globals(), "_account_pages_plans.json")


class _AccountPagesBase(Cell):
    """The specifications and helper methods of cell AccountPages."""

    soma_name = "AccountPages"
    soma_rejected_to = {
        "home": "_home_error",
        "account_page": "_account_page_error",
        "email_page": "_email_page_error",
        "home_accept_post": "_home_error",
        "home_end_invitation_get": "_home_error",
        "home_end_invitation_post": "_home_error",
        "home_create_org_get": "_home_error",
        "home_create_org_post": "_home_create_org_form",
        "account_page_logout_post": "_account_page_error",
        "account_page_request_email_change_get": "_account_page_error",
        "account_page_request_email_change_post": "_account_page_request_email_change_form",
        "account_page_change_password_get": "_account_page_error",
        "account_page_change_password_post": "_account_page_change_password_form",
        "account_page_delete_account_get": "_account_page_error",
        "account_page_delete_account_post": "_account_page_delete_account_form",
        "email_page_change_email_get": "_email_page_error",
        "email_page_change_email_post": "_email_page_change_email_form",
    }
    soma_loops = (
        "account_frame",
        "home",
        "account_page",
        "email_page",
        "_home_error",
        "home_accept_post",
        "home_end_invitation_get",
        "home_end_invitation_post",
        "_home_create_org_form",
        "home_create_org_get",
        "home_create_org_post",
        "_account_page_error",
        "account_page_logout_post",
        "_account_page_request_email_change_form",
        "account_page_request_email_change_get",
        "account_page_request_email_change_post",
        "_account_page_change_password_form",
        "account_page_change_password_get",
        "account_page_change_password_post",
        "_account_page_delete_account_form",
        "account_page_delete_account_get",
        "account_page_delete_account_post",
        "_email_page_error",
        "_email_page_change_email_form",
        "email_page_change_email_get",
        "email_page_change_email_post",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "account_frame": {"responses": ("200 text/html",), "inner": True, "changes": False},
        "home": {
            "responses": ("200 text/html", "303", "401", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "accounts": "req.user",
                "invitations": "",
                "members": "req.user",
                "orgs": "",
            },
            "runs_as": "caller",
            "sources": {"_filters": ("query", "")},
            "read_plan": (_PLANS.read_plan("AccountPages.home"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "account_page": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("AccountPages.account_page"), {}),
            "straight_line": True,
            "changes": False,
        },
        "email_page": {"responses": ("200 text/html",), "requests": ("_req",), "changes": False},
        "_home_error": {
            "responses": ("200 text/html",),
            "requests": ("req",),
            "inner": True,
            "changes": False,
        },
        "home_accept_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "accounts": "req.user",
                "invitations": "",
                "members": "req.user",
                "orgs": "",
            },
            "runs_as": "caller",
            "sources": {"row_org": ("query", "row_org")},
        },
        "home_end_invitation_get": {
            "responses": ("200 text/html", "401", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "accounts": "req.user",
                "invitations": "",
                "members": "req.user",
                "orgs": "",
            },
            "runs_as": "caller",
            "sources": {"row_org": ("query", "row_org")},
            "read_plan": (_PLANS.read_plan("AccountPages.home_end_invitation_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "home_end_invitation_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "accounts": "req.user",
                "invitations": "",
                "members": "req.user",
                "orgs": "",
            },
            "runs_as": "caller",
            "sources": {"row_org": ("query", "row_org")},
        },
        "_home_create_org_form": {
            "responses": ("200 text/html", "401", "404"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "home_create_org_get": {
            "responses": ("200 text/html", "401", "404"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "accounts": "req.user",
                "invitations": "",
                "members": "req.user",
                "orgs": "",
            },
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("AccountPages.home_create_org_get"), {}),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "home_create_org_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401", "404", "422"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {
                "accounts": "req.user",
                "invitations": "",
                "members": "req.user",
                "orgs": "",
            },
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_account_page_error": {
            "responses": ("200 text/html",),
            "requests": ("req",),
            "inner": True,
            "changes": False,
        },
        "account_page_logout_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
        },
        "_account_page_request_email_change_form": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "account_page_request_email_change_get": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "read_plan": (
                _PLANS.read_plan("AccountPages.account_page_request_email_change_get"),
                {},
            ),
            "straight_line": True,
            "changes": False,
        },
        "account_page_request_email_change_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401", "403"),
            "requests": ("req",),
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_account_page_change_password_form": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "account_page_change_password_get": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("AccountPages.account_page_change_password_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "account_page_change_password_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401", "403", "422"),
            "requests": ("req",),
            "rolls_back_on_error": True,
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_account_page_delete_account_form": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "account_page_delete_account_get": {
            "responses": ("200 text/html", "401"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"accounts": "req.user"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("AccountPages.account_page_delete_account_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "account_page_delete_account_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "401", "403", "409"),
            "requests": ("req",),
            "affinity": {
                "accounts": "req.user",
                "orgs": "req.user",
                "invitations": "",
                "token_hashes": "",
                "email_changes": "req.user",
            },
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_email_page_error": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "_email_page_change_email_form": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "inner": True,
            "changes": False,
        },
        "email_page_change_email_get": {
            "responses": ("200 text/html",),
            "requests": ("_req",),
            "changes": False,
        },
        "email_page_change_email_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "400", "401", "409"),
            "requests": ("_req",),
            "affinity": {
                "email_changes": "_req.user",
                "accounts": "_req.user",
                "invitations": "",
                "token_hashes": "",
            },
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
    }
    app: App

    def soma_query_home_rows(self: AccountPages, _matches: Value, _page: Value) -> Value:
        """table — pages.cell"""
        return std.as_query(_matches).drop((_page - 1) * 25).take(26)

    def soma_query_home_t2_rows(self: AccountPages, _t2_matches: Value, _t2_page: Value) -> Value:
        """table — pages.cell"""
        return std.as_query(_t2_matches).drop((_t2_page - 1) * 25).take(26)

    def soma_query_home_accept_post_matches(
        self: AccountPages, invited: Value, row_org: Value
    ) -> Value:
        """button — pages.cell"""
        return (
            std.as_query(invited)
            .filter(
                Lambda("i", lambda i: i["org"] == row_org),
                condition=std.Comparison(".org:Int", "==", row_org),
            )
            .take(2)
        )

    def soma_query_home_end_invitation_get_matches(
        self: AccountPages, invited: Value, row_org: Value
    ) -> Value:
        """button — pages.cell"""
        return (
            std.as_query(invited)
            .filter(
                Lambda("i", lambda i: i["org"] == row_org),
                condition=std.Comparison(".org:Int", "==", row_org),
            )
            .take(2)
        )

    @handler(
        "home",
        "req: Request",
        "_filters: FormOfHomeQuery",
        http_route="GET /",
        page="get",
        user=True,
    )
    async def home(self: AccountPages, req: Value, _filters: FormOfHomeQuery) -> Value:
        """on home(req: Request, _filters: FormOfHomeQuery) — pages.cell"""
        _view = self.app.Ui.view(req, self.account_frame())
        _query: Value = (
            _filters_value
            if (_filters_value := ops.entry(_filters, "value")) is not None
            else {
                "page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 'page' of 'HomeQuery'"
                ),
                "t2_page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 't2_page' of 'HomeQuery'"
                ),
            }
        )
        _title: str = "Home"
        _parts: list[Value] = []
        invited = await self.app.Orgs._query_1_my_invitations(req)
        joined = await self.app.Orgs._query_1_my_orgs(req)
        _title = "Your organisations"
        if ops.ne(await std.as_query(joined).run_async(), []):
            _page = _query["page"]
            _matches = joined
            _rows: list[Value] = await self.soma_query_home_rows(_matches, _page).run_async()
            if ops.eq(_rows, []) and _page > 1:
                return self.app.Ui.earlier_page(_view, "", _page)
            _parts = _parts + [
                self.app.Ui.table(
                    _view,
                    "",
                    ops.typed([{"label": "Name", "sort": None}]),
                    ops.typed(
                        [
                            {
                                "id": "".join([str(o["id"])]),
                                "cells": [
                                    std.typed_display(
                                        "",
                                        self.app.Ui.link(
                                            o["name"], "".join(["/orgs/", str(o["id"])])
                                        ),
                                        _view["zone"],
                                        _view["words"],
                                    )
                                ],
                                "buttons": [],
                            }
                            for o in preempt.paced(std.take(_rows, 25))
                        ]
                    ),
                    "",
                    "asc",
                    False,
                ),
                self.app.Ui.pager(_view, "", _page, len(_rows) > 25),
            ]
        if ops.ne(await std.as_query(invited).run_async(), []):
            _parts = _parts + [self.app.Ui.heading(_view, "Invitations")]
            _t2_page = _query["t2_page"]
            _t2_matches = invited
            _t2_rows: list[Value] = await self.soma_query_home_t2_rows(
                _t2_matches, _t2_page
            ).run_async()
            if ops.eq(_t2_rows, []) and _t2_page > 1:
                return self.app.Ui.earlier_page(_view, "t2_", _t2_page)
            _items_3: Value = [
                {"label": "Organisation", "sort": None},
                {"label": "Role", "sort": None},
            ]
            _t2_rows_2: Value = std.take(_t2_rows, 25)

            async def _step(i: Value) -> Value:
                _text = "".join([str(i["org"])])
                _items_2: Value = [
                    std.typed_display("", i["org_name"], _view["zone"], _view["words"]),
                    std.typed_display("", i["role"], _view["zone"], _view["words"]),
                ]
                _map: Value = {"row_org": i["org"]}
                _by_accept_opening_outcome: Value
                try:
                    _accept_opening_outcome = ops.succeeded(
                        await self.app.Orgs._accept_opening(req, i["org"])
                    )
                except FAILURES as _error:
                    _accept_opening_outcome = self.soma_caught(_error)
                opening_outcome = _accept_opening_outcome
                _by_accept_opening_outcome = (
                    self.soma_failure(opening_outcome, "message")
                    if ops.entry(opening_outcome, "error") is not None
                    and self.soma_failure(opening_outcome, "status") < 500
                    else None
                )
                _items: Value = [
                    self.app.Ui.post_button(
                        _view,
                        "Accept",
                        "/-/accept",
                        ops.typed(_map),
                        ops.typed(_by_accept_opening_outcome),
                    )
                ]
                _org = i["org"]
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([i["email"]])))
                except FAILURES as _error_2:
                    _digest_outcome = self.soma_caught(_error_2)
                return {
                    "id": _text,
                    "cells": _items_2,
                    "buttons": _items
                    + [
                        self.app.Ui.button(
                            _view,
                            "Decline",
                            "/-/end_invitation",
                            ops.typed({"row_org": _org, "_args": _digest_outcome.get("value")}),
                        )
                    ],
                }

            _parts = _parts + [
                self.app.Ui.table(
                    _view,
                    "t2_",
                    ops.typed(_items_3),
                    ops.typed(
                        await std.map_async(
                            _t2_rows_2,
                            Lambda("i", _step, keys=[self.soma_keys_2_home, req], rehearsed=True),
                        )
                    ),
                    "",
                    "asc",
                    False,
                ),
                self.app.Ui.pager(_view, "t2_", _t2_page, len(_t2_rows) > 25),
            ]
        _parts = _parts + [self.app.Ui.heading(_view, "New organisation")]
        _create_org_form: Value = std.typed_new_form(None, "FormOfCreateOrgInput", _view["zone"])
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _create_org_form["errors"],
                std.hidden_fields(_create_org_form),
                ops.typed([self.app.Ui.control(_view, _create_org_form["fields"]["name"])]),
                "Create",
                "/-/create_org",
                None,
                False,
                ops.typed([]),
            )
        ]
        return self.app.Ui.page(_view, _title, _parts)

    @handler("account_page", "req: Request", http_route="GET /account", page="get", user=True)
    async def account_page(self: AccountPages, req: Value) -> Value:
        """on account_page(req: Request) — pages.cell"""
        _view = self.app.Ui.view(req, self.account_frame())
        _title: str = "Account page"
        _parts: list[Value] = []
        _title = "Your account"
        me = await self.app.Accounts.me(req)
        _parts = _parts + [
            self.app.Ui.show(
                _view,
                ops.typed(["E-mail address"]),
                ops.typed([std.typed_display("", me["email"], _view["zone"], _view["words"])]),
            )
        ]
        _parts = _parts + [
            self.app.Ui.post_button(_view, "Log out", "/account/-/logout", ops.typed({}))
        ]
        _parts = _parts + [
            self.app.Ui.button(
                _view, "Change address", "/account/-/request_email_change", ops.typed({})
            )
        ]
        _parts = _parts + [
            self.app.Ui.button(
                _view, "Change password", "/account/-/change_password", ops.typed({})
            )
        ]
        _parts = _parts + [
            self.app.Ui.button(_view, "Delete account", "/account/-/delete_account", ops.typed({}))
        ]
        return self.app.Ui.page(
            _view,
            _title,
            ops.typed(
                [
                    (
                        self.app.Ui.notice(_view, "A link is on its way to your new address.")
                        if ops.eq(_view["done"], "request_email_change")
                        else None
                    ),
                    (
                        self.app.Ui.notice(
                            _view, "Your password has changed. Other devices are logged out."
                        )
                        if ops.eq(_view["done"], "change_password")
                        else None
                    ),
                ]
                + _parts
            ),
        )

    @handler("email_page", "_req: Request", http_route="GET /email", page="get", user=True)
    def email_page(self: AccountPages, _req: Value) -> Value:
        """on email_page(_req: Request) — pages.cell"""
        _view = self.app.Ui.view(_req, self.account_frame())
        _title: str = "Email page"
        _parts: list[Value] = []
        _title = "Confirm your new address"
        _parts = _parts + [
            std.markup("<p>You will log in with the address that has received this link.</p>")
        ]
        _change_email_form: Value = std.typed_new_form(
            None, "FormOfChangeEmailInput", _view["zone"]
        )
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _change_email_form["errors"],
                std.hidden_fields(_change_email_form),
                ops.typed(
                    [
                        self.app.Ui.control(_view, _change_email_form["fields"]["email"]),
                        self.app.Ui.control(_view, _change_email_form["fields"]["token"]),
                    ]
                ),
                "Confirm",
                "/email/-/change_email",
                None,
                False,
                ops.typed(["email", "token"]),
            )
        ]
        return self.app.Ui.page(_view, _title, _parts)

    @handler("_home_error", "req: Request", "error: Map")
    def _home_error(self: AccountPages, req: Value, error: dict[str, Value]) -> Value:
        """on _home_error(req: Request, error: Map) — pages.cell"""
        try:
            _account_frame_outcome = ops.succeeded(self.account_frame())
        except FAILURES as _error:
            _account_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            req,
            self.app.codecs.typed(
                (
                    _account_frame_outcome_value
                    if (_account_frame_outcome_value := _account_frame_outcome.get("value"))
                    is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/")

    @handler(
        "home_accept_post",
        "req: Request",
        "row_org: Int",
        http_route="POST /-/accept",
        page="post",
        user=True,
    )
    async def home_accept_post(self: AccountPages, req: Value, row_org: int) -> Value:
        """on home_accept_post(req: Request, row_org: Int) — pages.cell"""
        self.account_frame()
        invited = await self.app.Orgs._query_2_my_invitations(req)
        await self.app.Orgs.my_orgs(req)
        if ops.ne(await std.as_query(invited).run_async(), []):
            _matches: list[Value] = await self.soma_query_home_accept_post_matches(
                invited, row_org
            ).run_async()
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            result = await self.app.Orgs.accept(req, i["org"])
            return std.redirect_after(
                result, std.redirect("".join(["/orgs/", str(i["org"])]), "/", 303)
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "home_end_invitation_get",
        "req: Request",
        "row_org: Int",
        http_route="GET /-/end_invitation",
        page="get",
        user=True,
    )
    async def home_end_invitation_get(self: AccountPages, req: Value, row_org: int) -> Value:
        """on home_end_invitation_get(req: Request, row_org: Int) — pages.cell"""
        _view = self.app.Ui.view(req, self.account_frame())
        invited = await self.app.Orgs._query_3_my_invitations(req)
        await self.app.Orgs.my_orgs(req)
        if ops.ne(await std.as_query(invited).run_async(), []):
            _matches: list[Value] = await self.soma_query_home_end_invitation_get_matches(
                invited, row_org
            ).run_async()
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            _show: Value = self.app.Ui.show(
                _view,
                ops.typed(["Organisation"]),
                ops.typed([std.typed_display("", i["org_name"], _view["zone"], _view["words"])]),
            )
            _hidden_fields: Value = std.hidden_fields()
            try:
                _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([i["email"]])))
            except FAILURES as _error:
                _digest_outcome = self.soma_caught(_error)
            return self.app.Ui.page(
                _view,
                "Decline",
                ops.typed(
                    [
                        _show,
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            _hidden_fields,
                            ops.typed([]),
                            "Decline",
                            self.app.Ui.address(
                                "/-/end_invitation",
                                ops.typed(
                                    {
                                        "row_org": row_org,
                                        "_args": self.app.Ui.shown_digest(
                                            req, ops.typed(_digest_outcome.get("value"))
                                        ),
                                    }
                                ),
                            ),
                            self.app.Ui.place(_view, "/", "".join(["row-t2_", str(i["org"])])),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "home_end_invitation_post",
        "req: Request",
        "row_org: Int",
        http_route="POST /-/end_invitation",
        page="post",
        user=True,
    )
    async def home_end_invitation_post(self: AccountPages, req: Value, row_org: int) -> Value:
        """on home_end_invitation_post(req: Request, row_org: Int) — pages.cell"""
        self.account_frame()
        invited = await self.app.Orgs._query_4_my_invitations(req)
        await self.app.Orgs.my_orgs(req)
        if ops.ne(await std.as_query(invited).run_async(), []):
            _matches: list[Value] = await self.soma_query_home_end_invitation_get_matches(
                invited, row_org
            ).run_async()
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            try:
                _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([i["email"]])))
            except FAILURES as _error:
                _digest_outcome = self.soma_caught(_error)
            if self.app.Ui.has_changed(req, ops.typed(_digest_outcome.get("value"))):
                raise ops.rejected(
                    409, "This has changed since the page was loaded. Check it, and try again."
                )
            result = await self.app.Orgs.end_invitation(i["org"], i["email"])
            return std.redirect_after(
                result, self.app.Ui.back(req, "/", "".join(["row-t2_", str(i["org"])]), "")
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler("_home_create_org_form", "req: Request", "_form: FormOfCreateOrgInput?")
    async def _home_create_org_form(
        self: AccountPages, req: Value, _form: FormOfCreateOrgInput | None = None
    ) -> Value:
        """on _home_create_org_form(req: Request, _form: FormOfCreateOrgInput?) — pages.cell"""
        read_ahead.expect(self.soma_keys__home_create_org_form, req, _form)
        _view = self.app.Ui.view(req, self.account_frame())
        await self.app.Orgs.my_invitations(req)
        await self.app.Orgs.my_orgs(req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfCreateOrgInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "New organisation",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["name"])]),
                        "Save",
                        "/-/create_org",
                        self.app.Ui.place(_view, "/", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    @handler(
        "home_create_org_get", "req: Request", http_route="GET /-/create_org", page="get", user=True
    )
    async def home_create_org_get(self: AccountPages, req: Value) -> Value:
        """on home_create_org_get(req: Request) — pages.cell"""
        return await self._home_create_org_form(req, None)

    @handler(
        "home_create_org_post",
        "req: Request",
        "_form: FormOfCreateOrgInput",
        http_route="POST /-/create_org",
        form=True,
        page="post",
        rate_limits=(("Orgs.create_org", 20, 86400000, "user", False, ()),),
        user=True,
    )
    async def home_create_org_post(
        self: AccountPages, req: Value, _form: FormOfCreateOrgInput
    ) -> Value:
        """on home_create_org_post(req: Request, _form: FormOfCreateOrgInput) — pages.cell"""
        self.account_frame()
        await self.app.Orgs.my_invitations(req)
        await self.app.Orgs.my_orgs(req)
        _entered = self.soma_valid(_form)
        result = await self.app.Orgs.create_org(
            req,
            self.app.codecs.typed(
                _entered["name"],
                "String [min_length(1), max_length(80)]",
                "parameter 'name' of 'create_org'",
            ),
        )
        return std.redirect_after(
            result, std.redirect("".join(["/orgs/", str(result["id"])]), "/", 303)
        )

    @handler("_account_page_error", "req: Request", "error: Map")
    def _account_page_error(self: AccountPages, req: Value, error: dict[str, Value]) -> Value:
        """on _account_page_error(req: Request, error: Map) — pages.cell"""
        try:
            _account_frame_outcome = ops.succeeded(self.account_frame())
        except FAILURES as _error:
            _account_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            req,
            self.app.codecs.typed(
                (
                    _account_frame_outcome_value
                    if (_account_frame_outcome_value := _account_frame_outcome.get("value"))
                    is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/account")

    @handler(
        "account_page_logout_post",
        "req: Request",
        http_route="POST /account/-/logout",
        page="post",
        user=True,
    )
    async def account_page_logout_post(self: AccountPages, req: Value) -> Value:
        """on account_page_logout_post(req: Request) — pages.cell"""
        self.account_frame()
        await self.app.Accounts.me(req)
        result = self.app.Accounts.logout()
        return std.redirect_after(result, std.redirect("/login", "/account", 303))

    @handler(
        "_account_page_request_email_change_form",
        "req: Request",
        "_form: FormOfRequestEmailChangeInput?",
    )
    async def _account_page_request_email_change_form(
        self: AccountPages, req: Value, _form: FormOfRequestEmailChangeInput | None = None
    ) -> Value:
        """on _account_page_request_email_change_form(req: Request, _form: FormOfRequestEmailChangeInput?) — pages.cell"""
        _view = self.app.Ui.view(req, self.account_frame())
        await self.app.Accounts.me(req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestEmailChangeInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Change address",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Change address",
                        "/account/-/request_email_change",
                        self.app.Ui.place(_view, "/account", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    @handler(
        "account_page_request_email_change_get",
        "req: Request",
        http_route="GET /account/-/request_email_change",
        page="get",
        user=True,
    )
    async def account_page_request_email_change_get(self: AccountPages, req: Value) -> Value:
        """on account_page_request_email_change_get(req: Request) — pages.cell"""
        return await self._account_page_request_email_change_form(req, None)

    @handler(
        "account_page_request_email_change_post",
        "req: Request",
        "_form: FormOfRequestEmailChangeInput",
        http_route="POST /account/-/request_email_change",
        form=True,
        page="post",
        rate_limits=(("Accounts.request_email_change", 10, 3600000, "user", False, ()),),
        user=True,
    )
    async def account_page_request_email_change_post(
        self: AccountPages, req: Value, _form: FormOfRequestEmailChangeInput
    ) -> Value:
        """on account_page_request_email_change_post(req: Request, _form: FormOfRequestEmailChangeInput) — pages.cell"""
        self.account_frame()
        await self.app.Accounts.me(req)
        _entered = self.soma_valid(_form)
        result = await self.app.Accounts.request_email_change(
            req,
            self.app.codecs.typed(
                _entered["email"],
                "String [email, max_length(254)]",
                "parameter 'email' of 'request_email_change'",
            ),
            self.app.codecs.typed(
                _entered["password"],
                "String [min_length(1), max_length(200)]",
                "parameter 'password' of 'request_email_change'",
            ),
        )
        return std.redirect_after(
            result, self.app.Ui.back(req, "/account", "", "request_email_change")
        )

    @handler(
        "_account_page_change_password_form", "req: Request", "_form: FormOfChangePasswordInput?"
    )
    async def _account_page_change_password_form(
        self: AccountPages, req: Value, _form: FormOfChangePasswordInput | None = None
    ) -> Value:
        """on _account_page_change_password_form(req: Request, _form: FormOfChangePasswordInput?) — pages.cell"""
        _view = self.app.Ui.view(req, self.account_frame())
        await self.app.Accounts.me(req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfChangePasswordInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Change password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["current_password"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Change password",
                        "/account/-/change_password",
                        self.app.Ui.place(_view, "/account", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    @handler(
        "account_page_change_password_get",
        "req: Request",
        http_route="GET /account/-/change_password",
        page="get",
        user=True,
    )
    async def account_page_change_password_get(self: AccountPages, req: Value) -> Value:
        """on account_page_change_password_get(req: Request) — pages.cell"""
        return await self._account_page_change_password_form(req, None)

    @handler(
        "account_page_change_password_post",
        "req: Request",
        "_form: FormOfChangePasswordInput",
        http_route="POST /account/-/change_password",
        form=True,
        page="post",
        rate_limits=(("Accounts.change_password", 10, 3600000, "user", False, ()),),
        user=True,
    )
    async def account_page_change_password_post(
        self: AccountPages, req: Value, _form: FormOfChangePasswordInput
    ) -> Value:
        """on account_page_change_password_post(req: Request, _form: FormOfChangePasswordInput) — pages.cell"""
        self.account_frame()
        await self.app.Accounts.me(req)
        _entered = self.soma_valid(_form)
        result = await self.app.Accounts.change_password(
            req,
            self.app.codecs.typed(
                _entered["current_password"],
                "String [min_length(1), max_length(200)]",
                "parameter 'current_password' of 'change_password'",
            ),
            self.app.codecs.typed(
                _entered["password"],
                "String [min_length(8), max_length(200)]",
                "parameter 'password' of 'change_password'",
            ),
        )
        return std.redirect_after(result, self.app.Ui.back(req, "/account", "", "change_password"))

    @handler(
        "_account_page_delete_account_form", "req: Request", "_form: FormOfDeleteAccountInput?"
    )
    async def _account_page_delete_account_form(
        self: AccountPages, req: Value, _form: FormOfDeleteAccountInput | None = None
    ) -> Value:
        """on _account_page_delete_account_form(req: Request, _form: FormOfDeleteAccountInput?) — pages.cell"""
        _view = self.app.Ui.view(req, self.account_frame())
        await self.app.Accounts.me(req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfDeleteAccountInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Delete account",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.text(
                                    _view,
                                    "You lose your account and all memberships for good. Your notes stay.",
                                ),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Delete account",
                        "/account/-/delete_account",
                        self.app.Ui.place(_view, "/account", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    @handler(
        "account_page_delete_account_get",
        "req: Request",
        http_route="GET /account/-/delete_account",
        page="get",
        user=True,
    )
    async def account_page_delete_account_get(self: AccountPages, req: Value) -> Value:
        """on account_page_delete_account_get(req: Request) — pages.cell"""
        return await self._account_page_delete_account_form(req, None)

    @handler(
        "account_page_delete_account_post",
        "req: Request",
        "_form: FormOfDeleteAccountInput",
        http_route="POST /account/-/delete_account",
        form=True,
        page="post",
        rate_limits=(("Accounts.delete_account", 10, 3600000, "user", False, ()),),
        user=True,
    )
    async def account_page_delete_account_post(
        self: AccountPages, req: Value, _form: FormOfDeleteAccountInput
    ) -> Value:
        """on account_page_delete_account_post(req: Request, _form: FormOfDeleteAccountInput) — pages.cell"""
        self.account_frame()
        await self.app.Accounts.me(req)
        _entered = self.soma_valid(_form)
        result = await self.app.Accounts.delete_account(
            req,
            self.app.codecs.typed(
                _entered["password"],
                "String [min_length(1), max_length(200)]",
                "parameter 'password' of 'delete_account'",
            ),
        )
        return std.redirect_after(result, std.redirect("/login", "/account", 303))

    @handler("_email_page_error", "_req: Request", "error: Map")
    def _email_page_error(self: AccountPages, _req: Value, error: dict[str, Value]) -> Value:
        """on _email_page_error(_req: Request, error: Map) — pages.cell"""
        try:
            _account_frame_outcome = ops.succeeded(self.account_frame())
        except FAILURES as _error:
            _account_frame_outcome = self.soma_caught(_error)
        _view = self.app.Ui.view(
            _req,
            self.app.codecs.typed(
                (
                    _account_frame_outcome_value
                    if (_account_frame_outcome_value := _account_frame_outcome.get("value"))
                    is not None
                    else {}
                ),
                "Frame",
                "parameter 'frame' of 'view'",
            ),
        )
        return self.app.Ui.error_page(_view, error, "/email")

    @handler("_email_page_change_email_form", "_req: Request", "_form: FormOfChangeEmailInput?")
    def _email_page_change_email_form(
        self: AccountPages, _req: Value, _form: FormOfChangeEmailInput | None = None
    ) -> Value:
        """on _email_page_change_email_form(_req: Request, _form: FormOfChangeEmailInput?) — pages.cell"""
        _view = self.app.Ui.view(_req, self.account_frame())
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfChangeEmailInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Confirm your new address",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["token"]),
                            ]
                        ),
                        "Confirm",
                        "/email/-/change_email",
                        self.app.Ui.place(_view, "/email", ""),
                        False,
                        ops.typed(["email", "token"]),
                    )
                ]
            ),
        )

    @handler(
        "email_page_change_email_get",
        "_req: Request",
        http_route="GET /email/-/change_email",
        page="get",
        user=True,
    )
    def email_page_change_email_get(self: AccountPages, _req: Value) -> Value:
        """on email_page_change_email_get(_req: Request) — pages.cell"""
        return self._email_page_change_email_form(_req, None)

    @handler(
        "email_page_change_email_post",
        "_req: Request",
        "_form: FormOfChangeEmailInput",
        http_route="POST /email/-/change_email",
        form=True,
        page="post",
        user=True,
    )
    async def email_page_change_email_post(
        self: AccountPages, _req: Value, _form: FormOfChangeEmailInput
    ) -> Value:
        """on email_page_change_email_post(_req: Request, _form: FormOfChangeEmailInput) — pages.cell"""
        self.account_frame()
        _entered = self.soma_valid(_form)
        result = await self.app.Accounts.change_email(
            _req,
            self.app.codecs.typed(
                _entered["email"],
                "String [email, max_length(254)]",
                "parameter 'email' of 'change_email'",
            ),
            _entered["token"],
        )
        return std.redirect_after(result, std.redirect("/account", "/email", 303))

    def soma_straight_home(
        self: AccountPages, soma_rows: std.Snapshot, req: Value, _filters: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        _query: Value = (
            _filters_value
            if (_filters_value := ops.entry(_filters, "value")) is not None
            else {
                "page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 'page' of 'HomeQuery'"
                ),
                "t2_page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 't2_page' of 'HomeQuery'"
                ),
            }
        )
        _title: str = "Home"
        _parts: list[Value] = []
        invited = self.app.Orgs.soma_straight__query_1_my_invitations(soma_rows, req)
        joined = self.app.Orgs.soma_straight__query_1_my_orgs(soma_rows, req)
        _title = "Your organisations"
        if ops.ne(std.as_query(joined).run(), []):
            _page = _query["page"]
            _matches = joined
            _rows: list[Value] = self.soma_query_home_rows(_matches, _page).run()
            if ops.eq(_rows, []) and _page > 1:
                return self.app.Ui.earlier_page(_view, "", _page)
            _parts = _parts + [
                self.app.Ui.table(
                    _view,
                    "",
                    ops.typed([{"label": "Name", "sort": None}]),
                    ops.typed(
                        [
                            {
                                "id": "".join([str(o["id"])]),
                                "cells": [
                                    std.typed_display(
                                        "",
                                        self.app.Ui.link(
                                            o["name"], "".join(["/orgs/", str(o["id"])])
                                        ),
                                        _view["zone"],
                                        _view["words"],
                                    )
                                ],
                                "buttons": [],
                            }
                            for o in preempt.paced(std.take(_rows, 25))
                        ]
                    ),
                    "",
                    "asc",
                    False,
                ),
                self.app.Ui.pager(_view, "", _page, len(_rows) > 25),
            ]
        if ops.ne(std.as_query(invited).run(), []):
            _parts = _parts + [self.app.Ui.heading(_view, "Invitations")]
            _t2_page = _query["t2_page"]
            _t2_matches = invited
            _t2_rows: list[Value] = self.soma_query_home_t2_rows(_t2_matches, _t2_page).run()
            if ops.eq(_t2_rows, []) and _t2_page > 1:
                return self.app.Ui.earlier_page(_view, "t2_", _t2_page)
            _items_3: Value = [
                {"label": "Organisation", "sort": None},
                {"label": "Role", "sort": None},
            ]
            _t2_rows_2: Value = std.take(_t2_rows, 25)

            def _step(i: Value) -> Value:
                _text = "".join([str(i["org"])])
                _items_2: Value = [
                    std.typed_display("", i["org_name"], _view["zone"], _view["words"]),
                    std.typed_display("", i["role"], _view["zone"], _view["words"]),
                ]
                _map: Value = {"row_org": i["org"]}
                _by_accept_opening_outcome: Value
                try:
                    _accept_opening_outcome = ops.succeeded(
                        self.app.Orgs.soma_straight__accept_opening(soma_rows, req, i["org"])
                    )
                except FAILURES as _error:
                    _accept_opening_outcome = self.soma_caught(_error)
                opening_outcome = _accept_opening_outcome
                _by_accept_opening_outcome = (
                    self.soma_failure(opening_outcome, "message")
                    if ops.entry(opening_outcome, "error") is not None
                    and self.soma_failure(opening_outcome, "status") < 500
                    else None
                )
                _items: Value = [
                    self.app.Ui.post_button(
                        _view,
                        "Accept",
                        "/-/accept",
                        ops.typed(_map),
                        ops.typed(_by_accept_opening_outcome),
                    )
                ]
                _org = i["org"]
                try:
                    _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([i["email"]])))
                except FAILURES as _error_2:
                    _digest_outcome = self.soma_caught(_error_2)
                return {
                    "id": _text,
                    "cells": _items_2,
                    "buttons": _items
                    + [
                        self.app.Ui.button(
                            _view,
                            "Decline",
                            "/-/end_invitation",
                            ops.typed({"row_org": _org, "_args": _digest_outcome.get("value")}),
                        )
                    ],
                }

            _parts = _parts + [
                self.app.Ui.table(
                    _view,
                    "t2_",
                    ops.typed(_items_3),
                    ops.typed(std.map(_t2_rows_2, Lambda("i", _step))),
                    "",
                    "asc",
                    False,
                ),
                self.app.Ui.pager(_view, "t2_", _t2_page, len(_t2_rows) > 25),
            ]
        _parts = _parts + [self.app.Ui.heading(_view, "New organisation")]
        _create_org_form: Value = std.typed_new_form(None, "FormOfCreateOrgInput", _view["zone"])
        _parts = _parts + [
            self.app.Ui.form(
                _view,
                _create_org_form["errors"],
                std.hidden_fields(_create_org_form),
                ops.typed([self.app.Ui.control(_view, _create_org_form["fields"]["name"])]),
                "Create",
                "/-/create_org",
                None,
                False,
                ops.typed([]),
            )
        ]
        return self.app.Ui.page(_view, _title, _parts)

    def soma_straight_account_page(
        self: AccountPages, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        _title: str = "Account page"
        _parts: list[Value] = []
        _title = "Your account"
        me = self.app.Accounts.soma_straight_me(soma_rows, req)
        _parts = _parts + [
            self.app.Ui.show(
                _view,
                ops.typed(["E-mail address"]),
                ops.typed([std.typed_display("", me["email"], _view["zone"], _view["words"])]),
            )
        ]
        _parts = _parts + [
            self.app.Ui.post_button(_view, "Log out", "/account/-/logout", ops.typed({}))
        ]
        _parts = _parts + [
            self.app.Ui.button(
                _view, "Change address", "/account/-/request_email_change", ops.typed({})
            )
        ]
        _parts = _parts + [
            self.app.Ui.button(
                _view, "Change password", "/account/-/change_password", ops.typed({})
            )
        ]
        _parts = _parts + [
            self.app.Ui.button(_view, "Delete account", "/account/-/delete_account", ops.typed({}))
        ]
        return self.app.Ui.page(
            _view,
            _title,
            ops.typed(
                [
                    (
                        self.app.Ui.notice(_view, "A link is on its way to your new address.")
                        if ops.eq(_view["done"], "request_email_change")
                        else None
                    ),
                    (
                        self.app.Ui.notice(
                            _view, "Your password has changed. Other devices are logged out."
                        )
                        if ops.eq(_view["done"], "change_password")
                        else None
                    ),
                ]
                + _parts
            ),
        )

    def soma_straight_home_end_invitation_get(
        self: AccountPages, soma_rows: std.Snapshot, req: Value, row_org: Value
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        invited = self.app.Orgs.soma_straight__query_3_my_invitations(soma_rows, req)
        self.app.Orgs.soma_straight_my_orgs(soma_rows, req)
        if ops.ne(std.as_query(invited).run(), []):
            _matches: list[Value] = self.soma_query_home_end_invitation_get_matches(
                invited, row_org
            ).run()
            _match: Value = std.first(_matches)
            if _match is None:
                raise ops.rejected(404, "This no longer exists.")
            if len(_matches) > 1:
                raise ops.rejected(404, "This no longer exists.")
            i = _match
            _show: Value = self.app.Ui.show(
                _view,
                ops.typed(["Organisation"]),
                ops.typed([std.typed_display("", i["org_name"], _view["zone"], _view["words"])]),
            )
            _hidden_fields: Value = std.hidden_fields()
            try:
                _digest_outcome = ops.succeeded(self.app.Ui.digest(ops.typed([i["email"]])))
            except FAILURES as _error:
                _digest_outcome = self.soma_caught(_error)
            return self.app.Ui.page(
                _view,
                "Decline",
                ops.typed(
                    [
                        _show,
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            _hidden_fields,
                            ops.typed([]),
                            "Decline",
                            self.app.Ui.address(
                                "/-/end_invitation",
                                ops.typed(
                                    {
                                        "row_org": row_org,
                                        "_args": self.app.Ui.shown_digest(
                                            req, ops.typed(_digest_outcome.get("value"))
                                        ),
                                    }
                                ),
                            ),
                            self.app.Ui.place(_view, "/", "".join(["row-t2_", str(i["org"])])),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight__home_create_org_form(
        self: AccountPages, soma_rows: std.Snapshot, req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        self.app.Orgs.soma_straight_my_invitations(soma_rows, req)
        self.app.Orgs.soma_straight_my_orgs(soma_rows, req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfCreateOrgInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "New organisation",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed([self.app.Ui.control(_view, _filled["fields"]["name"])]),
                        "Save",
                        "/-/create_org",
                        self.app.Ui.place(_view, "/", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    def soma_straight_home_create_org_get(
        self: AccountPages, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        return self.soma_straight__home_create_org_form(soma_rows, req, None)

    def soma_straight__account_page_request_email_change_form(
        self: AccountPages, soma_rows: std.Snapshot, req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        self.app.Accounts.soma_straight_me(soma_rows, req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfRequestEmailChangeInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Change address",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["email"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Change address",
                        "/account/-/request_email_change",
                        self.app.Ui.place(_view, "/account", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    def soma_straight_account_page_request_email_change_get(
        self: AccountPages, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        return self.soma_straight__account_page_request_email_change_form(soma_rows, req, None)

    def soma_straight__account_page_change_password_form(
        self: AccountPages, soma_rows: std.Snapshot, req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        self.app.Accounts.soma_straight_me(soma_rows, req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfChangePasswordInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Change password",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["current_password"]),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Change password",
                        "/account/-/change_password",
                        self.app.Ui.place(_view, "/account", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    def soma_straight_account_page_change_password_get(
        self: AccountPages, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        return self.soma_straight__account_page_change_password_form(soma_rows, req, None)

    def soma_straight__account_page_delete_account_form(
        self: AccountPages, soma_rows: std.Snapshot, req: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(req, self.account_frame())
        self.app.Accounts.soma_straight_me(soma_rows, req)
        _filled: Value = (
            _form
            if _form is not None
            else std.typed_new_form(None, "FormOfDeleteAccountInput", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "Delete account",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.text(
                                    _view,
                                    "You lose your account and all memberships for good. Your notes stay.",
                                ),
                                self.app.Ui.control(_view, _filled["fields"]["password"]),
                            ]
                        ),
                        "Delete account",
                        "/account/-/delete_account",
                        self.app.Ui.place(_view, "/account", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    def soma_straight_account_page_delete_account_get(
        self: AccountPages, soma_rows: std.Snapshot, req: Value
    ) -> Value:
        return self.soma_straight__account_page_delete_account_form(soma_rows, req, None)

    def soma_keys_home(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _filters: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_my_invitations, req)

    def soma_keys_2_home(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value, i: Value
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys__accept_opening, req, i["org"])

    def soma_keys_account_page(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)

    def soma_keys_home_accept_post(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        row_org: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_my_invitations, req)
        soma_keys.call(self.app.Orgs.soma_keys_accept, req, None)

    def soma_keys_home_end_invitation_get(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        row_org: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_my_invitations, req)

    def soma_keys_home_end_invitation_post(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        row_org: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_my_invitations, req)

    def soma_keys__home_create_org_form(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_my_invitations, req)

    def soma_keys_home_create_org_get(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__home_create_org_form, req, None)

    def soma_keys_home_create_org_post(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_my_invitations, req)
        soma_keys.call(self.app.Orgs.soma_keys_create_org, req, None)

    def soma_keys_account_page_logout_post(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)

    def soma_keys__account_page_request_email_change_form(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)

    def soma_keys_account_page_request_email_change_get(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__account_page_request_email_change_form, req, None)

    def soma_keys_account_page_request_email_change_post(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)
        soma_keys.call(self.app.Accounts.soma_keys_request_email_change, req, None, None)

    def soma_keys__account_page_change_password_form(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)

    def soma_keys_account_page_change_password_get(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__account_page_change_password_form, req, None)

    def soma_keys__account_page_delete_account_form(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)

    def soma_keys_account_page_delete_account_get(
        self: AccountPages, soma_keys: read_ahead.KeyCollector, req: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__account_page_delete_account_form, req, None)

    def soma_keys_account_page_delete_account_post(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_me, req)
        soma_keys.call(self.app.Accounts.soma_keys_delete_account, req, None)

    def soma_keys_email_page_change_email_post(
        self: AccountPages,
        soma_keys: read_ahead.KeyCollector,
        _req: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.Accounts.soma_keys_change_email, _req, None, None)
