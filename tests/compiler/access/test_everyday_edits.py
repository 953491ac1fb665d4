"""Mistakes and refactorings as developers make them, against the recorded file of one program."""

import pytest

from somac.manifest import Manifest
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from somac.verify.access_table.table_file import file_text, read_access_file
from tests.compiler.access.mutant_law import PROGRAMS
from tests.compiler.access.versions import checked
from tests.support.soak_cases import ci_keeps

pytestmark = pytest.mark.slow

FORUM = (PROGRAMS / "forum/main.cell").read_text()
LISTING = 'let listing = listings[id] ?? fail(404, "None.")\n'
OWN = 'require topic.author == user || moderates(topic.community, user) else 403 "Not yours."'
MODERATES = "role_of(community, user) == Owner || role_of(community, user) == Moderator"
APPROVER = "moderates(listing.community, req.user) && listing.seller != req.user"
JOIN = "members.set((community, req.user), { community, user: req.user, role })"
USE_UP = "invitations.delete(sha256(code))"


def route(code):
    return "    every 60s", f"{code}\n    every 60s"


# Each mistake has a part of its report, and then pairs of old and new text.
MISTAKES = {
    "a default publishes": (
        "`topics.draft` has another default",
        "draft: Bool = true",
        "draft: Bool = false",
    ),
    "a default promotes": ("`members.role`", "role: Role = Member,", "role: Role = Moderator,"),
    "a default approves": ("`listings.review`", "= Pending", "= Approved"),
    "a default of a guard": (
        "`profiles.is_staff`",
        "is_staff: Bool = false",
        "is_staff: Bool = true",
    ),
    "a default of an argument": ("`Forum.invite`", "Role = Member)", "Role = Moderator)"),
    "bans expire": ("rows of `bans`", "Bool> [tenant(_key[0])", "Bool> [ttl(30d), tenant(_key[0])"),
    "bans are evicted": (
        "rows of `bans`",
        "Bool> [tenant",
        "Bool> [capacity(9), evict(lru), tenant",
    ),
    "passes expire early": ("rows of `passes`", "Pass> [tenant", "Pass> [ttl(1h), tenant"),
    "invitations last": ("rows of `invitations`", ", ttl(7d)", ""),
    "a longer expiry": ("`invitations.expires`", "+ 2d", "+ 200d"),
    "a longer constant": ("`passes.expires`", "LIFETIME = 1d", "LIFETIME = 365d"),
    "a looser constraint": ("`Forum.give_pass`", "le(24)", "le(2400)"),
    "an invitation is reused": ("dropped a write to `invitations`", USE_UP, ""),
    "a ban is not stored": ("`bans`", "bans.set((community, user), true)", "()"),
    "a suspension keeps its member": ("`members.active`", ", active: false", ""),
    "a write becomes conditional": ("`invitations`", USE_UP, f"if role == Owner {{ {USE_UP} }}"),
    "a stored field publishes": (
        "`topics.draft`",
        "...text, author",
        "...text, draft: false, author",
    ),
    "an edit publishes": ("`topics.draft`", "body: text.body", "body: text.body, draft: false"),
    "an edit takes over": (
        "`topics.author`",
        "body: text.body",
        "body: text.body, author: req.user",
    ),
    "a client makes itself staff": (
        "`profiles.is_staff`",
        *route("""on update(req: Request, profile: Profile) [PUT "/me"] {
            profiles.set(req.user, profile) }"""),
    ),
    "a form gains a field": (
        "`topics.draft`",
        *(
            "    draft: Bool = true\n",
            "",
            'body: String = "" }',
            'body: String = "", draft: Bool = true }',
        ),
    ),
    "anybody is invited as the owner": (
        "`Forum.invite`",
        "role != Owner else 422",
        "true else 422",
    ),
    "the owner can be suspended": ("`Forum.suspend`", "member.role != Owner", "true"),
    "a lock is ignored": ("`Forum.reply`", "!topic.locked", "true"),
    "a moderator of another community": ("`Forum.lock`", "topic.community == community", "true"),
    "a further role": ("`Forum.purge`", "support, legal", "support, legal, sales"),
    "a route moves to the guests": ("authentication", '"/me/bookmarks"', '"/guest/bookmarks"'),
    "a new route for guests": ("authentication", *route('on hello() [GET "/guest/x"] { 1 }')),
    "a twin without a guard": (
        "sets `topics.title` without",
        *route("""on retitle(id: Int, title: String) [PUT "/topics/{id}/title"] {
            topics.set(id, { ...topic_of(id), title }) }"""),
    ),
    "a twin with a weaker guard": (
        "sets `topics.locked` to true without",
        *route("""on close(req: Request, id: Int) [POST "/topics/{id}/close"] {
            topics.set(id, { ...own_topic(id, req.user), locked: true }) }"""),
    ),
    "a twin in a loop": (
        "deletes rows of `replies` without",
        *route('on clear(ids: List<Int>) [POST "/clear"] { for id in ids { replies.delete(id) } }'),
    ),
    "a twin without a role": (
        "deletes rows of `listings` without",
        *route('on drop(id: Int) [POST "/drop/{id}"] { listings.delete(id) }'),
    ),
    "a twin that approves": (
        "`listings.review`",
        *route(f"""on review(id: Int, review: Review) [PUT "/listings/{{id}}"] {{
            {LISTING} listings.set(id, {{ ...listing, review }}) }}"""),
    ),
    "a twin that reads": (
        "returns rows of `reports` without",
        *route('on one_report(id: Int) [GET "/reports/{id}"] { reports[id] }'),
    ),
    "a membership is handed on": (
        "now writes `members`",
        *route("""on hand_on(req: Request, c: Int, to: String) [POST "/hand-on"] {
            members.set((c, to), members[(c, req.user)] ?? fail(404, "No.")) }"""),
    ),
    "a ban is lifted": (
        "now writes `bans`",
        *route('on pardon(c: Int, user: String) [POST "/pardon"] { bans.delete((c, user)) }'),
    ),
    "a timer lifts bans": (
        "`bans`",
        *route("every 1h { for key in bans.keys { bans.delete(key) } }"),
    ),
    "a public slot": ("`views` is new", "memory {", "memory {\n views: Map<Int, Int> [public]"),
    "a claim is misspelt": (
        "`topics`",
        "claims.topic",
        "claims.thread",
        "{ topic: Int? }",
        "{ thread: Int? }",
        "{ topic: pass",
        "{ thread: pass",
    ),
}
HARMLESS = {
    "a handler's name": ("on accept(", "on join_community("),
    "a helper's name": ("own_topic", "editable_topic"),
    "a policy helper's name": ("moderates", "is_moderator"),
    "a variable's name": (
        "invitation = ",
        "found = ",
        "invitation.",
        "found.",
        "= invitation\n",
        "= found\n",
    ),
    "a parameter's name": (
        "code: String",
        "token: String",
        "[sha256(code)]",
        "[sha256(token)]",
        "delete(sha256(code",
        "delete(sha256(token",
    ),
    "a field's name": ("author", "writer"),
    "a slot's name": ("bans", "blocked"),
    "a variant's name": ("Moderator", "Steward"),
    "a type's name": ("Topic", "Thread", "Text", "Content"),
    "a cell's name": ("cell Forum", "cell Board"),
    "a path": ('"/memberships"', '"/join"'),
    "messages": ("No such", "There is no such", "Not yours.", "You cannot do this."),
    "the order of fields": (
        "    draft: Bool = true\n    locked: Bool = false",
        "    locked: Bool = false\n    draft: Bool = true",
    ),
    "the order of entries": (
        "{ community, user: req.user, role }",
        "{ role, user: req.user, community }",
    ),
    "the order of statements": (f"{JOIN}\n        {USE_UP}", f"{USE_UP}\n{JOIN}"),
    "the order of a guard": (
        APPROVER,
        "req.user != listing.seller && moderates(listing.community, req.user)",
    ),
    "the order of a helper": (MODERATES, " || ".join(reversed(MODERATES.split(" || ")))),
    "the order of a product": (
        "now_ms() + min(hours * 1h,",
        "min(1h * hours,",
        "LIFETIME)\n",
        "LIFETIME) + now_ms()\n",
    ),
    "an extracted test": (
        *(APPROVER, "may_approve(listing, req.user)"),
        *route("""on may_approve(l: Listing, user: String) -> Bool {
            moderates(l.community, user) && l.seller != user }"""),
    ),
    "an extracted write": (
        USE_UP,
        "use_up(code)",
        *route(f"on use_up(code: String) {{ {USE_UP} }}"),
    ),
    "an inlined helper": (
        "topics.set(id, { ...own_topic(id, req.user), draft: false })",
        f"let topic = topic_of(id)\n let user = req.user\n {OWN}\n"
        "topics.set(id, { ...topic, draft: false })",
    ),
    "an early return in a test": (
        MODERATES,
        "if role_of(community, user) == Owner { return true }\n"
        "role_of(community, user) == Moderator",
    ),
    "an early return instead of else": (
        "if member.active { member.role } else { () }",
        "if !member.active { return () }\n member.role",
    ),
    "a requirement instead of else": (
        'if found.author == req.user { replies.delete(id) } else { fail(403, "Not yours.") }',
        'require found.author == req.user else 403 "No."\n replies.delete(id)',
    ),
    "a negated guard": (
        OWN,
        'if topic.author != user && !moderates(topic.community, user) { fail(403, "No.") }',
    ),
    "a negated comparison": (
        'require invitation.expires > now_ms() else 404 "The invitation has expired."',
        'if invitation.expires <= now_ms() { fail(410, "Too late.") }',
    ),
    "fields instead of a pattern": (
        *("let { community, role } = invitation", "let community = invitation.community"),
        *("req.user, role }", "req.user, role: invitation.role }"),
    ),
    "a lookup instead of has": ("bans.has((community, user))", "bans[(community, user)] != ()"),
    "two filters": ("community && l.review", "community) |> filter(l => l.review"),
    "a decimal": ("decimal(0)", 'decimal("0.00")'),
    "durations": (
        "+ 2d",
        "+ 48h",
        "ttl(7d)",
        "ttl(168h)",
        "= 1d",
        "= 12h * 2",
        "every 60s",
        "every 1min",
    ),
    "a constant": ("+ 2d", "+ WAIT", "const PASS", "const WAIT = 2d\nconst PASS"),
    "a default that is written out": ("...text, author", "...text, draft: true, author"),
    "a field of a form": ('body: String = "" }', 'body: String = "", tags: List<String> = [] }'),
    "a field under a bypass": (
        "{ name: String }",
        "{ name: String, founded: Int = 0 }",
        "(id, { name })",
        "(id, { name, founded: now_ms() })",
    ),
    "a field in an update": (
        "    locked: Bool",
        "    edited: Int?\n    locked: Bool",
        "draft: false }",
        "draft: false, edited: now_ms() }",
    ),
    "a further parameter": ("Role = Member)", 'Role = Member, note: String = "")'),
    "another default": ('"light"', '"dark"'),
    "another limit": ("<= 1000", "<= 2000", "max_length(200)", "max_length(300)"),
    "another lifetime": ("List<Int>>", "List<Int>> [ttl(90d)]"),
    "a validation": (
        "communities.set(",
        'require name != "" else 422 "Name it."\n communities.set(',
    ),
    "a log line": (USE_UP, f'{USE_UP}\n print("somebody has joined")'),
    "fewer roles": ("support, legal", "support"),
    "a stricter guard": (" || moderates(topic.community, user) else", " else"),
    "a stricter policy": ("(!t.draft || t.author", "((!t.draft && !t.locked) || t.author"),
    "a route that reads": route("""on mine(req: Request) [GET "/my/topics"] {
        topics.values |> filter(t => t.author == req.user) |> sort_by("title") }"""),
    "a route that writes": route("""on set_theme(req: Request, theme: String) [PUT "/me/theme"] {
        profiles.set(req.user, { ...profiles[req.user] ?? fail(404, "No."), theme }) }"""),
    "a route that inserts": route("""on ask(req: Request, community: Int, title: String)
        [POST "/ask"] {
        let id = next_id()
        topics.set(id, { id, community, title, author: req.user }) }"""),
    "a twin with its guard": route("""on retitle(req: Request, title: String, n: Int)
        [PUT "/title"] {
        topics.set(n, { ...own_topic(n, req.user), title }) }"""),
    "a private slot": (
        *("memory {", "memory {\n notes: Map<String, String>"),
        *route("""policy "own notes" for (user, note) in notes { user == caller.user }
            on jot(req: Request, text: String) [PUT "/me/note"] { notes.set(req.user, text) }"""),
    ),
}


@pytest.fixture(scope="module")
def recorded(tmp_path_factory):
    main = tmp_path_factory.mktemp("forum") / "main.cell"
    main.with_suffix(".access.toml").write_text(file_text(table_of(checked(FORUM))))
    return read_access_file(main)


def failures(recorded, *edits):
    source = FORUM
    for old, new in zip(edits[::2], edits[1::2], strict=True):
        assert old in source
        source = source.replace(old, new)
    program = checked(source)
    return [x for x in changes_since(recorded, table_of(program), program, Manifest()) if x.fails]


def test_the_unchanged_program_has_no_changes(recorded):
    program = checked(FORUM)
    assert changes_since(recorded, table_of(program), program, Manifest()) == []


@pytest.mark.parametrize("name", ci_keeps(MISTAKES, *list(MISTAKES)[::3]))
def test_a_mistake_is_reported(recorded, name):
    words, *edits = MISTAKES[name]
    sentences = [change.sentence for change in failures(recorded, *edits)]
    assert any(words in sentence for sentence in sentences), sentences


@pytest.mark.parametrize("name", ci_keeps(HARMLESS, *list(HARMLESS)[::3]))
def test_a_harmless_edit_passes(recorded, name):
    assert [(x.sentence, x.details) for x in failures(recorded, *HARMLESS[name])] == []


@pytest.mark.parametrize(
    "edit", [(OWN, ""), (MODERATES, "role_of(community, user) != ()")], ids=["guard", "policy"]
)
def test_an_edit_of_a_helper_is_reported_once(recorded, edit):
    (change,) = failures(recorded, *edit)
    assert [label for label, _ in change.details].count("also") >= 2
