"""The specifications, queries and helper methods of `note_pages.py`."""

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
from .types import FormOfDraft, FormOfNoteListQuery
lazy from .note_pages import NotePages
lazy from .program import App

_PLANS = std.PlanFile(globals(), "_note_pages_plans.json")


class _NotePagesBase(Cell):
    """The specifications and helper methods of cell NotePages."""

    soma_name = "NotePages"
    soma_rejected_to = {
        "note_list": "_note_list_error",
        "org_settings": "_org_settings_error",
        "note_list_add_note_get": "_note_list_error",
        "note_list_add_note_post": "_note_list_add_note_form",
        "note_list_replace_note_get": "_note_list_error",
        "note_list_replace_note_post": "_note_list_replace_note_form",
        "note_list_delete_note_get": "_note_list_error",
        "note_list_delete_note_post": "_note_list_error",
        "org_settings_delete_org_get": "_org_settings_error",
        "org_settings_delete_org_post": "_org_settings_error",
    }
    soma_loops = (
        "note_list",
        "org_settings",
        "_note_list_error",
        "_note_list_add_note_form",
        "note_list_add_note_get",
        "note_list_add_note_post",
        "_note_list_replace_note_form",
        "note_list_replace_note_get",
        "note_list_replace_note_post",
        "note_list_delete_note_get",
        "note_list_delete_note_post",
        "_org_settings_error",
        "org_settings_delete_org_get",
        "org_settings_delete_org_post",
    )
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_handler_facts = {
        "note_list": {
            "responses": ("200 text/html", "303", "404", "422"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "notes": "org", "accounts": ""},
            "runs_as": "caller",
            "sources": {"_filters": ("query", "")},
            "read_plan": (
                _PLANS.read_plan("NotePages.note_list"),
                {
                    "contains": std.contains,
                    "lowercase": std.lowercase,
                    "search_operand": std.search_operand,
                    "starts_with": std.starts_with,
                },
            ),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "org_settings": {
            "responses": ("200 text/html", "403", "404"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("NotePages.org_settings"), {}),
            "straight_line": True,
            "changes": False,
        },
        "_note_list_error": {
            "responses": ("200 text/html", "404"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_note_list_add_note_form": {
            "responses": ("200 text/html", "404"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "note_list_add_note_get": {
            "responses": ("200 text/html", "404"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("NotePages.note_list_add_note_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "note_list_add_note_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "422"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "notes": ""},
            "runs_as": "caller",
            "sources": {"_form": ("body", "_form")},
        },
        "_note_list_replace_note_form": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "note_list_replace_note_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "notes": "row_id"},
            "runs_as": "caller",
            "sources": {"row_id": ("query", "row_id")},
            "read_plan": (_PLANS.read_plan("NotePages.note_list_replace_note_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "note_list_replace_note_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409", "422"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "notes": "row_id"},
            "runs_as": "caller",
            "sources": {"row_id": ("query", "row_id"), "_form": ("body", "_form")},
        },
        "note_list_delete_note_get": {
            "responses": ("200 text/html", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "notes": "row_id"},
            "runs_as": "caller",
            "sources": {"row_id": ("query", "row_id")},
            "read_plan": (_PLANS.read_plan("NotePages.note_list_delete_note_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "note_list_delete_note_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org", "notes": "row_id"},
            "runs_as": "caller",
            "sources": {"row_id": ("query", "row_id")},
        },
        "_org_settings_error": {
            "responses": ("200 text/html", "404"),
            "requests": ("req",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "org_settings_delete_org_get": {
            "responses": ("200 text/html", "403", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("NotePages.org_settings_delete_org_get"), {}),
            "straight_line": True,
            "changes": False,
        },
        "org_settings_delete_org_post": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 text/html", "303", "403", "404", "409"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "caller",
        },
    }
    app: App

    def soma_query_policies_of_notes(self: NotePages) -> Value:
        """The read policies of notes, as filters — main.cell"""
        if (soma_rows := std.current_snapshot()) is not None:
            return self.soma_query_policies_of_notes_straight(soma_rows)

        def _condition(caller: Value, _row_key: Value, _own_row: Value) -> Value:
            async def _operand() -> Value:
                return await self.app.Orgs._tenant_has_member(caller, _own_row["org"])

            return std.Exact(std.Split(_operand, True, False))

        return (std.PolicyFilter(lambda caller: None, [std.Reading((".org:Int",), _condition)]),)

    def soma_query_note_list_matches(self: NotePages, _q: Value, org: Value) -> Value:
        """table — main.cell"""
        return (
            std.slot_query(self.app.Notes.notes, "values", self.soma_query_policies_of_notes())
            .filter(
                Lambda("n", lambda n: n["org"] == org),
                condition=std.Comparison(".org:Int", "==", org),
            )
            .text_search(_q, "title", "body", column=_PLANS.column("$search_words|items:String"))
        )

    def soma_query_note_list_rows(
        self: NotePages, _dir: Value, _matches: Value, _page: Value
    ) -> Value:
        """table — main.cell"""
        return (
            std.as_query(_matches)
            .sort_by(std.Order({"id": "Int"}), std.SortBy("id", _dir, (".id:Int",)))
            .drop((_page - 1) * 25)
            .take(26)
        )

    def soma_query_note_list_notes(self: NotePages, _matches: Value) -> Value:
        """table — main.cell"""
        return std.as_query(_matches).len()

    def soma_query_policies_of_notes_straight(self: NotePages, soma_rows: std.Snapshot) -> Value:
        """The read policies of notes, as filters — main.cell"""
        return (
            std.PolicyFilter(
                lambda caller: None,
                [
                    std.Reading(
                        (".org:Int",),
                        lambda caller, _row_key, _own_row: std.Exact(
                            std.Split(
                                lambda: self.app.Orgs.soma_straight__tenant_has_member(
                                    soma_rows, caller, _own_row["org"]
                                ),
                                True,
                                False,
                            )
                        ),
                    )
                ],
            ),
        )

    @handler(
        "note_list",
        "req: Request",
        "org: Int",
        "_filters: FormOfNoteListQuery",
        http_route="GET /orgs/{org}",
        page="get",
        user=True,
    )
    async def note_list(
        self: NotePages, req: Value, org: int, _filters: FormOfNoteListQuery
    ) -> Value:
        """on note_list(req: Request, org: Int, _filters: FormOfNoteListQuery) — main.cell"""
        _view = self.app.Ui.view(req, await self.app.OrgPages.org_frame(req, org))
        _query: Value = (
            _filters_value
            if (_filters_value := ops.entry(_filters, "value")) is not None
            else {
                "q": self.app.codecs.typed(
                    "", "String [max_length(100)]", "field 'q' of 'NoteListQuery'"
                ),
                "page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 'page' of 'NoteListQuery'"
                ),
                "sort": "id",
                "dir": "desc",
            }
        )
        _title: str = "Note list"
        _parts: list[Value] = []
        _title = "Notes"
        _parts = _parts + [
            self.app.Ui.button(_view, "New note", f"/orgs/{org}/-/add_note", ops.typed({}))
        ]
        _q = _query["q"]
        _page = _query["page"]
        _sort = _query["sort"]
        _dir = _query["dir"]
        _matches: list[Value] = self.soma_query_note_list_matches(_q, org)
        if not std.contains(["id"], _sort):
            raise ops.rejected(422, "This table cannot be sorted in that way.")
        if not std.contains(["asc", "desc"], _dir):
            raise ops.rejected(422, "This table cannot be sorted in that way.")
        _rows: list[Value] = await self.soma_query_note_list_rows(_dir, _matches, _page).run_async()
        if ops.eq(_rows, []) and _page > 1:
            return self.app.Ui.earlier_page(_view, "", _page)
        _filters_2: Value = self.app.Ui.filters(
            _view,
            "",
            ops.typed(["q"]),
            ops.typed([self.app.Ui.control(_view, _filters["fields"]["q"])]),
        )
        _items: Value = [
            {"label": "Title", "sort": None},
            {"label": "Text", "sort": None},
            {"label": "Author", "sort": None},
        ]
        _rows_2: Value = std.take(_rows, 25)

        async def _step(n: Value) -> Value:
            return {
                "id": "".join([str(n["id"])]),
                "cells": [
                    std.typed_display("", n["title"], _view["zone"], _view["words"]),
                    std.typed_display("", n["body"], _view["zone"], _view["words"]),
                    std.typed_display(
                        "",
                        await self.app.Orgs.member_name(org, ops.typed(n["author"])),
                        _view["zone"],
                        _view["words"],
                    ),
                ],
                "buttons": (
                    [
                        self.app.Ui.button(
                            _view,
                            "Edit",
                            f"/orgs/{org}/-/replace_note",
                            ops.typed({"row_id": n["id"]}),
                        )
                    ]
                    + [
                        self.app.Ui.button(
                            _view,
                            "Delete",
                            f"/orgs/{org}/-/delete_note",
                            ops.typed({"row_id": n["id"]}),
                        )
                    ]
                    if ops.eq(n["author"], ops.entry(req, "user"))
                    or await self.app.Orgs.is_admin(org, ops.entry(req, "user"))
                    else []
                ),
            }

        _parts = _parts + [
            _filters_2,
            self.app.Ui.table(
                _view,
                "",
                ops.typed(_items),
                ops.typed(
                    await std.map_async(
                        _rows_2,
                        Lambda(
                            "n", _step, batched=True, keys=[self.soma_keys_2_note_list, org, req]
                        ),
                    )
                ),
                _sort,
                _dir,
                ops.ne(_query["q"], ""),
            ),
            self.app.Ui.pager(
                _view,
                "",
                _page,
                len(_rows) > 25,
                await self.soma_query_note_list_notes(_matches).run_async(),
            ),
        ]
        return self.app.Ui.page(_view, _title, _parts)

    @handler(
        "org_settings",
        "req: Request",
        "org: Int",
        http_route="GET /orgs/{org}/settings",
        page="get",
        user=True,
    )
    async def org_settings(self: NotePages, req: Value, org: int) -> Value:
        """on org_settings(req: Request, org: Int) — main.cell"""
        _view = self.app.Ui.view(req, await self.app.OrgPages.org_frame(req, org))
        _title: str = "Org settings"
        _parts: list[Value] = []
        _visible_org = await self.app.Orgs.visible_org(org)
        owner = ops.entry(_visible_org, "owner")
        if not await self.app.Orgs.is_admin(org, ops.entry(req, "user")):
            raise ops.rejected(403, "Only admins can see the settings.")
        _title = "Settings"
        _parts = _parts + [self.app.Ui.heading(_view, "Export")]
        _parts = _parts + [self.app.Ui.link("Export notes", f"/api/orgs/{org}/export")]
        _parts = _parts + [self.app.Ui.link("Export members", f"/api/orgs/{org}")]
        if ops.eq(owner, ops.entry(req, "user")):
            _parts = _parts + [self.app.Ui.heading(_view, "Deletion")]
            _parts = _parts + [
                self.app.Ui.button(
                    _view,
                    "Delete organisation",
                    f"/orgs/{org}/settings/-/delete_org",
                    ops.typed({}),
                )
            ]
        return self.app.Ui.page(_view, _title, _parts)

    @handler("_note_list_error", "req: Request", "org: Int", "error: Map")
    async def _note_list_error(
        self: NotePages, req: Value, org: int, error: dict[str, Value]
    ) -> Value:
        """on _note_list_error(req: Request, org: Int, error: Map) — main.cell"""
        try:
            _org_frame_outcome = ops.succeeded(await self.app.OrgPages.org_frame(req, org))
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
        return self.app.Ui.error_page(_view, error, f"/orgs/{org}")

    @handler("_note_list_add_note_form", "req: Request", "org: Int", "_form: FormOfDraft?")
    async def _note_list_add_note_form(
        self: NotePages, req: Value, org: int, _form: FormOfDraft | None = None
    ) -> Value:
        """on _note_list_add_note_form(req: Request, org: Int, _form: FormOfDraft?) — main.cell"""
        _view = self.app.Ui.view(req, await self.app.OrgPages.org_frame(req, org))
        _filled: Value = (
            _form if _form is not None else std.typed_new_form(None, "FormOfDraft", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "New note",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["title"]),
                                self.app.Ui.control(_view, _filled["fields"]["body"]),
                            ]
                        ),
                        "Save",
                        f"/orgs/{org}/-/add_note",
                        self.app.Ui.place(_view, f"/orgs/{org}", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    @handler(
        "note_list_add_note_get",
        "req: Request",
        "org: Int",
        http_route="GET /orgs/{org}/-/add_note",
        page="get",
        user=True,
    )
    async def note_list_add_note_get(self: NotePages, req: Value, org: int) -> Value:
        """on note_list_add_note_get(req: Request, org: Int) — main.cell"""
        return await self._note_list_add_note_form(req, org, None)

    @handler(
        "note_list_add_note_post",
        "req: Request",
        "org: Int",
        "_form: FormOfDraft",
        http_route="POST /orgs/{org}/-/add_note",
        form=True,
        page="post",
        user=True,
    )
    async def note_list_add_note_post(
        self: NotePages, req: Value, org: int, _form: FormOfDraft
    ) -> Value:
        """on note_list_add_note_post(req: Request, org: Int, _form: FormOfDraft) — main.cell"""
        await self.app.OrgPages.org_frame(req, org)
        _entered = self.soma_valid(_form)
        result = await self.app.Notes.add_note(req, org, _entered)
        return std.redirect_after(result, self.app.Ui.back(req, f"/orgs/{org}", "", ""))

    @handler(
        "_note_list_replace_note_form",
        "req: Request",
        "org: Int",
        "row_id: Int",
        "_form: FormOfDraft?",
    )
    async def _note_list_replace_note_form(
        self: NotePages, req: Value, org: int, row_id: int, _form: FormOfDraft | None = None
    ) -> Value:
        """on _note_list_replace_note_form(req: Request, org: Int, row_id: Int, _form: FormOfDraft?) — main.cell"""
        read_ahead.expect(self.soma_keys__note_list_replace_note_form, req, org, row_id, _form)
        _view = self.app.Ui.view(req, await self.app.OrgPages.org_frame(req, org))
        n = await self.app.Notes.notes.get(row_id)
        if n is None:
            raise ops.rejected(404, "This no longer exists.")
        if n["id"] != row_id or n["org"] != org:
            raise ops.rejected(404, "This no longer exists.")
        if ops.eq(n["author"], ops.entry(req, "user")) or await self.app.Orgs.is_admin(
            org, ops.entry(req, "user")
        ):
            _filled: Value = (
                _form if _form is not None else std.typed_new_form(n, "FormOfDraft", _view["zone"])
            )
            return self.app.Ui.page(
                _view,
                "Edit",
                ops.typed(
                    [
                        self.app.Ui.form(
                            _view,
                            _filled["errors"],
                            std.hidden_fields(_filled),
                            ops.typed(
                                [
                                    self.app.Ui.control(_view, _filled["fields"]["title"]),
                                    self.app.Ui.control(_view, _filled["fields"]["body"]),
                                ]
                            ),
                            "Save",
                            self.app.Ui.address(
                                f"/orgs/{org}/-/replace_note", ops.typed({"row_id": row_id})
                            ),
                            self.app.Ui.place(
                                _view, f"/orgs/{org}", "".join(["row-", str(n["id"])])
                            ),
                            False,
                            ops.typed([]),
                        )
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "note_list_replace_note_get",
        "req: Request",
        "org: Int",
        "row_id: Int",
        http_route="GET /orgs/{org}/-/replace_note",
        page="get",
        user=True,
    )
    async def note_list_replace_note_get(
        self: NotePages, req: Value, org: int, row_id: int
    ) -> Value:
        """on note_list_replace_note_get(req: Request, org: Int, row_id: Int) — main.cell"""
        return await self._note_list_replace_note_form(req, org, row_id, None)

    @handler(
        "note_list_replace_note_post",
        "req: Request",
        "org: Int",
        "row_id: Int",
        "_form: FormOfDraft",
        http_route="POST /orgs/{org}/-/replace_note",
        form=True,
        page="post",
        user=True,
    )
    async def note_list_replace_note_post(
        self: NotePages, req: Value, org: int, row_id: int, _form: FormOfDraft
    ) -> Value:
        """on note_list_replace_note_post(req: Request, org: Int, row_id: Int, _form: FormOfDraft) — main.cell"""
        await self.app.OrgPages.org_frame(req, org)
        n = await self.app.Notes.notes.get(row_id)
        if n is None:
            raise ops.rejected(404, "This no longer exists.")
        if n["id"] != row_id or n["org"] != org:
            raise ops.rejected(404, "This no longer exists.")
        if ops.eq(n["author"], ops.entry(req, "user")) or await self.app.Orgs.is_admin(
            org, ops.entry(req, "user")
        ):
            _entered = self.soma_valid(
                self.soma_binding(std.typed_bind_form("FormOfDraft", _form, n))
            )
            result = await self.app.Notes.replace_note(n["id"], _entered)
            return std.redirect_after(
                result, self.app.Ui.back(req, f"/orgs/{org}", "".join(["row-", str(n["id"])]), "")
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "note_list_delete_note_get",
        "req: Request",
        "org: Int",
        "row_id: Int",
        http_route="GET /orgs/{org}/-/delete_note",
        page="get",
        user=True,
    )
    async def note_list_delete_note_get(
        self: NotePages, req: Value, org: int, row_id: int
    ) -> Value:
        """on note_list_delete_note_get(req: Request, org: Int, row_id: Int) — main.cell"""
        _view = self.app.Ui.view(req, await self.app.OrgPages.org_frame(req, org))
        n = await self.app.Notes.notes.get(row_id)
        if n is None:
            raise ops.rejected(404, "This no longer exists.")
        if n["id"] != row_id or n["org"] != org:
            raise ops.rejected(404, "This no longer exists.")
        if ops.eq(n["author"], ops.entry(req, "user")) or await self.app.Orgs.is_admin(
            org, ops.entry(req, "user")
        ):
            return self.app.Ui.page(
                _view,
                "Delete",
                ops.typed(
                    [
                        self.app.Ui.show(
                            _view,
                            ops.typed(["Title"]),
                            ops.typed(
                                [std.typed_display("", n["title"], _view["zone"], _view["words"])]
                            ),
                        ),
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            std.hidden_fields(),
                            ops.typed([]),
                            "Delete",
                            self.app.Ui.address(
                                f"/orgs/{org}/-/delete_note", ops.typed({"row_id": row_id})
                            ),
                            self.app.Ui.place(
                                _view, f"/orgs/{org}", "".join(["row-", str(n["id"])])
                            ),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "note_list_delete_note_post",
        "req: Request",
        "org: Int",
        "row_id: Int",
        http_route="POST /orgs/{org}/-/delete_note",
        page="post",
        user=True,
    )
    async def note_list_delete_note_post(
        self: NotePages, req: Value, org: int, row_id: int
    ) -> Value:
        """on note_list_delete_note_post(req: Request, org: Int, row_id: Int) — main.cell"""
        await self.app.OrgPages.org_frame(req, org)
        n = await self.app.Notes.notes.get(row_id)
        if n is None:
            raise ops.rejected(404, "This no longer exists.")
        if n["id"] != row_id or n["org"] != org:
            raise ops.rejected(404, "This no longer exists.")
        if ops.eq(n["author"], ops.entry(req, "user")) or await self.app.Orgs.is_admin(
            org, ops.entry(req, "user")
        ):
            result = await self.app.Notes.delete_note(n["id"])
            return std.redirect_after(
                result, self.app.Ui.back(req, f"/orgs/{org}", "".join(["row-", str(n["id"])]), "")
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler("_org_settings_error", "req: Request", "org: Int", "error: Map")
    async def _org_settings_error(
        self: NotePages, req: Value, org: int, error: dict[str, Value]
    ) -> Value:
        """on _org_settings_error(req: Request, org: Int, error: Map) — main.cell"""
        try:
            _org_frame_outcome = ops.succeeded(await self.app.OrgPages.org_frame(req, org))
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
        return self.app.Ui.error_page(_view, error, f"/orgs/{org}/settings")

    @handler(
        "org_settings_delete_org_get",
        "req: Request",
        "org: Int",
        http_route="GET /orgs/{org}/settings/-/delete_org",
        page="get",
        user=True,
    )
    async def org_settings_delete_org_get(self: NotePages, req: Value, org: int) -> Value:
        """on org_settings_delete_org_get(req: Request, org: Int) — main.cell"""
        _view = self.app.Ui.view(req, await self.app.OrgPages.org_frame(req, org))
        _visible_org = await self.app.Orgs.visible_org(org)
        name = _visible_org["name"]
        owner = ops.entry(_visible_org, "owner")
        if not await self.app.Orgs.is_admin(org, ops.entry(req, "user")):
            raise ops.rejected(403, "Only admins can see the settings.")
        if ops.eq(owner, ops.entry(req, "user")):
            return self.app.Ui.page(
                _view,
                "Delete organisation",
                ops.typed(
                    [
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            std.hidden_fields(),
                            ops.typed(
                                [
                                    self.app.Ui.text(
                                        _view,
                                        f"{ops.text(name)} and all its notes will be deleted for all members.",
                                    )
                                ]
                            ),
                            "Delete organisation",
                            f"/orgs/{org}/settings/-/delete_org",
                            self.app.Ui.place(_view, f"/orgs/{org}/settings", ""),
                            True,
                            ops.typed([]),
                        )
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    @handler(
        "org_settings_delete_org_post",
        "req: Request",
        "org: Int",
        http_route="POST /orgs/{org}/settings/-/delete_org",
        page="post",
        user=True,
    )
    async def org_settings_delete_org_post(self: NotePages, req: Value, org: int) -> Value:
        """on org_settings_delete_org_post(req: Request, org: Int) — main.cell"""
        await self.app.OrgPages.org_frame(req, org)
        _visible_org = await self.app.Orgs.visible_org(org)
        owner = ops.entry(_visible_org, "owner")
        if not await self.app.Orgs.is_admin(org, ops.entry(req, "user")):
            raise ops.rejected(403, "Only admins can see the settings.")
        if ops.eq(owner, ops.entry(req, "user")):
            result = await self.app.Notes.delete_org(req, org)
            return std.redirect_after(result, std.redirect("/", f"/orgs/{org}/settings", 303))
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_note_list(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value, _filters: Value
    ) -> Value:
        _view = self.app.Ui.view(
            req, self.app.OrgPages.soma_straight_org_frame(soma_rows, req, org)
        )
        _query: Value = (
            _filters_value
            if (_filters_value := ops.entry(_filters, "value")) is not None
            else {
                "q": self.app.codecs.typed(
                    "", "String [max_length(100)]", "field 'q' of 'NoteListQuery'"
                ),
                "page": self.app.codecs.typed(
                    1, "Int [ge(1), le(100000)]", "field 'page' of 'NoteListQuery'"
                ),
                "sort": "id",
                "dir": "desc",
            }
        )
        _title: str = "Note list"
        _parts: list[Value] = []
        _title = "Notes"
        _parts = _parts + [
            self.app.Ui.button(_view, "New note", f"/orgs/{org}/-/add_note", ops.typed({}))
        ]
        _q = _query["q"]
        _page = _query["page"]
        _sort = _query["sort"]
        _dir = _query["dir"]
        _matches: list[Value] = self.soma_query_note_list_matches(_q, org)
        if not std.contains(["id"], _sort):
            raise ops.rejected(422, "This table cannot be sorted in that way.")
        if not std.contains(["asc", "desc"], _dir):
            raise ops.rejected(422, "This table cannot be sorted in that way.")
        _rows: list[Value] = self.soma_query_note_list_rows(_dir, _matches, _page).run()
        if ops.eq(_rows, []) and _page > 1:
            return self.app.Ui.earlier_page(_view, "", _page)
        _parts = _parts + [
            self.app.Ui.filters(
                _view,
                "",
                ops.typed(["q"]),
                ops.typed([self.app.Ui.control(_view, _filters["fields"]["q"])]),
            ),
            self.app.Ui.table(
                _view,
                "",
                ops.typed(
                    [
                        {"label": "Title", "sort": None},
                        {"label": "Text", "sort": None},
                        {"label": "Author", "sort": None},
                    ]
                ),
                ops.typed(
                    [
                        {
                            "id": "".join([str(n["id"])]),
                            "cells": [
                                std.typed_display("", n["title"], _view["zone"], _view["words"]),
                                std.typed_display("", n["body"], _view["zone"], _view["words"]),
                                std.typed_display(
                                    "",
                                    self.app.Orgs.soma_straight_member_name(
                                        soma_rows, org, n["author"]
                                    ),
                                    _view["zone"],
                                    _view["words"],
                                ),
                            ],
                            "buttons": (
                                [
                                    self.app.Ui.button(
                                        _view,
                                        "Edit",
                                        f"/orgs/{org}/-/replace_note",
                                        ops.typed({"row_id": n["id"]}),
                                    )
                                ]
                                + [
                                    self.app.Ui.button(
                                        _view,
                                        "Delete",
                                        f"/orgs/{org}/-/delete_note",
                                        ops.typed({"row_id": n["id"]}),
                                    )
                                ]
                                if ops.eq(n["author"], ops.entry(req, "user"))
                                or self.app.Orgs.soma_straight_is_admin(
                                    soma_rows, org, ops.entry(req, "user")
                                )
                                else []
                            ),
                        }
                        for n in preempt.paced(std.take(_rows, 25))
                    ]
                ),
                _sort,
                _dir,
                ops.ne(_query["q"], ""),
            ),
            self.app.Ui.pager(
                _view, "", _page, len(_rows) > 25, self.soma_query_note_list_notes(_matches).run()
            ),
        ]
        return self.app.Ui.page(_view, _title, _parts)

    def soma_straight_org_settings(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value
    ) -> Value:
        _view = self.app.Ui.view(
            req, self.app.OrgPages.soma_straight_org_frame(soma_rows, req, org)
        )
        _title: str = "Org settings"
        _parts: list[Value] = []
        _visible_org = self.app.Orgs.soma_straight_visible_org(soma_rows, org)
        owner = ops.entry(_visible_org, "owner")
        if not self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user")):
            raise ops.rejected(403, "Only admins can see the settings.")
        _title = "Settings"
        _parts = _parts + [self.app.Ui.heading(_view, "Export")]
        _parts = _parts + [self.app.Ui.link("Export notes", f"/api/orgs/{org}/export")]
        _parts = _parts + [self.app.Ui.link("Export members", f"/api/orgs/{org}")]
        if ops.eq(owner, ops.entry(req, "user")):
            _parts = _parts + [self.app.Ui.heading(_view, "Deletion")]
            _parts = _parts + [
                self.app.Ui.button(
                    _view,
                    "Delete organisation",
                    f"/orgs/{org}/settings/-/delete_org",
                    ops.typed({}),
                )
            ]
        return self.app.Ui.page(_view, _title, _parts)

    def soma_straight__note_list_add_note_form(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value, _form: Value = None
    ) -> Value:
        _view = self.app.Ui.view(
            req, self.app.OrgPages.soma_straight_org_frame(soma_rows, req, org)
        )
        _filled: Value = (
            _form if _form is not None else std.typed_new_form(None, "FormOfDraft", _view["zone"])
        )
        return self.app.Ui.page(
            _view,
            "New note",
            ops.typed(
                [
                    self.app.Ui.form(
                        _view,
                        _filled["errors"],
                        std.hidden_fields(_filled),
                        ops.typed(
                            [
                                self.app.Ui.control(_view, _filled["fields"]["title"]),
                                self.app.Ui.control(_view, _filled["fields"]["body"]),
                            ]
                        ),
                        "Save",
                        f"/orgs/{org}/-/add_note",
                        self.app.Ui.place(_view, f"/orgs/{org}", ""),
                        False,
                        ops.typed([]),
                    )
                ]
            ),
        )

    def soma_straight_note_list_add_note_get(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value
    ) -> Value:
        return self.soma_straight__note_list_add_note_form(soma_rows, req, org, None)

    def soma_straight__note_list_replace_note_form(
        self: NotePages,
        soma_rows: std.Snapshot,
        req: Value,
        org: Value,
        row_id: Value,
        _form: Value = None,
    ) -> Value:
        _view = self.app.Ui.view(
            req, self.app.OrgPages.soma_straight_org_frame(soma_rows, req, org)
        )
        n = soma_rows[self.app.Notes.notes].get(row_id)
        if n is None:
            raise ops.rejected(404, "This no longer exists.")
        if n["id"] != row_id or n["org"] != org:
            raise ops.rejected(404, "This no longer exists.")
        if ops.eq(n["author"], ops.entry(req, "user")) or self.app.Orgs.soma_straight_is_admin(
            soma_rows, org, ops.entry(req, "user")
        ):
            _filled: Value = (
                _form if _form is not None else std.typed_new_form(n, "FormOfDraft", _view["zone"])
            )
            return self.app.Ui.page(
                _view,
                "Edit",
                ops.typed(
                    [
                        self.app.Ui.form(
                            _view,
                            _filled["errors"],
                            std.hidden_fields(_filled),
                            ops.typed(
                                [
                                    self.app.Ui.control(_view, _filled["fields"]["title"]),
                                    self.app.Ui.control(_view, _filled["fields"]["body"]),
                                ]
                            ),
                            "Save",
                            self.app.Ui.address(
                                f"/orgs/{org}/-/replace_note", ops.typed({"row_id": row_id})
                            ),
                            self.app.Ui.place(
                                _view, f"/orgs/{org}", "".join(["row-", str(n["id"])])
                            ),
                            False,
                            ops.typed([]),
                        )
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_note_list_replace_note_get(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value, row_id: Value
    ) -> Value:
        return self.soma_straight__note_list_replace_note_form(soma_rows, req, org, row_id, None)

    def soma_straight_note_list_delete_note_get(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value, row_id: Value
    ) -> Value:
        _view = self.app.Ui.view(
            req, self.app.OrgPages.soma_straight_org_frame(soma_rows, req, org)
        )
        n = soma_rows[self.app.Notes.notes].get(row_id)
        if n is None:
            raise ops.rejected(404, "This no longer exists.")
        if n["id"] != row_id or n["org"] != org:
            raise ops.rejected(404, "This no longer exists.")
        if ops.eq(n["author"], ops.entry(req, "user")) or self.app.Orgs.soma_straight_is_admin(
            soma_rows, org, ops.entry(req, "user")
        ):
            return self.app.Ui.page(
                _view,
                "Delete",
                ops.typed(
                    [
                        self.app.Ui.show(
                            _view,
                            ops.typed(["Title"]),
                            ops.typed(
                                [std.typed_display("", n["title"], _view["zone"], _view["words"])]
                            ),
                        ),
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            std.hidden_fields(),
                            ops.typed([]),
                            "Delete",
                            self.app.Ui.address(
                                f"/orgs/{org}/-/delete_note", ops.typed({"row_id": row_id})
                            ),
                            self.app.Ui.place(
                                _view, f"/orgs/{org}", "".join(["row-", str(n["id"])])
                            ),
                            True,
                            ops.typed([]),
                        ),
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_straight_org_settings_delete_org_get(
        self: NotePages, soma_rows: std.Snapshot, req: Value, org: Value
    ) -> Value:
        _view = self.app.Ui.view(
            req, self.app.OrgPages.soma_straight_org_frame(soma_rows, req, org)
        )
        _visible_org = self.app.Orgs.soma_straight_visible_org(soma_rows, org)
        name = _visible_org["name"]
        owner = ops.entry(_visible_org, "owner")
        if not self.app.Orgs.soma_straight_is_admin(soma_rows, org, ops.entry(req, "user")):
            raise ops.rejected(403, "Only admins can see the settings.")
        if ops.eq(owner, ops.entry(req, "user")):
            return self.app.Ui.page(
                _view,
                "Delete organisation",
                ops.typed(
                    [
                        self.app.Ui.form(
                            _view,
                            ops.typed([]),
                            std.hidden_fields(),
                            ops.typed(
                                [
                                    self.app.Ui.text(
                                        _view,
                                        f"{ops.text(name)} and all its notes will be deleted for all members.",
                                    )
                                ]
                            ),
                            "Delete organisation",
                            f"/orgs/{org}/settings/-/delete_org",
                            self.app.Ui.place(_view, f"/orgs/{org}/settings", ""),
                            True,
                            ops.typed([]),
                        )
                    ]
                ),
            )
        raise ops.rejected(409, "This is no longer possible.")

    def soma_keys_note_list(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        _filters: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)

    def soma_keys_2_note_list(
        self: NotePages, soma_keys: read_ahead.KeyCollector, org: Value, req: Value, n: Value
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_member_name, org, n["author"])
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_org_settings(
        self: NotePages, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_visible_org, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys__note_list_error(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)

    def soma_keys__note_list_add_note_form(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)

    def soma_keys_note_list_add_note_get(
        self: NotePages, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys__note_list_add_note_form, req, org, None)

    def soma_keys_note_list_add_note_post(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)

    def soma_keys__note_list_replace_note_form(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_id: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.row(self.app.Notes.notes, row_id)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_note_list_replace_note_get(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_id: Value = None,
    ) -> None:
        soma_keys.call(self.soma_keys__note_list_replace_note_form, req, org, row_id, None)

    def soma_keys_note_list_replace_note_post(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_id: Value = None,
        _form: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.row(self.app.Notes.notes, row_id)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_note_list_delete_note_get(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_id: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.row(self.app.Notes.notes, row_id)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_note_list_delete_note_post(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        row_id: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.row(self.app.Notes.notes, row_id)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys__org_settings_error(
        self: NotePages,
        soma_keys: read_ahead.KeyCollector,
        req: Value = None,
        org: Value = None,
        error: Value = None,
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)

    def soma_keys_org_settings_delete_org_get(
        self: NotePages, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_visible_org, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_org_settings_delete_org_post(
        self: NotePages, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.OrgPages.soma_keys_org_frame, req, org)
        soma_keys.call(self.app.Orgs.soma_keys_visible_org, org)
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))
        soma_keys.call(self.app.Notes.soma_keys_delete_org, None, org)
