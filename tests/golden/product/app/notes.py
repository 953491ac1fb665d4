"""Cell Notes of main.cell."""

from ._notes_base import _PLANS, _NotesBase
from ._somart import AudienceSpec, Prop, SlotDecl, Value, handler, ops, preempt, read_ahead, std
from .types import Draft, Note, NotePage, PatchOfEdit


class Notes(_NotesBase):
    """cell Notes — main.cell"""

    @handler("init")
    async def init(self) -> Value:
        """on init() — main.cell"""
        return await self.app.Mail.check_settings()

    @handler(
        "list_notes",
        "org: Int",
        'q: String [max_length(100)] = ""',
        "page: Int [ge(1), le(500)] = 1",
        http_route="GET /api/orgs/{org}/notes",
        returns="NotePage",
        user=True,
    )
    async def list_notes(self, org: int, q: str = "", page: int = 1) -> NotePage:
        """on list_notes(org: Int, q: String [max_length(100)] = "", page: Int [ge(1), le(500)] = 1) — main.cell"""
        matches: list[Value] = self.soma_query_list_notes_matches(org, q)
        items: list[Value] = await self.soma_query_list_notes_items(matches, page).run_async()
        total: int = await self.soma_query_list_notes_total(matches).run_async()
        return ops.typed({"items": items, "total": total, "has_more": total > page * 20})

    @handler(
        "add_note",
        "req: Request",
        "org: Int",
        "draft: Draft",
        http_route="POST /api/orgs/{org}/notes",
        status=201,
        returns="Note",
        user=True,
    )
    async def add_note(self, req: Value, org: int, draft: Draft) -> Note:
        """on add_note(req: Request, org: Int, draft: Draft) — main.cell"""
        self.check_title(draft["title"])
        note: Value = std.merge(
            {
                "id": await self.next_id_async(),
                "org": org,
                "author": ops.entry(req, "user"),
                "created": std.utc_now(),
                "edited": None,
            },
            std.with_entries(draft),
        )
        await self.notes.insert(note["id"], self.app.codecs.checked(note, "notes", "Note"))
        return ops.typed(self.app.codecs.returned(note, "Note", "add_note"))

    @handler("show_note", "id: Int", http_route="GET /api/notes/{id}", returns="Note", user=True)
    async def show_note(self, id_: int) -> Note:
        """on show_note(id: Int) — main.cell"""
        _note: Value = await self.notes.get(id_)
        if _note is None:
            raise ops.rejected(404, "There is no such note.")
        return ops.typed(_note)

    @handler(
        "replace_note",
        "id: Int",
        "draft: Draft",
        http_route="PUT /api/notes/{id}",
        returns="Note",
        user=True,
    )
    async def replace_note(self, id_: int, draft: Draft) -> Note:
        """on replace_note(id: Int, draft: Draft) — main.cell"""
        stored = await self.show_note(id_)
        return await self.save_edit(
            id_, stored, ops.typed(std.merge(std.with_entries(stored), std.with_entries(draft)))
        )

    @handler(
        "edit_note",
        "id: Int",
        "edit: PatchOfEdit",
        http_route="PATCH /api/notes/{id}",
        returns="Note",
        user=True,
    )
    async def edit_note(self, id_: int, edit: PatchOfEdit) -> Note:
        """on edit_note(id: Int, edit: PatchOfEdit) — main.cell"""
        stored = await self.show_note(id_)
        expected: Value = std.merge(
            std.with_entries(stored),
            std.with_entries(_seen if (_seen := ops.entry(edit, "seen")) is not None else {}),
        )
        if ops.ne(
            self.app.codecs.without_nulls(stored, ("created", "edited")),
            self.app.codecs.without_nulls(expected, ("created", "edited")),
        ):
            raise ops.rejected(409, "This note was changed meanwhile.")
        return await self.save_edit(
            id_,
            stored,
            ops.typed(
                std.merge(std.with_entries(stored), std.with_entries(std.without(edit, "seen")))
            ),
        )

    @handler("save_edit", "id: Int", "stored: Note", "changed: Note", returns="Note")
    async def save_edit(self, id_: int, stored: Note, changed: Note) -> Note:
        """on save_edit(id: Int, stored: Note, changed: Note) — main.cell"""
        if ops.eq(changed, stored):
            return stored
        self.check_title(changed["title"])
        note: Value = std.with_entries(changed, "edited", std.utc_now())
        await self.notes.set_checked(id_, note)
        return ops.typed(self.app.codecs.typed(note, "Note", "result of 'save_edit'"))

    @handler("check_title", "title: String")
    def check_title(self, title: str) -> Value:
        """on check_title(title: String) — main.cell"""
        if std.trim(title) == "":
            raise ops.rejected(422, "Enter a title.", "title")
        return None

    @handler("delete_note", "id: Int", http_route="DELETE /api/notes/{id}", status=204, user=True)
    async def delete_note(self, id_: int) -> Value:
        """on delete_note(id: Int) — main.cell"""
        if not await self.notes.delete(id_):
            raise ops.rejected(404, "There is no such note.")
        return None

    @handler(
        "export_org", "req: Request", "org: Int", http_route="GET /api/orgs/{org}/export", user=True
    )
    async def export_org(self, req: Value, org: int) -> Value:
        """on export_org(req: Request, org: Int) — main.cell"""
        if not await self.app.Orgs.is_admin(org, ops.entry(req, "user")):
            raise ops.rejected(403, "This download is for admins.")
        std.end_access_check()
        rows: list[Value] = self.soma_query_export_org_rows(org)
        return self.soma_query_export_org_notes(rows)

    @handler(
        "delete_org",
        "req: Request",
        "org: Int",
        http_route="DELETE /api/orgs/{org}",
        status=202,
        user=True,
    )
    async def delete_org(self, req: Value, org: int) -> Value:
        """on delete_org(req: Request, org: Int) — main.cell"""
        await self.app.Orgs.close_org(org, ops.entry(req, "user"))
        self.soma_later(
            "Notes", "erase_org", org, to=AudienceSpec("caller", self.app.Orgs.orgs.table.name, org)
        )
        return None

    @handler("erase_org", "org: Int")
    async def erase_org(self, org: int) -> Value:
        """on erase_org(org: Int) — main.cell"""
        batch: list[Value] = await self.soma_query_erase_org_batch(org).run_async()
        for note in read_ahead.items(
            batch, self.soma_keys_2_erase_org, rehearsal=[self.soma_rehearse_2_erase_org]
        ):
            if preempt.due:
                preempt.poll()
            await self.notes.delete(note["id"])
        if ops.eq(batch, []):
            return await self.app.Orgs.orgs.delete(org)
        else:
            self.soma_later(
                "Notes",
                "erase_org",
                org,
                to=AudienceSpec("caller", self.app.Orgs.orgs.table.name, org),
            )
            return None

    notes = SlotDecl(
        "notes",
        "Map<Int, Note>",
        (Prop("versioned", 7776000000, "ms"), Prop("references", "org -> orgs", "cascade")),
        shared=True,
        **_PLANS.layout("Notes.notes"),
    )
