"""Absent values, cyclic data and failures in the conditions of policies."""

import io

import pytest

from somac.check import check
from somac.frontend.declarations.absent_callers import has_policy_copy
from somac.load import load
from somac.lsp.documents import analyze_document
from somac.manifest import Manifest
from somart.cell_tests.runner import run_tests
from somart.core.context.call_context import SYSTEM, Identity
from tests.runtime.policies.policy_diagnostics import reported
from tests.runtime.policies.policy_programs import Service

MATCHES = """
p.reviewer == WHO
!(WHO != p.reviewer)
if p.reviewer != WHO { return false }  true
let me = WHO  me == p.reviewer
_same(p.reviewer, WHO)
WHO |> B.reviews(p)
_asks(caller, p)
contains([p.reviewer], WHO)
[WHO] |> contains(p.reviewer)
index_of([p.reviewer], WHO) >= 0
[p.reviewer] |> any(r => r == WHO)
[WHO] |> any(me => me == p.reviewer)
(p.reviewer, 1) == (WHO, 1)
grants.values |> any(g => g.reviewer == WHO && g.reviewer == p.reviewer)
grants[WHO ?? ""]?.reviewer == p.reviewer
""".strip().splitlines()
UNTYPED = """
"{p.reviewer}" == "{WHO}"
grants.has(WHO) && p.reviewer != ()
grants[WHO] != () && p.reviewer != ()
""".strip().splitlines()


def posts(conditions, who):
    slots = [f"s{at}" for at in range(len(conditions))]
    policies = (
        f'policy "{s}" [public] for p in {s} {{ {x} }}'
        for s, x in zip(slots, conditions, strict=True)
    )
    return f"""cell type Post {{ reviewer: String? }}
    cell A {{
        memory {{ grants: Map<String, Post> [public]
            {" ".join(f"{s}: Map<Int, Post>" for s in slots)} }}
        {" ".join(policies)}
        on fill() {{
            grants.set("null", {{}})  grants.set("ann", {{ reviewer: "ann" }})
            {" ".join(f'{s}.set(1, {{}}) {s}.set(2, {{ reviewer: "ann" }})' for s in slots)}
        }}
        on seen() [scan] {{ [{", ".join(f"{s}.keys" for s in slots)}] }}
        on _same(a: String?, b: String?) -> Bool {{ a == b }}
        on _asks(caller: Request, p: Post) -> Bool {{ _same(WHO, p.reviewer) }}
        on in_handler() {{ _same((), ()) }}
    }}
    cell B {{ on reviews(user: String?, p: Post) -> Bool {{ A._same(p.reviewer, user) }} }}
    """.replace("WHO", who)


@pytest.mark.slow
@pytest.mark.parametrize(("who", "absent"), [("caller.user", None), ("caller.claims.name", "eve")])
def test_an_absent_caller_or_claim_matches_nothing(who, absent):
    conditions = MATCHES + (UNTYPED if absent else [])
    app = Service(posts(conditions, who)).app
    app.call("A", "fill", caller=SYSTEM)
    for caller, keys in ((Identity(absent), []), (Identity("ann", (), {"name": "ann"}), [2])):
        seen = dict(zip(conditions, app.call("A", "seen", caller=caller), strict=True))
        assert seen == dict.fromkeys(conditions, keys)
    assert app.call("A", "in_handler") is True


def test_the_guards_add_no_diagnostic_and_leave_a_test_for_absence_alone():
    source = posts(["caller.user == ()", *MATCHES[:5]], "caller.user").replace("_same", "same")
    assert reported(source) == []
    app = Service(source).app
    app.call("A", "fill", caller=SYSTEM)
    assert app.call("A", "seen")[0] == [1, 2]


def test_a_copy_is_made_of_the_imported_helper_and_editors_see_through_it(tmp_path):
    helper = "on same<T>(a: T?, b: T?) -> Bool { a == b }"
    text = """use right
    cell type Post { reviewer: String? }
    cell A {
        memory { posts: Map<Int, Post> }
        policy "p" [public] for p in posts { same(p.reviewer, caller.user) }
        on tell(p: Post) [POST "/", user] { publish("e", 1) [row p of posts] }
    }"""
    files = {
        "soma.toml": '[package]\nname = "a"\n',
        "main.cell": "use wrong\nuse blog\ncell Main {}",
        "wrong.cell": f"cell Wrong {{ {helper} }}",
        "right.cell": f"cell Right {{ {helper} }}",
        "blog.cell": text,
    }
    for name, content in files.items():
        (tmp_path / name).write_text(content)
    program = load(str(tmp_path / "main.cell")).program
    assert [cell.name for cell in program.cells if has_policy_copy(cell, "same")] == ["Right"]
    assert [item.message for item in check(program, Manifest()) if item.counted] == []
    path = str(tmp_path / "blog.cell")
    index = analyze_document(path, text, {}).symbol_index
    for name in ("same", "posts"):
        assert index.at(path, text.rindex(name)).symbol.name == name


NESTED = """
cell A {
    memory { parents: Map<String, List<String>> [persistent]  docs: Map<Int, String> [persistent] }
    policy "nested" for team in docs { CONDITION }
    on _within(team: String, user: String) -> Bool {
        team == user || ((parents[team] ?? []) |> any(parent => _within(parent, user)))
    }
    on _root(team: String) -> String { match parents[team] { () -> team  up -> _root(up[0]) } }
    on fill() {
        parents.set("a", ["b"])  parents.set("b", ["a", "ann"])  parents.set("c", ["bob"])
        docs.set(1, "a")  docs.set(2, "c")
    }
    on seen() { docs.keys }
}
"""
LOOP = 'let t = team  while parents.has(t) { t = (parents[t] ?? [""])[0] }  t == caller.user'


@pytest.mark.slow
@pytest.mark.parametrize(
    ("condition", "of_ann"),
    [("_within(team, caller.user)", [1]), ("_root(team) == caller.user", []), (LOOP, [])],
)
def test_a_cycle_fails_no_call(condition, of_ann):
    app = Service(NESTED.replace("CONDITION", condition)).app
    lines = app.policies.log.record()
    app.call("A", "fill", caller=SYSTEM)
    assert [app.call("A", "seen", caller=Identity(x)) for x in ("ann", "bob")] == [of_ann, [2]]
    assert lines[-1].startswith('warning: seen: policy "nested" hid docs[1]') == (not of_ann)


NOTES = """
cell type Note { org: Int, text: String }
cell A {
    memory { notes: Map<Int, Note> [persistent] }
    policy "same org" for n in notes { n.org == caller.claims.org }
    on add(org: Int) [POST "/notes", user] { notes.set(1, { org, text: "secret" }) }
    on page() [GET "/notes", user, scan] { notes.values }
}
test "fails" {
    notes.set(1, { org: 7, text: "secret" })
    as_user("ann", [], { org: "7" })
    page()
    as_user("eve", [], { org: 8 })
    assert page() != []
}
test "passes" { as_user("joe")  assert try { add(7) }.error != () }
"""


def test_a_failed_test_names_the_policy_and_the_values():
    run_tests(Service(NOTES).spec, out := io.StringIO(), out)
    text, head = (
        out.getvalue(),
        'page: policy "same org" hid notes[1]: `n.org == caller.claims.org`',
    )
    assert f"warning: {head} failed (cannot compare" in text
    assert f'{head} is false with caller.user = "eve", caller.claims.org = 8, .org = 7' in text
    assert "secret" not in text
    assert "joe" not in text


def test_the_log_names_the_policy_of_a_rejection_and_the_response_does_not():
    service = Service(NOTES)
    service.site.log._stream = log = io.StringIO()
    response = service.send("ann", "POST /notes", {"org": 7})
    assert (response.status, "same org" in response.body) == (403, False)
    assert 'add: policy "same org" rejected the insert of notes[1]' in log.getvalue()


def test_a_helper_takes_the_caller_as_a_record():
    source = """cell type Post { team: String? }
    cell A {
        memory { posts: Map<Int, Post> }
        policy "p" for p in posts { _may_use(p, caller) }
        on _may_use(p: Post, who: Caller) -> Bool { p.team == who.claims.team }
        on identify(token: String) -> Caller? [authenticate] { { user: token } }
        on fill() { posts.set(1, {})  posts.set(2, { team: "red" }) }
        on seen() [GET "/", user, scan] { posts.keys }
    }"""
    assert reported(source) == []
    app = Service(source).app
    app.call("A", "fill", caller=SYSTEM)
    assert app.call("A", "seen", caller=Identity("ann", (), {"team": "red"})) == [2]
    assert app.call("A", "seen", caller=Identity("eve")) == []
