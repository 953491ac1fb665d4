"""A post stores what its user has seen and changed, and nothing else."""

import pytest

from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor
from tests.runtime.validation.wire_programs import diagnostics

SOURCE = """
cell type Vet { id: Int, name: String, active: Bool }
cell type Draft {
    name: String, at: DateTime?, vets: List<Int> = [], flags: List<Bool> = [], photo: File?
}
cell type Visit { id: Int, number: Int, done: Bool, ...Draft }
cell Clinic [public, frame(berlin)] {
    memory { visits: Map<Int, Visit>  staff: Map<Int, Vet> }
    on berlin() -> Frame { { zone: "Europe/Berlin" } }
    on hire(vet: Vet) [POST "/api/vets"] { staff.set(vet.id, vet) }
    on one(id: Int) [GET "/api/{id}"] { visits[id] }
    on book(draft: Draft) [POST "/api"] {
        visits.set(1, { id: 1, number: 7, done: false, ...draft })
    }
    on edit(id: Int, draft: Draft) [PUT "/api/{id}"] {
        require draft.name != "taken" else 409 "Choose another name."
        visits.set(id, { ...(visits[id] ?? fail(404, "No visit.")), ...draft })
    }
    on mark(id: Int, done: Bool) [PUT "/api/{id}/done"] {
        visits.set(id, { ...(visits[id] ?? fail(404, "No visit.")), done })
    }
    on plan(name: String, at: DateTime) [POST "/api/plans"] { book({ name, at }) }
    on blank() { { name: "Guest", at: utc_now() } }
    on opposite(visit: Visit) -> Bool { !visit.done && now_ms() > 0 }
    on take(id: Int) [POST "/api/{id}/take"] { mark(id, true) }
    on remove(id: Int) [DELETE "/api/{id}"] { visits.delete(id) }

    lookup vets [labels_all, scan] for v in staff where v.active { v.name }
    page home() [GET "/"] {
        button "Walk-in" book() from { at: utc_now(), name: "Guest" }
        button "Blank" plan() from blank()
        table [key(number)] for v in visits {
            name, vets
            button "Edit" edit(v.id) from v
            button "Toggle" mark(v.id, !v.done)
            button "Late" mark(v.id, opposite(v))
            button "Arrive" edit(v.id) from { ...v, at: v.at ?? utc_now() }
            button "Confirm" mark(v.id, !v.done) [confirm]
        }
    }
    page detail(id: Int) [GET "/visits/{id}"] {
        let visit = visits[id] ?? fail(404, "No visit.")
        title visit.name
        button "Delete" remove(id) to "/"
        let is_due = if visit.done { false } else { now_ms() > 0 }
        let now = utc_now()
        button "Finish" mark(id, is_due)
        button "Again" plan("Again", now)
    }
}"""
HAS_CHANGED = {"": "This has changed since you first opened it. Check it, and try again."}


@pytest.fixture
def user():
    user = Visitor(Served(SOURCE))
    for key, name in enumerate(["Zoe", "Al", "Retired"], 1):
        user.api("POST", "/api/vets", {"id": key, "name": name, "active": key < 3})
    user.api("POST", "/api", {"name": "Rex"})
    return user


def stored(user):
    return user.api("GET", "/api/1").json


def test_the_program_has_no_diagnostics():
    assert diagnostics(SOURCE) == []
    (warning,) = diagnostics(SOURCE.replace(", scan]", "]"))
    assert warning.message.startswith("this lookup reads staff")


@pytest.mark.parametrize(
    "fields", [{"vets": [1, 2]}, {"vets": [2, 2, 3]}, {"flags": [True, False, True]}]
)
def test_an_untouched_list_keeps_its_order_and_its_repetitions(user, fields):
    user.api("POST", "/api", {"name": "Rex"} | fields)
    user.get("/").press("Edit").press("Save", name="Max")
    assert stored(user).items() >= ({"name": "Max"} | fields).items()


def test_a_character_that_html_lacks_is_kept(user):
    user.api("POST", "/api", {"name": "a\0"})
    user.get("/").press("Edit").press("Save", name="a\ufffd")
    assert stored(user)["name"] == "a\0"


def test_a_stale_button_does_not_do_the_opposite_of_what_it_showed(user):
    first, second = user.get("/"), user.get("/")
    first.press("Toggle")
    assert second.press("Toggle").errors == HAS_CHANGED
    assert second.press("Late").errors == HAS_CHANGED
    assert second.press("Confirm").press("Confirm").errors == HAS_CHANGED
    assert stored(user)["done"]
    user.get("/").press("Confirm").press("Confirm")
    assert not stored(user)["done"]


def test_nor_does_one_whose_variable_depends_on_the_clock(user):
    first, second = user.get("/visits/1"), user.get("/visits/1")
    first.press("Finish")
    assert second.press("Finish").errors == HAS_CHANGED
    assert stored(user)["done"]


@pytest.mark.parametrize(
    ("row", "lacking"),
    [('without(p, "age")', "'age'"), ("{ ...p, home: { city: p.home.city } }", "'home.zip'")],
)
def test_a_row_that_lacks_a_part_of_its_form_is_an_error(row, lacking):
    source = """cell type Home { city: String, zip: String = "" }
    cell type Person { id: Int, age: Int = 0, home: Home }
    cell A [public] {
        memory { people: Map<Int, Person> }
        on save(person: Person) [PUT "/api"] { people.set(person.id, person) }
        page all_people() [GET "/"] { table for p in people { age  button "Edit" save() from $ } }
    }"""
    (error,) = diagnostics(source.replace("$", row))
    assert error.message.startswith(f"this row lacks {lacking},")


@pytest.mark.parametrize(
    ("rows", "is_error"),
    [
        ("for d in untyped()", True),
        ("for d in everything", True),
        ("for d in untyped() where d.team == org", False),
        ("for d in own", False),
        ("[all_tenants] for d in untyped()", False),
    ],
)
def test_rows_that_may_be_of_any_tenant_are_an_error(rows, is_error):
    source = """cell type Doc { id: Int, team: Int }
    cell A [user] {
        memory { orgs: Map<Int, String>  docs: Map<Int, Doc> [tenant(team)] }
        tenant org in orgs { orgs[org] == caller.user }
        on untyped() { docs.values }
        page home(org: Int) [GET "/{org}"] {
            let everything = docs.values
            let own = everything |> filter(d => d.team == org)
            table $ { id }
            Ui.link(len(own), "/")
        }
    }"""
    messages = [error.message for error in diagnostics(source.replace("$", rows))]
    assert ("this would read the rows of 'docs' of all the user's tenants" in messages) == is_error


def test_a_stored_time_merges_although_a_missing_one_is_suggested(user):
    user.get("/").press("Arrive").press("Save")
    assert stored(user)["at"]
    form = user.get("/").press("Arrive")
    user.api("PUT", "/api/1", {"name": "Rex", "at": "2020-01-01T00:00:00Z"})
    form.press("Save", name="Max")
    assert (stored(user)["name"], stored(user)["at"]) == ("Max", "2020-01-01T00:00:00.000Z")


@pytest.mark.parametrize("button", ["Walk-in", "Blank"])
def test_a_suggested_time_can_be_changed_but_not_to_a_skipped_one(user, button):
    form = user.get("/").press(button)
    assert (
        form.press("Save", at="2027-03-28T02:30").errors["at"]
        == "This time does not exist in Europe/Berlin, as the clocks skip it."
    )
    form.press("Save", at="2027-03-28T03:30")
    assert (stored(user)["name"], stored(user)["at"]) == ("Guest", "2027-03-28T01:30:00.000Z")


def test_a_rejected_form_asks_for_its_file_again(user):
    form = user.get("/").press("Edit")
    assert form.texts(".ui-reminder") == []
    assert "choose it again" in form.press("Save", name="taken").texts(".ui-reminder")[0]


def test_a_row_that_is_no_longer_offered_keeps_its_label(user):
    assert "Retired" not in user.get("/").press("Edit").source
    user.api("POST", "/api", {"name": "Rex", "vets": [3]})
    assert user.get("/").column(1) == ["Retired"]


def test_a_deletion_names_what_its_page_shows(user):
    assert user.get("/visits/1").press("Delete").texts("h1") == ["Delete · Rex"]


def stored_visit(user):
    return user.api("GET", "/api/1").json


def test_a_resent_copy_of_a_form_can_undo_its_own_edit(user):
    copy = user.get("/").press("Edit", "Rex")
    copy.press("Save", name="Max")
    resent = copy.press("Save", name="Rex")
    assert "already sent" in resent.errors[""]
    conflict = resent.press("Save")
    assert "Max" in conflict.errors["name"]
    assert stored_visit(user)["name"] == "Max"
    conflict.press("Save")
    assert stored_visit(user)["name"] == "Rex"


def test_a_resent_copy_asks_only_about_the_fields_that_have_changed_since(user):
    copy = user.get("/").press("Edit", "Rex")
    copy.press("Save", name="Max")
    copy.press("Save", name="Max", vets=["1"]).press("Save")
    assert stored_visit(user)["vets"] == [1]
    user.api("PUT", "/api/1", {"name": "Max", "vets": [2]})
    conflict = copy.press("Save", name="Max", at="2027-03-01T10:00").press("Save")
    assert [*conflict.errors.keys() - {""}] == ["vets"]
    assert stored_visit(user)["vets"] == [2]
