"""The specifications, queries and helper methods of `notes.py`."""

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
    handler,
    ops,
    read_ahead,
    std,
)
from .types import Note
lazy from .notes import Notes
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_notes_plans.json")


class _NotesBase(Cell):
    """The specifications and helper methods of cell Notes."""

    soma_name = "Notes"
    soma_stores = True
    soma_loops = ("init", "list_notes", "export_org", "delete_org", "erase_org")
    soma_scale = ScaleSpec(replicas=3, consistency="strong", tolerance=1)
    soma_migrations = ()
    soma_policies = (
        PolicySpec(
            "only members use notes",
            "notes",
            ("read", "insert", "update", "delete"),
            method="_policy_0_notes",
            uses=("org",),
            events=True,
            condition="members[(org, caller.user)]?.role",
            fields=("org",),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("0a4fc04f662b",)),
            tenant=("org",),
        ),
        PolicySpec(
            "authors and admins change a note",
            "notes",
            ("insert", "update", "delete"),
            method="_policy_1_notes",
            uses=("author", "org"),
            events=True,
            condition="note.author == caller.user || Orgs.is_admin(note.org, caller.user)",
            fields=("author", "org"),
            of_caller=("user",),
            tables=("Orgs.members",),
            clauses=(("user",), ("e14ce3e19b87", "80b628024a7a")),
            tenant=("org",),
        ),
    )
    soma_rules = (
        RuleSpec(
            "rule",
            "a note is stored under its id",
            "12c0e4271e40",
            (
                RulePart(
                    "_rule_1",
                    reads=(
                        RuleRead("Notes.notes", uses=()),
                        RuleRead("Notes.notes", uses=("", "id")),
                    ),
                    over="keys",
                    measure="_rule_2",
                ),
            ),
            enforced=False,
        ),
        RuleSpec(
            "rule",
            "a note keeps its author",
            "76a9df03d312",
            (
                RulePart(
                    "_rule_3",
                    reads=(
                        RuleRead("Notes.notes", uses=()),
                        RuleRead("Notes.notes", uses=("", "author")),
                        RuleRead("Notes.notes", uses=("", "author")),
                    ),
                    over="changes",
                ),
            ),
            enforced=False,
        ),
        RuleSpec(
            "foreign key",
            "notes.org -> orgs",
            "cdee52981897",
            (
                RulePart(
                    "_rule_4",
                    reads=(
                        RuleRead("Notes.notes", uses=("org",)),
                        RuleRead(
                            "Orgs.orgs",
                            parent=0,
                            via=".org:Int, .id:Int desc, |key|int:Int",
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
            "notes.org",
            "2cdeb6361b85",
            (
                RulePart(
                    "_rule_5",
                    reads=(
                        RuleRead("Notes.notes", uses=()),
                        RuleRead("Notes.notes", uses=("", "org")),
                        RuleRead("Notes.notes", uses=("", "org")),
                    ),
                    over="changes",
                ),
            ),
        ),
    )
    soma_handler_facts = {
        "init": {"responses": ("500",), "unserved": True, "changes": False},
        "list_notes": {
            "memory_only": True,
            "affinity": {"notes": "org"},
            "runs_as": "caller",
            "read_plan": (
                _PLANS.read_plan("Notes.list_notes"),
                {"search_operand": std.search_operand},
            ),
            "grows": True,
            "straight_line": True,
            "changes": False,
        },
        "add_note": {
            "responses": ("422",),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"notes": ""},
            "runs_as": "caller",
        },
        "show_note": {
            "responses": ("404",),
            "memory_only": True,
            "affinity": {"notes": "id"},
            "runs_as": "caller",
            "read_plan": (_PLANS.read_plan("Notes.show_note"), {}),
            "straight_line": True,
            "changes": False,
        },
        "replace_note": {
            "responses": ("404", "422"),
            "memory_only": True,
            "affinity": {"notes": "id"},
            "runs_as": "caller",
        },
        "edit_note": {
            "responses": ("404", "409", "422"),
            "memory_only": True,
            "affinity": {"notes": "id"},
            "runs_as": "caller",
        },
        "save_edit": {
            "responses": ("422",),
            "memory_only": True,
            "inner": True,
            "affinity": {"notes": "id"},
            "runs_as": "caller",
        },
        "check_title": {"responses": ("422",), "inner": True, "changes": False},
        "delete_note": {
            "responses": ("404",),
            "memory_only": True,
            "affinity": {"notes": "id"},
            "runs_as": "caller",
        },
        "export_org": {
            "returns": "Map",
            "inferred": True,
            "responses": ("200 application/x-ndjson", "403"),
            "requests": ("req",),
            "memory_only": True,
            "runs_as": "caller",
            "changes": False,
        },
        "delete_org": {
            "responses": ("403", "404"),
            "requests": ("req",),
            "memory_only": True,
            "affinity": {"orgs": "org", "members": "org"},
            "runs_as": "system",
        },
        "erase_org": {
            "returns": "Bool?",
            "inferred": True,
            "memory_only": True,
            "inner": True,
            "affinity": {"notes": "org", "orgs": "org"},
            "runs_as": "caller",
        },
        "_policy_1_notes": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
        "_replace_note_opening": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "tenant_scope": "leaves",
            "changes": False,
        },
        "_replace_note_opening2": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "tenant_scope": "leaves",
            "changes": False,
        },
        "_policy_0_notes": {
            "requests": ("caller",),
            "memory_only": True,
            "inner": True,
            "runs_as": "caller",
            "changes": False,
        },
    }
    app: App

    def soma_query_policies_of_notes(self: Notes) -> Value:
        """The read policies of notes, as filters — main.cell"""
        if (soma_rows := std.current_snapshot()) is not None:
            return self.soma_query_policies_of_notes_straight(soma_rows)

        def _condition(caller: Value, _row_key: Value, _own_row: Value) -> Value:
            async def _operand() -> Value:
                return await self.app.Orgs._tenant_has_member(caller, _own_row["org"])

            return std.Exact(std.Split(_operand, True, False))

        return (std.PolicyFilter(lambda caller: None, [std.Reading((".org:Int",), _condition)]),)

    def soma_query_list_notes_matches(self: Notes, org: Value, q: Value) -> Value:
        """notes.values |> filter(n => n.org == org) |> text_search(q, "title", "body") — main.cell"""
        return (
            std.slot_query(self.notes, "values", self.soma_query_policies_of_notes())
            .filter(
                Lambda("n", lambda n: n["org"] == org),
                condition=std.Comparison(".org:Int", "==", org),
            )
            .text_search(q, "title", "body", column=_PLANS.column("$search_words|items:String"))
        )

    def soma_query_list_notes_items(self: Notes, matches: Value, page: Value) -> Value:
        """matches
        |> sort_by("id", "desc")
        |> drop((page - 1) * PAGE_SIZE)
        |> take(PAGE_SIZE) — main.cell"""
        return (
            std.as_query(matches)
            .sort_by(std.Order({"id": "Int"}), std.SortBy("id", "desc", (".id:Int",)))
            .drop((page - 1) * 20)
            .take(20)
        )

    def soma_query_list_notes_total(self: Notes, matches: Value) -> Value:
        """len(matches) — main.cell"""
        return std.as_query(matches).len()

    def soma_query_export_org_rows(self: Notes, org: Value) -> Value:
        """notes.values
        |> filter(n => n.org == org)
        |> map(n => { ...n, author_email: Orgs.member_address(org, n.author) }) — main.cell"""
        _notes: Value = std.slot_query(
            self.notes, "values", self.soma_query_policies_of_notes()
        ).filter(
            Lambda("n", lambda n: n["org"] == org), condition=std.Comparison(".org:Int", "==", org)
        )

        async def _step(n: Value) -> Value:
            return std.with_entries(
                n, "author_email", await self.app.Orgs.member_address(org, ops.typed(n["author"]))
            )

        return _notes.map(Lambda("n", _step, batched=True))

    def soma_query_export_org_notes(self: Notes, rows: Value) -> Value:
        """stream_jsonl(rows, "notes.jsonl") — main.cell"""
        return std.as_query(rows).response(
            "notes.jsonl",
            builtin="stream_jsonl",
            fields=("id", "org", "author", "created", "edited", "title", "body", "author_email"),
        )

    def soma_query_erase_org_batch(self: Notes, org: Value) -> Value:
        """notes.values |> filter(n => n.org == org) |> take(ERASE_BATCH) — main.cell"""

        def _soma_query() -> Value:
            return (
                std.slot_query(self.notes, "values")
                .filter(
                    Lambda("n", lambda n: n["org"] == org),
                    condition=std.Comparison(".org:Int", "==", org),
                )
                .take(100)
            )

        return std.DirectQuery(
            self.notes.local,
            "values",
            _PLANS.shape("take by org"),
            lambda: (org,),
            _soma_query,
            most=100,
        )

    def soma_query_policies_of_notes_straight(self: Notes, soma_rows: std.Snapshot) -> Value:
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

    async def _rule_1(self: Notes, _soma_rows: list[Value]) -> Value:
        async def _step(id_: Value) -> Value:
            note = await self.notes.get(id_)
            return note is None or note["id"] == id_

        return await std.all_async(_soma_rows, Lambda("id", _step, batched=True))

    async def _rule_2(self: Notes, _soma_rows: list[Value], _soma_probe: Value) -> Value:
        async def _step_2(id_: Value) -> Value:
            note = await self.notes.get(id_)
            _holds = bool(_soma_probe.may_fail(0, note, "==", None, note is None))
            if not _holds:
                _id_2 = note["id"]
                _holds = bool(_soma_probe.requires(1, _id_2, "==", id_, _id_2 == id_))
            return _holds

        return await std.all_async(_soma_rows, Lambda("id", _step_2, batched=True))

    async def _rule_3(self: Notes, _soma_rows: list[Value], _soma_old: Value) -> Value:
        async def _step(_row_key: Value) -> Value:
            old: Value = _soma_old
            new = await self.notes.get(_row_key)
            return old is None or new is None or ops.eq(new["author"], old["author"])

        return await std.all_async(
            _soma_rows, Lambda("_row_key", _step, batched=True, keys=[self.soma_keys_1_1])
        )

    async def _rule_4(self: Notes, _soma_rows: list[Value]) -> Value:
        async def _step(orgs_referrer: Value) -> Value:
            return await self.app.Orgs.orgs.has(orgs_referrer["org"])

        return await std.all_async(_soma_rows, Lambda("orgs_referrer", _step, batched=True))

    async def _rule_5(self: Notes, _soma_rows: list[Value], _soma_old: Value) -> Value:
        async def _step(_row_key: Value) -> Value:
            _old_row: Value = _soma_old
            _own_row = await self.notes.get(_row_key)
            return _old_row is None or (_own_row is None or _own_row["org"] == _old_row["org"])

        return await std.all_async(
            _soma_rows, Lambda("_row_key", _step, batched=True, keys=[self.soma_keys_1_3])
        )

    @handler("_policy_1_notes", "caller: Request", "_row_key: Any", "note: Note", returns="Bool")
    async def _policy_1_notes(self: Notes, caller: Value, _row_key: Value, note: Note) -> bool:
        """on _policy_1_notes(caller: Request, _row_key: Any, note: Note) — main.cell"""
        return ops.typed(
            ops.eq(note["author"], ops.entry(caller, "user"))
            or await self.app.Orgs.is_admin(note["org"], ops.entry(caller, "user"))
        )

    @handler("_replace_note_opening", "id: Int")
    async def _replace_note_opening(self: Notes, id_: int) -> Value:
        """on _replace_note_opening(id: Int) — main.cell"""
        await self.show_note(id_)
        return None

    @handler("_replace_note_opening2", "id: Int")
    async def _replace_note_opening2(self: Notes, id_: int) -> Value:
        """on _replace_note_opening2(id: Int) — main.cell"""
        await self.show_note(id_)
        return None

    @handler(
        "_policy_0_notes", "caller: Request", "_row_key: Any", "_own_row: Note", returns="Bool"
    )
    async def _policy_0_notes(self: Notes, caller: Value, _row_key: Value, _own_row: Note) -> bool:
        """on _policy_0_notes(caller: Request, _row_key: Any, _own_row: Note) — main.cell"""
        return await self.app.Orgs._tenant_has_member(caller, _own_row["org"])

    def soma_straight_list_notes(
        self: Notes, soma_rows: std.Snapshot, org: Value, q: Value = "", page: Value = 1
    ) -> Value:
        matches: list[Value] = self.soma_query_list_notes_matches(org, q)
        items: list[Value] = self.soma_query_list_notes_items(matches, page).run()
        total: int = self.soma_query_list_notes_total(matches).run()
        return {"items": items, "total": total, "has_more": total > page * 20}

    def soma_straight_show_note(self: Notes, soma_rows: std.Snapshot, id_: Value) -> Value:
        _note: Value = soma_rows[self.notes].get(id_)
        if _note is None:
            raise ops.rejected(404, "There is no such note.")
        return _note

    def soma_straight__replace_note_opening(
        self: Notes, soma_rows: std.Snapshot, id_: Value
    ) -> Value:
        self.soma_straight_show_note(soma_rows, id_)
        return None

    def soma_straight__replace_note_opening2(
        self: Notes, soma_rows: std.Snapshot, id_: Value
    ) -> Value:
        self.soma_straight_show_note(soma_rows, id_)
        return None

    def soma_straight__policy_0_notes(
        self: Notes, soma_rows: std.Snapshot, caller: Value, _row_key: Value, _own_row: Value
    ) -> Value:
        return self.app.Orgs.soma_straight__tenant_has_member(soma_rows, caller, _own_row["org"])

    def soma_keys_1_1(self: Notes, soma_keys: read_ahead.KeyCollector, _row_key: Value) -> None:
        soma_keys.row(self.notes, _row_key)

    def soma_keys_1_3(self: Notes, soma_keys: read_ahead.KeyCollector, _row_key: Value) -> None:
        soma_keys.row(self.notes, _row_key)

    def soma_keys_show_note(
        self: Notes, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.row(self.notes, id_)

    def soma_keys_replace_note(
        self: Notes, soma_keys: read_ahead.KeyCollector, id_: Value = None, draft: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_show_note, id_)
        soma_keys.call(self.soma_keys_save_edit, id_, None, None)

    def soma_keys_edit_note(
        self: Notes, soma_keys: read_ahead.KeyCollector, id_: Value = None, edit: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_show_note, id_)
        soma_keys.call(self.soma_keys_save_edit, id_, None, None)

    def soma_keys_save_edit(
        self: Notes,
        soma_keys: read_ahead.KeyCollector,
        id_: Value = None,
        stored: Value = None,
        changed: Value = None,
    ) -> None:
        soma_keys.row(self.notes, id_)

    def soma_keys_delete_note(
        self: Notes, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.key(self.notes, id_, deletes=True)

    def soma_keys_export_org(
        self: Notes, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, org, ops.entry(req, "user"))

    def soma_keys_delete_org(
        self: Notes, soma_keys: read_ahead.KeyCollector, req: Value = None, org: Value = None
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_close_org, org, None)

    def soma_keys_erase_org(
        self: Notes, soma_keys: read_ahead.KeyCollector, org: Value = None
    ) -> None:
        soma_keys.key(self.app.Orgs.orgs, org, deletes=True)

    def soma_keys_2_erase_org(self: Notes, soma_keys: read_ahead.KeyCollector, note: Value) -> None:
        soma_keys.key(self.notes, note["id"], deletes=True)

    async def soma_rehearse_2_erase_org(self: Notes, soma_items: Value) -> Value:
        for note in soma_items:
            await self.notes.delete(note["id"])

    def soma_keys__policy_1_notes(
        self: Notes,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        note: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys_is_admin, note["org"], ops.entry(caller, "user"))

    def soma_keys__replace_note_opening(
        self: Notes, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_show_note, id_)

    def soma_keys__replace_note_opening2(
        self: Notes, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_show_note, id_)

    def soma_keys__policy_0_notes(
        self: Notes,
        soma_keys: read_ahead.KeyCollector,
        caller: Value = None,
        _row_key: Value = None,
        _own_row: Value = None,
    ) -> None:
        soma_keys.call(self.app.Orgs.soma_keys__tenant_has_member, caller, _own_row["org"])
