"""A service with every kind of declaration, and the edits from which pairs of versions are drawn.

Its routes stay the same in all versions. With `rare`, they store the values that only an edit has
made possible. Its jobs and runs stop at a gate, so that they are pending during a deploy. A slot,
a job and a run hold a streamed file.
"""

import re
from random import Random
from typing import NamedTuple

from somac.frontend import nodes as n
from somac.manifest import Manifest

SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }"
MANIFEST_END = "# end of soma.toml\n"
MISPLACED = "could not change rows with streamed files"
"""Said of an edit that the plan accepts, but that starts only if no file is stored."""
LIBRARY = "cell Library { on version() { 1 } }"

SERVICE = """[package]
name = "shop"
[auth]
secret = "env:SHOP_SECRET"
# end of soma.toml
/*imports*/
const OLDEST = 0
type Title = String [max_length(20)]
setting NEWEST: Int = 1000
setting IS_BROKEN: Bool = false
cell type Claims { tenant: String, desk: Int }
cell type Kind { variants { Plain = "plain", Urgent { level: Int } = "urgent" } }
cell type Tag { text: String [max_length(9)] }
cell type Task { id: Int, kind: Kind, tags: List<Tag>, fallback: Kind = Plain }
cell type Note {
    id: Int, tenant: String, owner: String, title: Title, kind: Kind, tags: List<Tag>, size: Int
    rank: Int, memo: String? /*fields*/
}
cell type Scan { file: File, pages: Int }
cell Shop [user] {
    /*scale*/
    memory {
        notes: Map<Int, Note> [persistent]
        marks: Map<String, Int> [persistent, public]
        spare: Map<Int, Int> [persistent, public]
        scans: Map<String, Scan> [public, persistent]
    }
    policy "tenants" for n in notes { n.tenant == caller.claims.tenant }
    policy "recent" [read] for n in notes { n.owner == caller.user || _is_recent(n.id) }
    state review [rows(notes)] { initial: open  open -> flagged  flagged -> open  open -> shut }
    on init() {
        require all(scans.values, scan => _is_whole(scan.file)) else "a file is damaged"
        if IS_BROKEN {
            sleep(1500)
            fail(400, "a service that it needs is down")
        }
    }
    on _is_recent(id: Int) -> Bool { id >= OLDEST && id <= NEWEST }
    on login(user: String, team: String) [POST "/login", public] {
        sign_in(user, [], { tenant: team, desk: 1 })
    }
    on _draft(id: Int, rare: Bool, req: Request) -> Note {
        let kind = if id % 2 == 0 { Plain } else { Urgent { level: id } }
        return {
            id, tenant: req.claims.tenant, owner: req.user ?? "", title: "a usual title", kind,
            tags: [{ text: "a tag!" }], size: 0, rank: 1, memo: "m" /*values*/
        }
    }
    on _task(note: Note) -> Task { { id: note.id, kind: note.kind, tags: note.tags } }
    on put(id: Int, rare: Bool, req: Request) [POST "/put"] {
        notes.set(id, _draft(id, rare, req))
        spare.set(id, id)
    }
    on touch(id: Int) [POST "/touch"] {
        let note = notes[id] ?? fail(404, "no note")
        notes.set(id, { ...note, size: note.size + _weight(note.kind) })
    }
    on replace_(id: Int, req: Request) [POST "/replace"] {
        let note = notes[id] ?? fail(404, "no note")
        notes.set(id, { ..._draft(id, false, req), owner: note.owner, size: note.size + 1 })
    }
    on flag(id: Int, rare: Bool) [POST "/flag", per_user] {
        let is_open = get_status(id, "review") == "open"
        if is_open { transition(id, "flagged") } else { transition(id, "open") }
    }
    on index() -> List<Note> [GET "/notes"] { notes.values |> take(500) }
    on _weight(kind: Kind) -> Int { match kind { Plain -> 1  Urgent { level } -> 1 } }
    on _mark(key: String) { marks.set(key, (marks[key] ?? 0) + 1) }
    on _pass_gate() { require marks.has("gate") else "the gate is closed" }
    on gate(is_open: Bool) [POST "/gate", public] {
        if is_open { marks.set("gate", 0) } else { marks.delete("gate") }
    }
    on marked() [GET "/marks", public] { marks.keys |> take(500) |> map(key => [key, marks[key]]) }
    on plan(key: String, id: Int, rare: Bool, req: Request) [POST "/plan"] {
        later _finish(key, _task(_draft(id, rare, req))) [tries 1, caller]
    }
    on _finish(key: String, task: Task) {
        require _weight(task.kind) == 1 && notes.has(task.id) else "the job cannot see its note"
        _pass_gate()
        _mark(key)
    }
    on sweep(key: String, id: Int, rare: Bool, req: Request) [POST "/sweep"] {
        later _sweep(key) [tries 1, caller]
    }
    on _sweep(key: String) {
        let labels: List<Tag> = [{ text: "first" }, { text: "last" }]
        each 1 label in labels {
            if _label(label) == "last" { _pass_gate() } else { _mark("{key} begun") }
        }
        _mark(key)
    }
    on _label(tag: Tag) -> String { tag.text }
    on approve(key: String, id: Int, rare: Bool, req: Request) [POST "/approve"] {
        approval(key, _task(_draft(id, rare, req)))
    }
    workflow approval(key: String, task: Task) [public] {
        step waiting: until marks.has("gate")
        require _weight(task.kind) == 1 && notes.has(task.id) else "the run cannot see its note"
        _mark(key)
    }
    on _is_whole(file: File) -> Bool { md5(file.content) == file.name }
    on scan(key: String, file: File) [PUT "/scans/{key}", max_body("1MiB"), public] {
        scans.set("stored {key}", { file, pages: 0 })
        later _index("index {key}", file) [tries 1]
        filing("filing {key}", file)
    }
    on _index(key: String, file: File) {
        _pass_gate()
        _mark_whole(key, file)
    }
    workflow filing(key: String, file: File) [public] {
        step filed: until marks.has("gate")
        _mark_whole(key, file)
    }
    on _mark_whole(key: String, file: File) {
        require _is_whole(file) else "the work cannot see its file"
        _mark(key)
    }
    on turn_pages() [POST "/turn", public] {
        for key in scans.keys |> take(500) {
            let scan = scans[key] ?? fail(404, "no scan")
            scans.set(key, { ...scan, pages: scan.pages + 1 })
        }
        scans.values |> take(500) |> map(scan => md5(scan.file.content))
    }
    /*sections*/
}
/*cells*/
"""


class Edit(NamedTuple):
    """A change of one `kind` of declaration. A version has at most one edit of each `area`.

    If the plan refuses it, one of its hints must contain `advice`, and `way_out` follows that.
    """

    name: str
    kind: type
    area: str
    changes: dict
    advice: str = ""
    way_out: dict | None = None

    @property
    def has_history(self):
        """Whether it makes sense only after a version without it."""
        return bool(self.advice) or any("migrate 1" in text for text in self.changes.values())


def _before(anchor, text):
    return {f"/*{anchor}*/": f"{text}\n/*{anchor}*/"}


def _field(declaration, value=""):
    return _before("fields", f", {declaration}") | (
        _before("values", f", {value}") if value else {}
    )


def _migration(steps, hold=""):
    return _before("sections", f"migrate 1 {hold} {{ {steps} }}") | _before("cells", "OLD_NOTE")


def _section(name, kind, text, anchor="sections"):
    return Edit(name, kind, name, _before(anchor, text))


_END = ' }\n    policy "recent"'
_PRIVATE = "n.only == () || n.only == caller.user || n.owner == caller.user"
_TO_TEXT = {"rank: Int": "rank: String", "rank: 1": 'rank: "1"'}
_CONVERT = "convert notes(old: OldNote) { { ...old, rank: to_string(old.rank) } }"
_REVERT = "revert notes(note: Note) { { ...note, rank: to_int(note.rank) ?? 0 } }"
_KEPT = "id, tenant, owner, title, kind, tags, size, rank"
_WITHOUT_MEMO = ", ".join(f"{name}: old.{name}" for name in _KEPT.split(", "))
_ADD_SUM = "convert scans(old: OldScan) { { ...old, sum: md5(old.file.content) } }"
_REKEY = 'convert keys scans(key: String, scan: Scan) { "{md5(scan.file.content)} {key}" }'
_CONVERT_JOBS = (
    "convert jobs _index(key: String, file: File) { { sum: md5(file.content), key, file } }"
)
_TO_ORG = {
    "claims.tenant": "claims.org",
    "tenant: team": "org: team",
    "Claims { tenant": "Claims { org",
}

EDITS = [
    Edit("optional field", n.RecordFields, "pin", _field("pin: Bool?", "pin: true")),
    Edit("field with a default", n.RecordFields, "hue", _field("hue: Int = 1", "hue: 2")),
    Edit(
        "required field",
        n.RecordFields,
        "cost",
        _field("cost: Int", "cost: 2"),
        "`cost: Int = 0`",
        {"cost: Int": "cost: Int = 0"},
    ),
    Edit(
        "nested field",
        n.RecordFields,
        "tag",
        {
            "(9)] }": "(9)], lang: String? }",
            "{ tag.text }": '{ tag.text + (tag.lang ?? "") }',
        },
    ),
    Edit(
        "renamed field",
        n.RecordFields,
        "note",
        {"memo: S": "remark: S", 'memo: "': 'remark: "'},
        "[was memo]",
        {"remark: String?": "remark: String? [was memo]"},
    ),
    Edit("new default", n.RecordFields, "note", {"memo: String?": 'memo: String? = "none"'}),
    Edit(
        "wider field",
        n.RecordFields,
        "note",
        {"rank: Int": "rank: Int?", "rank: 1": "rank: if rare { () } else { 1 }"},
    ),
    Edit(
        "new variant",
        n.Variants,
        "kind",
        {
            '"urgent" }': '"urgent", Rare = "rare" }',
            "Plain -> 1": "Plain -> 1  Rare -> 1",
            "let kind = if": "let kind = if rare { Rare } else if",
        },
    ),
    Edit(
        "renamed variant",
        n.Variants,
        "kind",
        {"Plain": "Usual"},
        "`Usual [was Plain]`",
        {'Usual = "plain"': 'Usual = "plain" [was Plain]'},
    ),
    Edit(
        "tighter constraint in a job",
        n.RecordFields,
        "tag",
        {"(9)]": "(5)]", '{ text: "a tag!" }': '{ text: "t" }'},
    ),
    Edit("tighter constraint", n.Alias, "title", {"(20)": "(5)", '"a usual title"': '"short"'}),
    Edit(
        "looser constraint",
        n.Alias,
        "title",
        {
            "(20)": "(40)",
            '"a usual title"': 'if rare { "a title that is longer than twenty" } else { "t" }',
        },
    ),
    Edit(
        "renamed claim",
        n.RecordFields,
        "claims",
        _TO_ORG,
        'wire("old")',
        {"org: String": 'org: String [was tenant, wire("tenant")]'},
    ),
    Edit(
        "required claim",
        n.RecordFields,
        "claims",
        {
            "desk: Int": "desk: Int, plan: Int",
            "desk: 1": "desk: 1, plan: 1",
            "{ n.tenant ==": "{ caller.claims.plan < 9 && n.tenant ==",
        },
        "`plan: Int = 0`",
        {"plan: Int": "plan: Int = 0"},
    ),
    Edit("removed claim", n.RecordFields, "claims", {", desk: Int": "", ", desk: 1": ""}),
    Edit("constant in a policy", n.Const, "oldest", {"OLDEST = 0": "OLDEST = 3"}),
    Edit("setting in a policy", n.Setting, "newest", {"= 1000": "= 4"}),
    Edit("tighter policy", n.Policy, "tenants", {_END: f" && n.owner == caller.user{_END}"}),
    Edit("looser policy", n.Policy, "tenants", {_END: f" || n.id == 3{_END}"}),
    Edit(
        "policy on a new field",
        n.Policy,
        "only",
        _field("only: String?", "only: req.user")
        | _before("sections", f'policy "private" [read] for n in notes {{ {_PRIVATE} }}'),
    ),
    _section(
        "write policy",
        n.Policy,
        'policy "owners" [update] for n in notes { n.owner == caller.user }',
    ),
    Edit("bypass", n.Handler, "index", {'"/notes"]': '"/notes", bypass_policies]'}),
    Edit(
        "new slot",
        n.Memory,
        "extra",
        {
            "memory {": "memory {\n extra: Map<Int, Kind> [persistent, public]",
            "notes.set(id, _draft(": "extra.set(id, _draft(id, rare, req).kind)\n"
            "notes.set(id, _draft(",
        },
    ),
    Edit(
        "renamed slot",
        n.Memory,
        "spare",
        {"spare": "reserve"},
        "was spare]",
        {"Int, Int> [persistent": "Int, Int> [was spare, persistent"},
    ),
    Edit(
        "removed slot",
        n.Memory,
        "spare",
        {"spare: Map<Int, Int> [persistent, public]": "", "spare.set(id, id)": ""},
        "drop spare",
        _before("sections", "migrate 1 { drop spare }"),
    ),
    Edit(
        "new ttl",
        n.Memory,
        "spare",
        {"Int, Int> [persistent": "Int, Int> [ttl(1d), persistent"},
        "`expire_existing(1d)`",
        {"ttl(1d)": "ttl(1d), expire_existing(1d)"},
    ),
    Edit("new unique", n.Memory, "unique", {"Note> [persistent": "Note> [unique(id), persistent"}),
    Edit(
        "new state",
        n.Machine,
        "review",
        {
            "open -> shut": "open -> shut  open -> spam  spam -> open",
            "if is_open { tr": 'if is_open && rare { transition(id, "spam") } else if is_open { tr',
        },
    ),
    Edit(
        "renamed state",
        n.Machine,
        "review",
        {"flagged": "reported"},
        "`reported [was flagged]`",
        {"initial: open": "initial: open\n reported [was flagged]\n"},
    ),
    Edit("removed transition", n.Machine, "review", {"open -> shut": "flagged -> shut"}),
    Edit(
        "optional job parameter",
        n.Handler,
        "job",
        {
            "task: Task) {\n        require": "task: Task, hint: Int?) {\n        require",
            "req))) [tries": "req)), 1) [tries",
        },
    ),
    Edit(
        "renamed job",
        n.Handler,
        "job",
        {"_finish": "_conclude"},
        "[was _finish]",
        {"task: Task) {\n        require": "task: Task) [was _finish] {\n        require"},
    ),
    Edit(
        "code after a loop", n.Handler, "loop", {"}\n        _mark(key)\n": '}\n _mark("{key}")\n'}
    ),
    Edit(
        "new step", n.Workflow, "flow", {'has("gate")\n': 'has("gate")\n step resting: sleep 1ms\n'}
    ),
    Edit(
        "renamed step",
        n.Workflow,
        "flow",
        {"step waiting": "step pending"},
        "[was waiting]",
        {"step pending": "step pending [was waiting]"},
    ),
    Edit(
        "renamed cell",
        n.Cell,
        "cell",
        {"cell Shop [user]": "cell Store [user]"},
        "[was Shop]",
        {"Store [user]": "Store [user, was Shop]"},
    ),
    Edit("other tolerance", n.Scale, "scale", {"/*scale*/": "/*scale 0*/"}),
    Edit(
        "renamed package",
        Manifest,
        "package",
        {'name = "shop"': 'name = "store"'},
        'keep `name = "shop"`',
        {'name = "store"': 'name = "shop"'},
    ),
    Edit("import", n.Use, "imports", _before("imports", "use lib::library")),
    _section("interior", n.Interior, "interior { cell Inner { memory { seen: Map<Int, Int> } } }"),
    _section("timer", n.Every, 'every 1h { print("tick") }'),
    Edit(
        "state timeout",
        n.After,
        "review",
        _before("sections", 'after 1h in flagged { print("late") }'),
    ),
    _section("rule", n.DataRule, 'rule "sizes" [enforced] for n in notes { n.size >= 0 }'),
    _section("face", n.Face, "face { signal touch(id: Int) }"),
    _section("test", n.Test, 'test "nothing" { assert 1 == 1 }', "cells"),
    _section(
        "property",
        n.PropertyTest,
        'cell test Checks { property "p" forall x: Int in 0..1 ensures x == 0 }',
        "cells",
    ),
    Edit("retyped field", n.Migration, "note", _TO_TEXT, "convert notes", _migration(_CONVERT)),
    Edit("way back", n.Migration, "note", _TO_TEXT | _migration(f"{_CONVERT} {_REVERT}")),
    Edit("held", n.Migration, "note", _TO_TEXT | _migration(f"{_CONVERT} {_REVERT}", "[hold]")),
    Edit(
        "removed field",
        n.Migration,
        "note",
        {", memo: String?": "", ', memo: "m"': ""},
        "convert notes",
        _migration(f"convert notes(old: OldNote) {{ {{ {_WITHOUT_MEMO} }} }}"),
    ),
    Edit(
        "field computed from a file",
        n.Migration,
        "scans",
        {"pages: Int }": "pages: Int, sum: String }", "0 })": "0, sum: md5(file.content) })"}
        | _before("cells", "cell type OldScan { file: File, pages: Int }")
        | _before("sections", f"migrate 1 {{ {_ADD_SUM} }}"),
    ),
    Edit(
        "keys computed from files",
        n.Migration,
        "scans",
        _before("sections", f"migrate 1 {{ {_REKEY} }}"),
    ),
    Edit(
        "converted job with a file",
        n.Migration,
        "scans",
        {
            "on _index(key: String,": "on _index(sum: String, key: String,",
            "later _index(": "later _index(md5(file.content), ",
        },
        "convert jobs _index",
        _before("sections", f"migrate 1 {{ {_CONVERT_JOBS} }}"),
    ),
    Edit(
        "no more streaming",
        n.Handler,
        "scans",
        {'max_body("1MiB"), public]': "public ]"},
        "keep `max_body`",
        {"public ]": 'max_body("2MiB"), public]'},
    ),
    Edit("versioned files", n.Memory, "scans", {"[public, p": "[versioned, public, p"}, MISPLACED),
    Edit(
        "declared tenant",
        n.Tenant,
        "claims",
        {"notes: Map": "teams: Map<String, Int> [persistent]\n notes: Map"}
        | {"]\n        marks:": ", tenant(tenant)]\n        marks:"}
        | _before(
            "sections",
            "tenant key in teams { key == caller.claims.tenant }\n"
            'policy "teams are fixed" [write] for seats in teams { false }',
        ),
    ),
]


def replaced(source, changes):
    for before, after in changes.items():
        assert before in source, before
        source = source.replace(before, after)
    return source


def edited(source, edits, takes_way_out=False):
    """Return the source after some edits, whose conversions read the rows of `source`."""
    old_note = re.search(r"cell type (Note \{.*?)/\*fields\*/", source, re.DOTALL)[1]
    for edit in edits:
        source = replaced(
            replaced(source, edit.changes), (edit.way_out or {}) if takes_way_out else {}
        )
    return source.replace("OLD_NOTE", f"cell type Old{old_note} }}")


def scaled(source):
    """Return a version for an embedded cluster."""
    return source.replace("/*scale*/", SCALE).replace("/*scale 0*/", SCALE.replace("1 }", "0 }"))


class Pair(NamedTuple):
    """The `old` source, the `edits` of the next version, and those of another `successor`."""

    old: str
    edits: list
    successor: list


def pair_of(seed):
    """Return a pair of versions. Consecutive seeds go through all edits."""
    rng, first = Random(seed), EDITS[seed % len(EDITS)]
    simple = [edit for edit in rng.sample(EDITS, len(EDITS)) if not edit.has_history]
    by_area = {edit.area: edit for edit in simple if edit.area != first.area}
    others = rng.sample(list(by_area.values()), 6)
    if first.kind is n.Migration:  # a conversion would have to supply the new fields
        others = [edit for edit in others if "/*fields*/" not in edit.changes]
    earlier, more, successor = others[3:], others[1 : rng.randint(1, 3)], others[:1]
    if first.kind is n.Migration and rng.random() < 0.5:  # its conversion meets tolerated rows
        earlier, more, successor = (
            [x for x in own if x.area != "title"] for own in (earlier, more, successor)
        )
        more.append(next(edit for edit in EDITS if edit.name == "tighter constraint"))
    return Pair(edited(SERVICE, earlier), [first, *more], successor)
