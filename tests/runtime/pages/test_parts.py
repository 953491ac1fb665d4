"""Maps, variants with fields and Lists of these have controls, and behave like other fields."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor
from tests.runtime.validation.wire_programs import diagnostics
from tests.support.browser import needs_browser, opened_browser
from tests.support.nodes import ServedNode

SOURCE = """
cell type Species {
    variants {
        Dog,
        Other { name: String [min_length(1), label("Which")], wild: Bool },
        Hybrid(String, Int),
        Tagged(Map<Int, String>),
        Chipped { api_key: String },
    }
}
cell type Dose { drug: String [min_length(1)], given_to: Species }
cell type Pet {
    name: String [min_length(1)]
    species: Species
    weights: Map<Date, Decimal [ge(0)]>
    notes: Map<String, String>?
    parents: List<Species> = []
    secrets: Map<String, String> = {}
    extra: Map = {}
    grid: List<List<Int>> = []
    doses: List<Dose> = []
}
cell Clinic [public] {
    memory { pets: Map<Int, Pet> }
    on one() [GET "/api", reveals(secrets, api_key)] { last(pets.values) }
    on add(pet: Pet) [POST "/api"] { pets.set(next_id(), pet) }
    on save(pet: Pet) [PUT "/api"] { pets.set(1, pet) }
    page home() [GET "/"] {
        button "New" add()
        table [key(name)] for p in pets { name  button "Edit" save() from p }
    }
}"""
EMPTY = {"weights": {}, "notes": None, "parents": [], "grid": [], "doses": []}
EMPTY |= {"secrets": {}, "extra": {}}
FULL = {
    "name": "Rex",
    "species": {"Other": {"name": "<b>'\"", "wild": False}},
    "weights": {"2020-01-02": "1.50", "2021-01-02": "3"},
    "notes": {"a[b]": "two\nlines", "<i>": ""},
    "parents": ["Dog", {"Hybrid": ["x", 2]}, {"Tagged": {"7": "ear"}}],
    "secrets": {"AWS": "hunter2", "DB": "hunter2"},
    "extra": {"": None, "count": 1, "word": "1"},
    "grid": [[1, 2], [3]],
    "doses": [
        {"drug": "a", "given_to": {"Chipped": {"api_key": "hunter2"}}},
        {"drug": "b", "given_to": "Dog"},
    ],
}


@pytest.fixture
def user():
    user = Visitor(Served(SOURCE))
    assert user.api("POST", "/api", FULL).status < 300
    return user


def stored(user):
    return user.api("GET", "/api").json


def entry(field, number, **fields):
    return {f"{field}[_entries][{number}][{name}]": value for name, value in fields.items()}


def test_the_program_has_no_diagnostics():
    assert diagnostics(SOURCE) == []


def test_a_new_form_stores_the_chosen_variant_and_the_added_entries(user):
    typed = {"species[_variant]": "Other", "species[Other][name]": "Axolotl"}
    typed |= {"species[Hybrid][1]": "not chosen"}
    typed |= entry("weights", 1000000, key="2022-03-04", value=" 0.2")
    typed |= entry("weights", 1000001, key="", value="")
    user.get("/").press("New").press("New", name="Al", **typed)
    species = {"Other": {"name": "Axolotl", "wild": False}}
    expected = {"name": "Al", "species": species, "weights": {"2022-03-04": "0.2"}}
    assert stored(user) == EMPTY | expected


def test_an_untouched_form_keeps_everything_and_shows_no_secret(user):
    form = user.get("/").press("Edit")
    assert "hunter2" not in form.source
    assert "<b>" not in form.source
    assert "Which" in form.texts("[data-variant]:not([hidden]) label")
    form.press("Save", name="Max")
    assert stored(user) == FULL | {"name": "Max"}


@pytest.mark.parametrize(
    ("typed", "errors"),
    [
        ({"species[_variant]": ""}, {"species[_variant]": "This field is required."}),
        ({"species[_variant]": "Cat"}, {"species[_variant]": "Choose one of the options."}),
        ({"species[Other][name]": " "}, {"species[Other][name]": "This field is required."}),
        (entry("weights", 0, value="-1"), {"weights[_entries][0][value]": "Enter 0 or more."}),
        (entry("weights", 1, key="2020-01-02"), {"weights[_entries]": "Give each value a key"}),
        (entry("notes", 2, key="", value="x"), {"notes[_entries]": "Give each value a key"}),
    ],
)
def test_an_error_is_at_its_control_and_the_typed_text_stays(user, typed, errors):
    rejected = user.get("/").press("Edit").press("Save", **typed)
    ((name, message),) = errors.items()
    assert rejected.errors.keys() == {name}
    assert rejected.errors[name].startswith(message)
    assert rejected.press("Save").errors == rejected.errors
    assert stored(user) == FULL


def test_a_removed_row_stays_removed_after_a_rejection(user):
    form = user.get("/").press("Edit")
    names = []
    for field in ("weights", "doses"):
        row = form.document.select_one(f"[data-name^={field}] > .ui-row")
        names.append(row.select_one("[name]")["name"].rpartition("[")[0])
        row.decompose()
    form.press("Save", name="", _remove=names).press("Save", name="Rex")
    assert stored(user) == FULL | {"weights": {"2021-01-02": "3"}, "doses": FULL["doses"][1:]}


def test_the_edits_of_two_people_merge_by_field(user):
    form = user.get("/").press("Edit")
    theirs = FULL | {"species": "Dog", "notes": None, "parents": [{"Tagged": {}}]}
    user.api("PUT", "/api", theirs)
    form.press("Save", **entry("weights", 1, value="4"))
    assert stored(user) == theirs | {"weights": {"2020-01-02": "1.50", "2021-01-02": "4"}}


def test_a_variant_conflicts_as_a_whole(user):
    form = user.get("/").press("Edit")
    user.api("PUT", "/api", FULL | {"species": {"Hybrid": ["x", 2]}})
    rejected = form.press("Save", **{"species[Other][name]": "Newt"})
    assert rejected.errors["species[_variant]"].endswith("Hybrid, Value 1 x, Value 2 2")
    rejected.press("Save")
    assert stored(user)["species"] == {"Other": {"name": "Newt", "wild": False}}


def test_a_value_of_any_type_keeps_its_kind(user):
    form = user.get("/").press("Edit")
    assert form.press("Save", **entry("extra", 1, value="two")).errors
    form.press("Save", **entry("extra", 1, value="2"), **entry("extra", 2, value="2"))
    assert stored(user)["extra"] == {"": None, "count": 2, "word": "2"}


def test_a_secret_never_moves_to_another_key(user):
    form = user.get("/").press("Edit")
    key = form.document.select_one("[value=AWS]")["name"]
    theirs = FULL | {"secrets": {"DB": "a", "MAIL": "b"}}
    user.api("PUT", "/api", theirs)
    rejected = form.press("Save", **{key.replace("[key]", "[value]"): "new"})
    assert "has changed" in rejected.errors[""]
    rejected.press("Save")
    assert stored(user) == theirs


@pytest.mark.parametrize("sent", [{"secrets[AWS]": ""}, {"species[_entries]": ""}])
def test_a_handwritten_control_erases_nothing(user, sent):
    form = user.get("/").press("Edit")
    for name in sent:
        for control in form.document.select(f"[name^={name.partition('[')[0]}]"):
            control.decompose()
    assert form.press("Save", **sent).status == 422
    assert stored(user) == FULL


@pytest.mark.parametrize(
    ("declared", "has_controls"),
    [
        ("Tree", False),
        ("Map<String, Map<String, Map<String, Map<String, List<Int>>>>>", True),
        ("Map<String, Map<String, Map<String, Map<String, Map<String, Int>>>>>", False),
        ("List<List<List<List<List<Int>>>>>", True),
        ("List<List<List<List<List<List<Int>>>>>>", False),
        ("Map", True),
    ],
)
def test_a_required_field_has_controls_or_is_an_error(declared, has_controls):
    source = """cell type Tree { variants { Leaf, Node(Tree, Tree) } }
    cell A [public] {
        on save(name: String, x: $) [PUT "/api"] { "{name} {x}" }
        page home() [GET "/"] { form "Save" save() }
    }"""
    messages = [found.message for found in diagnostics(source.replace("$", declared))]
    error = "'x' nests too deeply for a form, or contains itself"
    assert messages == ([] if has_controls else [error])
    optional = Visitor(Served(source.replace("$", f"{declared}?")))
    assert bool(optional.get("/").document.select("[name^='x[']")) == has_controls


@pytest.mark.slow
@needs_browser
def test_a_browser_switches_variants_and_adds_nested_entries(tmp_path):
    (program := tmp_path / "clinic.cell").write_text(SOURCE)
    with ServedNode(tmp_path, "a", None, program=program) as node, opened_browser() as browser:
        node.wait_ready().request("POST", "/api", FULL)
        page = browser.new_context(base_url=node.url).new_page()
        page.goto("/")
        page.get_by_role("link", name="Edit").click()
        species = page.locator("[name='species[_variant]']")
        species.select_option("Hybrid")
        expect(page.locator("[name='species[Other][name]']")).to_be_hidden()
        page.locator("[name='species[Hybrid][1]']").fill("0.5")  # must not block the next variant
        species.select_option("Dog")
        page.get_by_role("group", name="Weights").get_by_text("Remove").first.click()
        parents = page.get_by_role("group", name="Parents")
        parents.get_by_role("button", name="Add").last.click()
        added = parents.locator("> .ui-row").last
        added.get_by_role("combobox").select_option("Tagged")
        added.get_by_role("button", name="Add").click()
        page.keyboard.type("12")
        added.get_by_role("textbox").last.fill("paw")
        assert Axe().run(page).violations_count == 0
        with page.expect_navigation():
            page.get_by_role("button", name="Save").click()
        assert node.get("/api") == FULL | {
            "species": "Dog",
            "weights": {"2021-01-02": "3"},
            "parents": [*FULL["parents"], {"Tagged": {"12": "paw"}}],
        }
