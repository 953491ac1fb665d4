"""However a route spells its check, its filled form opens just for the callers who can pass it."""

import pytest

from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor
from tests.runtime.validation.wire_programs import diagnostics

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Draft { name: String, salary: Int }
cell type Person { id: Int, owner: String, ...Draft }
cell Staff [user] {
    memory { people: Map<Int, Person>  hr: Map<String, Bool>  log: Map<Int, String> }
    on login(name: String) [POST "/login/{name}", public] {
        hr.set("ann", true)
        people.set(1, { id: 1, owner: "ann", name: "Bob", salary: 91357 })
        sign_in(name, [])
    }
    on note(line: String) { log.set(next_id(), line) }
    on person(id: Int) -> Person { people[id] ?? fail(404, "Nobody.") }
    on save(id: Int, draft: Draft) { people.set(id, { ...person(id), ...draft }) }
    on forbidden() { response(403, "No.") }
    on visible(user: String, id: Int) -> Person? { if hr.has(user) { people[id] } else { () } }
    on own(user: String, id: Int) -> Person {
        note(user)
        require person(id).owner == user else 403 "Not yours."
        person(id)
    }
    on is_hr(user: String) -> Bool { note(user)  hr.has(user) }
    on demand(user: String, row: Person) { require row.owner == user else 403 "No." }
    on noted(id: Int) -> Person { note("read")  person(id) }
    on save_if_hr(user: String, id: Int, draft: Draft) { if hr.has(user) { save(id, draft) } }
    on saved(user: String, id: Int, draft: Draft) -> Bool {
        require hr.has(user) else 403 "No."
        save(id, draft)
        true
    }
    on finish(user: String, id: Int, draft: Draft) {
        if draft.salary < 0 { return redirect("/again") }
        require saved(user, id, draft) else 409 "No."
        redirect("/")
    }
    on guarded(user: String, id: Int, draft: Draft, is_dry: Bool = false) {
        if is_dry { return () }
        require saved(user, id, draft) else 409 "No."
    }
    on approve_raise(user: String, draft: Draft) {
        if draft.salary < 99999 { return () }
        require hr.has(user) else 403 "No."
        note(draft.name)
    }
%s
}"""
ROUTE = """
    on edit_NAME(req: Request, id: Int, draft: Draft) [PUT "/api/NAME/{id}"] {
        BODY
    }
    page show_NAME() [GET "/NAME"] { let p = person(1)  button "Edit" edit_NAME(p.id) from p }"""
WORDS = {
    "HR": "hr.has(req.user)",
    "SAVE": "save(id, draft)",
    "DONE": 'redirect("/")',
    "LOW": "draft.salary < 0",
    "OWNER": 'require p.owner == req.user else 403 "No."',
    "DENY": 'fail(403, "No.")',
    ";": "\n",
}
ONLY_FOR_ANN = {
    "after_a_write": 'note("x"); let p = person(id); OWNER; SAVE',
    "writing_helper": "let p = own(req.user, id); people.set(id, { ...p, ...draft })",
    "merged": "let p = { ...person(id), ...draft }; OWNER; people.set(id, p)",
    "updated": "let p = { ...person(id), name: draft.name }; OWNER; people.set(id, p)",
    "operand": 'people.set(id, { ...(visible(req.user, id) ?? fail(404, "No.")), ...draft })',
    "other_branch": "if HR { SAVE; DONE } else { forbidden() }",
    "other_arm": "match HR { true -> { SAVE; DONE }; false -> forbidden() }",
    "returned_choice": 'return if HR { SAVE; DONE } else { redirect("/login") }',
    "falls_through": 'if HR { SAVE; return DONE }; redirect("/login")',
    "ignores": "if HR { SAVE }",
    "logs_the_denial": 'if !HR { note("denied"); return redirect("/login") }; SAVE; DONE',
    "either": "if !HR || LOW { DENY }; SAVE",
    "both": "if HR && !(LOW) { SAVE; return 1 }; 0",
    "chain": 'if LOW { fail(422, "Low.") } else if !HR { DENY }; SAVE',
    "each_branch": "if LOW { if !HR { DENY }; SAVE } else { let p = person(id); OWNER; SAVE }",
    "match_of_input": 'match draft.salary { 0 -> DENY; n -> { if !HR { DENY }; note("{n}") } }',
    "narrowed": "let p = people[id]; if p == () || LOW { return 0 }; OWNER; SAVE; 1",
    "loop": 'let ok = false; for u in ["ann"] { ok = u == req.user }; if !ok { DENY }; SAVE',
    "condition": 'require saved(req.user, id, draft) else 409 "No."',
    "helper_ignores": "save_if_hr(req.user, id, draft); DONE",
    "default": "guarded(req.user, id, draft)",
    "last_helper": "finish(req.user, id, draft)",
}
FOR_ALL = {
    "some_input": "if draft.salary > 99999 && !HR { DENY }; SAVE",
    "some_input_of_a_helper": "approve_raise(req.user, draft); SAVE",
    "further_work": "if HR { note(draft.name) }; SAVE",
    "unchanged": 'if draft.name == "Bob" { return 0 }; SAVE; 1',
    "valid_first": 'if !(LOW) { SAVE; return DONE }; fail(422, "Low.")',
    "only_computes": 'if !(LOW) { return draft.salary * 2 }; fail(422, "Low.")',
    "only_tests": 'require !(LOW) else 422 "Low."; note("x"); DONE',
    "other_work": 'require !(LOW) else 422 "Low."; note("x"); if HR { note(draft.name) }; DONE',
    "reads_back": 'hr.set("by {req.user}", LOW); hr["by {req.user}"] ?? fail(404, "Gone.")',
    "work_in_a_loop": 'for word in split(draft.name, " ") { note(word) }',
    "quota": 'require is_hr(req.user) || true else 429 "Too many."; SAVE',
    "impersonal": 'require noted(id).salary > 0 else "Unpaid."; SAVE',
    "new_row": 'let n = next_id() + 1; people.set(n, { id: n, owner: "", ...draft }); person(n)',
}
NEED_SIDE_EFFECTS = {
    "variable": "let p = noted(id); OWNER; SAVE",
    "no_status": 'require noted(id).owner == req.user else "No."; SAVE',
    "redirect": 'if !is_hr(req.user) { return redirect("/login") }; SAVE; DONE',
    "success_first": "if is_hr(req.user) { SAVE; return DONE }; DENY",
    "argument": "demand(req.user, noted(id)); SAVE",
    "loop": "for p in [person(id)] { OWNER; SAVE }",
    "attempt": "if try { saved(req.user, id, draft) }.error != () { DENY }",
    "guard": "match people[id] { () if LOW -> DENY; () -> DENY; p -> { OWNER; SAVE } }",
    "reads_its_write": "SAVE; let p = person(id); OWNER",
}


def program_with(bodies):
    routes = "".join(ROUTE.replace("NAME", x).replace("BODY", body) for x, body in bodies.items())
    for word, code in WORDS.items():
        routes = routes.replace(word, code)
    return PROGRAM % routes


@pytest.fixture(scope="module")
def served():
    return Served(program_with(ONLY_FOR_ANN | FOR_ALL))


def sees_the_row(served, user, name):
    visitor = Visitor(served)
    visitor.api("POST", f"/login/{user}")
    return "91357" in visitor.get(f"/{name}/-/edit_{name}").source


def test_the_form_opens_if_some_input_lets_the_route_do_its_work(served):
    names = [*ONLY_FOR_ANN, *FOR_ALL]
    assert [name for name in names if sees_the_row(served, "ann", name)] == names
    assert [name for name in names if sees_the_row(served, "eve", name)] == [*FOR_ALL]


def test_a_check_that_the_form_cannot_run_is_an_error():
    messages = [x.message for x in diagnostics(program_with(NEED_SIDE_EFFECTS)) if x.code == "E630"]
    assert [x.split("'")[1] for x in messages] == [f"edit_{name}" for name in NEED_SIDE_EFFECTS]
