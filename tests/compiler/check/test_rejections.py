"""The checks of `rejected_to`, `login_page`, `at`, and of a `try` that checks rules."""

import pytest

from somac.check import check
from somac.manifest import Manifest
from somac.verify.access_table.recording import table_of
from tests.support.programs import load_program

PROGRAM = """cell type Draft { qty: Int, next: String, inner: Inner?, tags: List<String> }
cell type Inner { size: Int }
cell type Line { part: Int }
cell Shop [public] {
    memory {
        parts: Map<Int, Inner>
        lines: Map<Int, Line> [references(part -> parts)]
        debits: Map<Int, Int>
        credits: Map<Int, Int>
    }
    rule "balanced" [enforced] debits.len == credits.len
    %s
}
"""
ROUTE = 'on save(id: Int, form: Form<Draft>) [POST "/{id}", rejected_to(_page)] { (form?).qty }\n'
BLAMING = 'on save(d: Draft) [POST "/"] { require d.qty > 0 else "No." at %s }'
TRYING = 'on save(id: Int) [POST "/{id}"] { let r = try { %s }\n %s\n r.message }'
PAGE = '{ markup("<p></p>") }'


def codes(source):
    return [found.code for found in check(load_program(PROGRAM % source), Manifest())]


@pytest.mark.parametrize(
    ("source", "code"),
    [
        (ROUTE + f"on _page(req: Request, error: Map, id: Int) {PAGE}", None),
        (ROUTE, "E600"),
        (ROUTE + 'on _page() { debits.delete(1)  markup("<p></p>") }', "E600"),
        (ROUTE + "on _page() { 1 }", "E600"),
        (ROUTE + f"on _page(org: Int) {PAGE}", "E601"),
        (ROUTE + f"on _page(id: String) {PAGE}", "E601"),
        (f'on entry(back: String) [GET "/login", login_page] {PAGE}', None),
        (f'on entry() [POST "/login", login_page] {PAGE}', "E602"),
        (f'on entry() [GET "/login", user, login_page] {PAGE}', "E602"),
        (f'on entry(org: Int) [GET "/login", login_page] {PAGE}', "E602"),
        (f'on a() [GET "/a", login_page] {PAGE}\non b() [GET "/b", login_page] {PAGE}', "E602"),
        (BLAMING % "d.inner.size", None),
        (BLAMING % "d.tags[d.qty]", None),
        (BLAMING % "d.tags[len(d.tags)]", "E603"),
        (BLAMING % "parts[1].size", "E603"),
        (TRYING % ("debits.set(id, 1)", "credits.set(id, 1)"), "E604"),
        (TRYING % ("parts.delete(id)", "lines.delete(id)"), "E604"),
        (TRYING % ("lines.set(id, { part: id })", "parts.set(id, { size: 1 })"), "E604"),
        (TRYING % ("lines.set(id, { part: id })", "lines.delete(id + 1)"), None),
        (TRYING % ("parts.delete(id)", 'if r.error != () { return html(409, "no") }'), None),
    ],
)
def test_diagnostics(source, code):
    assert codes(source) == ([code] if code else [])


def test_a_misspelt_field_after_at_is_reported():
    assert codes(BLAMING % "d.qyt") == codes('on save(d: Draft) [POST "/"] { d.qyt }') != []


def test_the_page_has_a_user_only_if_its_route_has():
    page = 'on _page(req: Request) { markup("<p>{lowercase(req.user)}</p>") }'
    assert codes(ROUTE.replace("rejected_to", "user, rejected_to") + page) == []
    guarded_call = 'on show(req: Request) [GET "/", user] { _page(req) }\n'
    assert codes(ROUTE + guarded_call + page) != []


def test_a_login_page_needs_no_access_rule_in_a_program_without_one():
    program = load_program(f'cell A {{ on entry() [GET "/login", login_page] {PAGE} }}')
    assert not list(check(program, Manifest()))


def test_a_clients_input_reaches_the_page():
    body = "{ html(form.fields.next.text) }"
    direct = codes(f'on page(form: Form<Draft>) [POST "/"] {body}')
    assert direct == codes(ROUTE + f"on _page(form: Form<Draft>) {body}") != []


def test_the_access_table_has_the_page_under_its_route():
    program = load_program("""cell Notes {
        memory { notes: Map<Int, String> }
        policy "own" for note in notes { note == caller.user }
        on page(id: Int) [bypass_policies] { markup("<p>{notes[id] ?? ""}</p>") }
        on save(id: Int) [POST "/{id}", user, rejected_to(page)] { notes.delete(id) }
    }""")
    (entry,) = (entry for entry in table_of(program).routes.values() if entry.is_recorded)
    assert entry.heading == "POST /{id}, for a user"
    assert "after a rejection: read notes[id]" in entry.text
