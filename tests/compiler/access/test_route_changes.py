"""The fingerprints of guards, of code under a bypass and of copies."""

import pytest

from somac.flow import evaluator
from tests.compiler.access.versions import changes_between, kinds_between, route_text, sides_of

pytestmark = pytest.mark.slow

DOCS = """
cell type Doc { owner: String, text: String, remarks: String, open: Bool, parent: Int? }
cell type Brief { text: String }
cell type Notice { user: String, text: String }
cell A {
    memory {
        docs: Map<Int, Doc> [persistent]
        notices: Map<Int, Notice> [persistent]
        admins: Map<String, Bool> [persistent, public]
        board: Map<Int, String> [persistent, public]
    }
    policy "docs" for d in docs { d.owner == caller.user }
    policy "notices" [read] for x in notices { x.user == caller.user }
    policy "anybody notifies" [write] for x in notices { true }
    on doc(id: Int) -> Doc { docs[id] ?? fail(404, "No such document.") }
    on r(req: Request, id: Int, other: Int, word: String) [POST "/r", MARKS] { CODE }
    MORE
}
"""


def docs(code, marks="user, bypass_policies"):
    """Return a program whose route has some code. What follows `;;` is further handlers."""
    code, _, more = code.replace("OWNER\n", OWNER).partition(";; ")
    return DOCS.replace("MARKS", marks).replace("CODE", code).replace("MORE", more)


def versions(code, marks="user, bypass_policies"):
    return sides_of(docs(code, marks))


OWNER = 'require doc(id).owner == req.user else 403 "Not yours."\n'
UNDER_A_BYPASS = {
    "a key": """
        OWNER
        doc(«id»«other»).text
        """,
    "a dropped condition": """
        «OWNER
        »«» doc(id).text
        """,
    "a condition that becomes optional": """
        «»«if word != "" {» OWNER
        «»«}
        » doc(id).text
        """,
    "an early return": """
        «»«if other > 0 { return doc(id).text }
        » OWNER
        doc(id).text
        """,
    "a caught failure": """
        «check(req, id)»«let _ = try { check(req, id) }»
        doc(id).text
        ;; on check(req: Request, id: Int) { OWNER
        }
        """,
    "an argument of an unmodelled builtin": """
        require regex_test(«doc(id).text»«word», "^a") else 403 "No."
        doc(id).text
        """,
    "a returned field": "{ text: doc(id).text«»«, more: doc(id).remarks» }",
    "a hidden field": 'without(doc(id), «"remarks"»«"text"»)',
    "the test of a field": """
        let d = doc(id)
        if «d.open»«!d.open» { d.text } else { "" }
        """,
    "a filter": "docs.values |> filter(d => d.open «&&»«||» d.owner == word) |> map(d => d.text)",
    "a written value": "docs.set(id, { ...doc(id), owner: «doc(other).owner»«req.user» })",
    "a write before its test": """
        «»«admins.set(req.user, true)
        »require admins.has(req.user) else 403 "No."
        «admins.set(req.user, true)
        »«»doc(id)
        """,
    "an error message": 'require doc(id).open else 403 "Closed«»«: {doc(id).text}»"',
    "an error before its test": """
        «OWNER
        »«»require doc(id).open else 403 "{doc(id).text}"
        «»«OWNER
        »
        """,
    "a variable in a loop": """
        let at = id
        for n in range(0, 3) { docs.delete(at)
        at = at + «1»«2» }
        """,
    "a break": """
        for d in docs.keys { «if d > id { break }
        »«» docs.delete(d) }
        """,
    "nested loops": """
        let all = docs.keys
        for a in all { for b in all { docs.set(a, doc(«a»«b»)) } }
        """,
    "a while loop": """
        let at = id
        while «doc(at).open»«true» { at = doc(at).parent ?? 0 }
        doc(at).text
        """,
    "a batch before its test": """
        «OWNER
        »«»each 10 key in docs.keys { docs.delete(key) }
        «»«OWNER
        »
        """,
    "a job": """
        later erase(«id»«other»)
        ;; on erase(id: Int) { docs.delete(id) }
        """,
    "a callback": """
        later call(id)
        ;; on call(id: Int) -> Int [outside] { id + 1 }
        on call_done(id: Int, n: Int) { docs.delete(«id»«n») }
        """,
    "a receiver": """
        emit gone(id) [caller]
        ;; }
        cell B { on gone(id: Int) { docs.delete(id«»« + 1») }
        """,
    "an event's audience": 'publish("shown", doc(id)) [«row docs[id]»«public»]',
    "recursion": """
        up(id)
        ;; on up(id: Int) -> String { let d = doc(id)
        if d.parent == () { d.text } else { up(«d.parent»«id + 1») } }
        """,
    "a stored lambda": """
        let tests = [d => «d.open»«true»]
        filter(docs.values, tests[0])
        """,
    "a pattern": 'match doc(id) { { open: «true»«false», text } -> text, _ -> "" }',
    "an identity": "sign_in(«req.user»«word»)",
    "a compared sentence": 'if doc(id).text == "«signed off»«in review»" { doc(id).remarks }',
    "a sentence as an argument": 'replace(doc(id).text, "«top secret»«no secret»", "")',
    "the source of a transition": """
        transition(id, "live")
        ;; state review [rows(docs)] { initial: draft
        draft -> approved -> live
        «»«draft -> live» }
        """,
    "two draws": """
        let a = to_string(uuid())
        let b = to_string(uuid())
        docs.set(id, { ...doc(id), remarks: a, text: b })
        «b»«a»
        """,
}
HARMLESS_UNDER_A_BYPASS = {
    "a variable": """
        OWNER
        «doc(id).text»«let found = doc(id)
        found.text»
        """,
    "a helper": """
        «OWNER
        »«check(req, id)
        » doc(id).text
        ;; «»«on check(req: Request, id: Int) { OWNER
        }»
        """,
    "an order": 'require «doc(id).open && id > other»«other < id && doc(id).open» else 403 "No."',
    "a split condition": """
        require id > 0 «&&»«else 403 "No."
        require» doc(id).open else 403 "No."
        """,
    "an `if` that fails": """
        «require doc(id).open else 403 "No."»«if !doc(id).open { fail(403, "No.") }»
        """,
    "a wording": 'require doc(id).open else 403 "«Closed»«Shut» by {doc(id).owner}"',
    "an unprotected field": "{ text: doc(id).text«»«, id» }",
}


@pytest.mark.parametrize("name", UNDER_A_BYPASS)
def test_code_under_a_bypass_cannot_change_unseen(name):
    (change,) = changes_between(*versions(UNDER_A_BYPASS[name]))
    assert change.kind.value == "changed"
    assert change.location.text.startswith("on r(")
    assert change.details


@pytest.mark.parametrize("name", HARMLESS_UNDER_A_BYPASS)
def test_an_equivalent_edit_keeps_the_fingerprints(name):
    assert changes_between(*versions(HARMLESS_UNDER_A_BYPASS[name])) == []


@pytest.mark.parametrize(
    "code",
    [f"«»«{OWNER}» doc(id).text", "{ text: doc(id).text«, more: doc(id).remarks»«» }"],
)
def test_a_further_requirement_or_a_field_less_is_narrower(code):
    assert kinds_between(*versions(code)) == {"narrower"}


def test_the_result_type_decides_which_fields_are_returned():
    old, new = (docs("doc(id)").replace(") [POST", f") -> {x} [POST") for x in ("Brief", "Doc"))
    assert route_text(old, "A.r").endswith("return docs: text")
    assert route_text(new, "A.r").endswith("return docs: open, owner, parent, remarks, text")
    assert kinds_between(old, new) == {"changed"}


def test_the_result_type_of_an_unknown_structure_is_recorded():
    old = docs('group_by(docs.values, "owner")')
    old = old.replace(") [POST", ") -> Map<String, List<Brief>> [POST")
    new = old.replace("Brief { text", "Brief { remarks: String, text")
    assert kinds_between(old, new) == {"changed"}


def test_a_further_field_in_a_nested_argument_is_a_change():
    code = """docs.set(id, { ...doc(id), ...form.part }) ;; }
        cell type Form { part: Part }
        cell type Part { text: String«»«, owner: String»"""
    old, new = (x.replace("word: String", "form: Form") for x in versions(code))
    assert kinds_between(old, new) == {"changed"}


@pytest.mark.parametrize(
    ("declared", "more"),
    [
        ("Map<String, Part>", "cell type Part { a: Int«»«, b: Int» }"),
        ("Part", "cell type Part { variants { Card { a: Int«»«, b: Int» }, Cash } }"),
    ],
)
def test_a_further_field_deep_in_a_returned_row_is_a_change(declared, more):
    marked = f"doc(id) ;; }} {more} cell B {{"
    old, new = (x.replace("parent: Int?", f"part: {declared}") for x in versions(marked))
    assert kinds_between(old, new) == {"changed"}


def test_a_further_variant_in_an_argument_is_a_change():
    code = """docs.set(id, { ...doc(id), text: to_string(kind) }) ;; }
        cell type Kind { variants { Guest, Member«»«, Staff» }"""
    old, new = (x.replace("word: String", "kind: Kind") for x in versions(code))
    assert kinds_between(old, new) == {"changed"}


def test_a_constraint_on_an_argument_is_a_requirement():
    old = docs("doc(id).text")
    new = old.replace("Request, id: Int,", "Request, id: Int [ge(1)],")
    assert (kinds_between(old, new), kinds_between(new, old)) == ({"narrower"}, {"changed"})


def test_a_header_argument_identifies_the_caller():
    old, new = versions('«require word == "k" else 403 "No."\n»«» board.values', "public")
    old, new = (x.replace("word: String", 'word: String [header("X-Key")]') for x in (old, new))
    assert kinds_between(old, new) == {"changed"}


def test_calls_beyond_the_limit_are_fingerprinted_from_their_source(monkeypatch):
    monkeypatch.setattr(evaluator, "NODES_PER_ROUTE", 1)
    old, new = versions("shown(id) ;; on shown(id: Int) { doc(id).«text»«remarks» }")
    assert "shown(…)" in route_text(old, "A.r")
    assert kinds_between(old, new) == {"changed"}


def test_the_else_of_a_step_is_a_branch():
    flow = """flow(word, id, other) ;; on ask(id: Int) [outside] { id }
        workflow flow(run: String, id: Int, other: Int) [bypass_policies, public] {
            let key = «id»«other»
            step asking: ask(id) else error { key = 0 }
            docs.delete(key)
        }"""
    assert "changed" in kinds_between(*versions(flow, "user"))


IS_ADMIN = "admins.has(req.user)"
OWN_ONLY = " |> filter(d => d.remarks == req.user)"
GUARDS = [
    (f'«require {IS_ADMIN} else 403 "No."\n»«» docs.values', "user"),
    (f'require {IS_ADMIN} «»«|| id > 0» else 403 "No."\n docs.values', "user"),
    (f"«if !{IS_ADMIN} {{ return response(403, 0) }}\n»«» docs.values", "user"),
    (f"«if {IS_ADMIN} {{»«» docs.delete(id) «}}»«»", "user"),
    (
        """ok(req.user)\n docs.values
        ;; on ok(u: String) { require «admins.has(u)»«u != ""» else 403 "No." }""",
        "user",
    ),
    (f"let all = docs.values\n«if !{IS_ADMIN} {{ return [] }}\n»«» all", "user"),
    (f"if {IS_ADMIN} {{ docs.values }} else {{ «[]»«docs.values» }}", "user"),
    (f'let d = doc(id)\n«if !{IS_ADMIN} {{ return without(d, "remarks") }}\n»«» d', "user"),
    (f"{{ one: doc(id), all: «if {IS_ADMIN} {{»«» docs.values «}} else {{ [] }}»«» }}", "user"),
    (f"«if {IS_ADMIN} {{»«» len(docs.values) «}}»«»", "user"),
    (f"all(req) ;; on all(req: Request) {{ «if {IS_ADMIN} {{»«» docs.values «}}»«» }}", "user"),
    ("docs.values« |> filter(d => d.remarks == req.user)»«»", "user"),
    (f"if {IS_ADMIN} {{ docs.delete(id)\n«»«}}\n» docs.delete(other) «}}»«»", "user"),
    (f'«if {IS_ADMIN} {{»«» sse("audit") «}}»«»', "user"),
    ('«require req.headers["x-key"] == "k" else 403 "No."\n»«» board.values', "public"),
    ('«require docs.has(id) else 404 "No."\n»«» board[id]', "user"),
    (f"«if !{IS_ADMIN} {{ return filter(docs.values, d => d.open) }}\n»«» docs.values", "user"),
    (f"let t = doc(id).text\n if «»«!»{IS_ADMIN} {{ t }} else {{ slice(t, 0, 5) }}", "user"),
    (f"docs[«if {IS_ADMIN} {{ id }} else {{ 0 }}»«id»]", "user"),
    (f'{{ key: «if {IS_ADMIN} {{ "k" }} else {{ () }}»«"k"» }}', "user"),
    (f"for d in docs.values«{OWN_ONLY}»«» {{ board.delete(d.parent ?? 0) }}", "user"),
    (f"docs.values«{OWN_ONLY}»«» |> map(d => board[d.parent ?? 0])", "user"),
    (
        """docs.values« |> filter(d => sees(d, req.user))»«»
        ;; on sees(d: Doc, user: String) -> Bool { if d.remarks == user { return true }
        d.open }""",
        "user",
    ),
    ("«if !docs.has(id) { return response(404, 0) }\n»«» board[id]", "user"),
    ("board.keys« |> filter(key => docs.has(key))»«»", "user"),
    ('{ doc: docs[id], key: "k" }', "«user»«public»"),
    ("docs.values", "«role(staff)»«user»"),
    ("docs.values", "role(staff«»«, guest»)"),
    ("board.values", "«user»«public»"),
]


@pytest.mark.parametrize(("code", "marks"), GUARDS)
def test_a_guard_cannot_be_dropped_or_weakened(code, marks):
    assert "changed" in kinds_between(*versions(code, marks))


@pytest.mark.parametrize(
    ("code", "marks"),
    [
        ('«require id > 0 else 400 "No."\n»«» docs.values', "user"),
        ("docs.values", "«user»«public»"),
        ("«doc(id).text»«doc(other)»", "user"),
        (f"«»«all(req) }}\n on all(req: Request) {{» if {IS_ADMIN} {{ docs.values }}", "user"),
        ("«»«docs.set(id, { ...doc(id), text: word, open: true })»", "user"),
        ("«»«notices.set(next_id(), { user: doc(id).owner, text: doc(id).text })»", "user"),
        ('«»«publish("shown", doc(id)) [row docs[id]]»', "user"),
        ("«»«board.set(id, to_string(len(doc(id).text)))»", "user"),
    ],
)
def test_code_within_the_policies_needs_no_review(code, marks):
    assert not any(change.fails for change in changes_between(*versions(code, marks)))


@pytest.mark.parametrize(
    "code",
    [
        "«»«board.set(id, doc(id).text)»",
        'board.set(id, "{doc(id).text}«»« {doc(id).remarks}»")',
        "«if doc(id).open {»«» board.set(id, doc(id).text) «}»«»",
        "admins.set(«word»«doc(id).text», true)",
        """later show(id) [caller]
        ;; on show(id: Int) { progress("all", doc(id).text) [«caller»«public»] }""",
        """later show(id) [unique "show", public]
        ;; on show(id: Int) { require id > 0 else 400 "No«»« {doc(id).text}»" }""",
        "board.set(id, «slice(doc(id).text, 0, 4)»«doc(id).text»)",
        'board.set(id, docs.values« |> filter(d => d.open)»«» |> map(d => d.text) |> join(""))',
        '«require doc(id).open else 409 "No."\n»«» board.set(id, doc(id).text)',
        "notices.set(1, { user: «doc(id).owner»«word», text: doc(id).text })",
        "notices.set(1, { user: «doc(other).owner»«word», text: doc(id).text })",
        'docs.set(id, { ...doc(id), text: word })\n board.set(id, «"edited"»«word»)',
        'publish("shown", doc(id).text) [«caller»«public»]',
        'publish("shown", doc(id).text) [row docs[«id»«other»]]',
        "later post(«word»«doc(id).text») ;; on post(text: String) { board.set(1, text) }",
        "0 ;; every 1h { «»«for d in docs.values { board.set(1, d.text) }» }",
    ],
)
def test_a_copy_to_other_readers_needs_a_review(code):
    marks = "user, per_user" if code.startswith("board.set(id, docs.values") else "user"
    assert kinds_between(*versions(code, marks)) == {"changed"}


INBOX = ' ;; on inbox(req: Request) [GET "/inbox", user] { sse("inbox:{req.user}") }'


@pytest.mark.parametrize("marks", ["user", "user, bypass_policies"])
@pytest.mark.parametrize(
    "code",
    [
        'publish("e", id) [to "inbox:{«req.user»«word»}", row docs[id]]',
        'publish("e", id) [to ["a"«»«, "b"»], public]',
        'publish("e", id) [«»«to "a", »caller]',
        'emit e(id) [«to "a", »«»caller]',
        '«if doc(id).open {»«» publish("e", id) [to "a", caller] «}»«»',
        "emit e(id) [to docs.values« |> filter(d => d.open)»«» |> map(d => d.owner), caller]",
        'publish("inbox:{«req.user»«word»}", id) [public]' + INBOX,
        'sse("inbox:{«req.user»«word»}")',
        'sse("a"«»«, "b"»)',
        '0 ;; «»«on spy(name: String) [GET "/spy", user] { sse("inbox:{name}") }»',
        "0 ;; on ws(message: String) [user«»«, events(audit)»] { message }",
    ],
)
def test_a_channel_or_a_subscription_cannot_change_unseen(code, marks):
    assert "changed" in kinds_between(*versions(code, marks))


def test_channels_are_shown_and_may_move_into_a_variable():
    old = docs('publish("e", id) [to "inbox:{word}", caller]', "user")
    new = docs('let inbox = "inbox:{word}"\n publish("e", id) [to inbox, caller]', "user")
    assert 'send an event to "inbox:{word}"' in route_text(old, "A.r").splitlines()
    assert changes_between(old, new) == []


def test_a_handler_that_authenticates_is_recorded():
    code = (
        "0 ;; on who(token: String) -> Caller? [authenticate] { { user: «doc(1).owner»«token» } }"
    )
    assert kinds_between(*versions(code, "user")) == {"changed"}


def test_a_route_with_another_name_keeps_its_guards():
    old, new = versions(f'«require {IS_ADMIN} else 403 "No."\n»«» docs.values', "user")
    assert kinds_between(old, old.replace("on r(", "on listed(")) == {"equal"}
    assert kinds_between(old, new.replace("on r(", "on listed(")) == {"equal", "changed"}


def test_a_path_identifies_a_route_whatever_its_parameters_are_called():
    old, new = versions("docs.values", "«role(staff)»«user»")
    old = old.replace('"/r"', '"/r/{word}"')
    new = new.replace('"/r"', '"/r/{name}"').replace("word:", "name:").replace("on r(", "on s(")
    assert kinds_between(old, new) == {"equal", "changed"}


def test_another_role_is_no_rename():
    assert kinds_between(*versions("docs.values", "role(«staff»«other»)")) == {"changed"}


def test_the_lines_are_in_the_words_of_the_program():
    code = (
        OWNER + "docs.values |> filter(d => d.parent == id && doc(other).open) |> map(d => d.text)"
    )
    assert route_text(docs(code), "A.r").splitlines() == [
        "read docs[id], docs.values, docs[other]",
        "require docs[id] != () && doc(id).owner == req.user && docs[other] != ()",
        "where d.parent == id, doc(other).open",
        "return docs: text",
    ]
