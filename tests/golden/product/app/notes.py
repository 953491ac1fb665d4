"""Cell Notes of main.cell."""

from __future__ import annotations

from ._notes_base import _PLANS, _NotesBase
from ._somart import Prop, SlotDecl, Value, handler, ops, std
from .types import Draft, Note, NotePage, PatchOfDraft


class Notes(_NotesBase):
    """cell Notes — main.cell:17"""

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
        """on list_notes(org: Int, q: String [max_length(100)] = "", page: Int [ge(1), le(500)] = 1) — main.cell:32"""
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
        """on add_note(req: Request, org: Int, draft: Draft) — main.cell:46"""
        note: Value = std.merge(
            {"id": await self.next_id_async(), "org": org, "author": ops.entry(req, "user")},
            std.with_(draft),
        )
        await self.notes.insert(
            ops.entry(note, "id"), self.app.codecs.checked(note, "notes", "Note")
        )
        return ops.typed(self.app.codecs.returned(note, "Note", "add_note"))

    @handler("show_note", "id: Int", http_route="GET /api/notes/{id}", returns="Note", user=True)
    async def show_note(self, id_: int) -> Note:
        """on show_note(id: Int) — main.cell:54"""
        _subject: Value = await self.notes.get(id_)
        the_value = _subject
        if the_value is None:
            raise ops.rejected(404, "There is no such note.")
        return ops.typed(the_value)

    @handler(
        "edit_note",
        "id: Int",
        "change: PatchOfDraft",
        http_route="PATCH /api/notes/{id}",
        returns="Note",
        user=True,
    )
    async def edit_note(self, id_: int, change: PatchOfDraft) -> Note:
        """on edit_note(id: Int, change: PatchOfDraft) — main.cell:58"""
        note: Value = std.merge(std.with_(await self.show_note(id_)), std.with_(change))
        await self.notes.set_checked(id_, note)
        return ops.typed(note)

    @handler("delete_note", "id: Int", http_route="DELETE /api/notes/{id}", status=204, user=True)
    async def delete_note(self, id_: int) -> Value:
        """on delete_note(id: Int) — main.cell:64"""
        if not await self.notes.delete(id_):
            raise ops.rejected(404, "There is no such note.")
        return None

    notes = SlotDecl(
        "notes",
        "Map<Int, Note>",
        (Prop("persistent"), Prop("versioned"), Prop("references", "org -> orgs")),
        shared=True,
        **_PLANS.layout("Notes.notes"),
    )
