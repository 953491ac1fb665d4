"""`bind_form`, the codes of errors, the sizes of files, and the warning for an unbound form."""

from base64 import b64decode

import pytest

from somac.frontend.text_edits import apply_edits
from tests.runtime.validation.wire_programs import Service, diagnostics, invalid_fields

PROGRAM = """
cell type Page { caption: String, scan: File }
cell type Member {
    city: String [min_length(2)], photo: File [max_size("1KB")], cv: File?,
    extras: List<File> [max_length(2)], pages: List<Page> [max_length(3)], api_key: String?,
    pin_code: String? [not_secret], news: Bool, tags: List<String>,
}
cell A {
    memory { members: Map<Int, Member> [persistent] }
    on save(form: Form<Member>) [POST "/", max_body("64KiB")] {
        let form = bind_form(form, members[1])
        if form.value != () { members.set(1, form.value) }
        { fields: form.fields, city: error_code(form.fields.city), own: error_code(form) }
    }
    on echo(form: Form<Member>) [POST "/echo"] { { plain: form, spread: { ...form, n: 1 } } }
    on taken(form: Form<Member>) [POST "/taken"] {
        bind_form(with_error(form, "Taken.", form.fields.city), members[1])
    }
    on patch(form: Form<Patch<Member>>) [POST "/patch"] { bind_form(form, members[1]).value }
    on raw(file: File [max_size("1KB")]) [POST "/raw", max_body("64KiB")] { file.size }
    on edit() [GET "/edit"] { new_form(Member, members[1] ?? {}).fields }
    on show() [GET "/", reveals(api_key)] { members[1] }
}
"""
SHOWN = {"city": "Bern", "api_key": "", "pin_code": "3000", "news": "on", "tags": "a"}
SHOWN |= {"pages[0][caption]": "front", "pages[1][caption]": "back"}
UNSHOWN = {"photo": b"face", "cv": b"life", "extras": b"first", "api_key": "hunter2"}
UNSHOWN |= {"pages[0][scan]": b"recto", "pages[1][scan]": b"verso"}


@pytest.fixture
def api():
    api = Service(PROGRAM)
    save(api, UNSHOWN)
    assert stored(api)["photo"] == b"face"
    return api


def save(api, changes, *removed, path="/"):
    """Submit the edit page. A change to None clears a control."""
    parts = [
        (name, value) for name, value in (changes | SHOWN | changes).items() if value is not None
    ]
    response = api.upload(path, *parts, *(("_remove", name) for name in removed))
    assert response.status == 200, response
    return response.json


def stored(api):
    def plain(value):
        if isinstance(value, dict) and "content" in value:
            return b64decode(value["content"])
        if isinstance(value, dict):
            return {name: plain(item) for name, item in value.items()}
        return list(map(plain, value)) if isinstance(value, list) else value

    return plain(api.get("/").json)


@pytest.mark.parametrize(
    ("changes", "removed", "difference"),
    [
        ({}, [], {}),
        ({"news": None, "tags": None}, [], {"news": False, "tags": []}),
        ({"pin_code": ""}, [], {"pin_code": None}),
        ({"pin_code": None}, [], {}),
        ({"photo": b"new", "api_key": "k"}, [], {"photo": b"new", "api_key": "k"}),
        ({}, ["cv", "api_key", "extras"], {"cv": None, "api_key": None, "extras": []}),
        ({"cv": b"new"}, ["cv"], {"cv": b"new"}),
        ({"extras": b"second"}, [], {"extras": [b"first", b"second"]}),
        ({"pages[0][caption]": None}, [], {}),
        ({}, ["pages[0]"], {"pages": [{"caption": "back", "scan": b"verso"}]}),
    ],
)
def test_an_edit_changes_only_what_the_user_has_changed(api, changes, removed, difference):
    before = stored(api)
    save(api, changes | {"city": "Basel"}, *removed)
    assert stored(api) == before | difference | {"city": "Basel"}


@pytest.mark.parametrize(
    ("changes", "removed", "field", "code"),
    [
        ({}, ["photo"], "photo", "required"),
        ({"photo": b"x" * 2000}, [], "photo", "max_size"),
        ({"photo": "text"}, [], "photo", "invalid"),
        ({"extras[0]": b"2", "extras[1]": b"3"}, [], "extras", "max_length"),
        ({}, ["extras[0]"], "extras", "stale"),
        ({"city": "B"}, [], "city", "min_length"),
    ],
)
def test_an_error_has_a_code_and_stores_nothing(api, changes, removed, field, code):
    before = stored(api)
    assert save(api, changes, *removed)["fields"][field]["code"] == code
    assert stored(api) == before


def first_extra(api):
    return api.get("/edit").json["extras"]["files"][0]["control"]


def test_a_repeated_removal_spares_the_next_file(api):
    control = first_extra(api)
    save(api, {"extras": b"second"}, control)
    assert stored(api)["extras"] == [b"second"]
    field = save(api, {}, control)["fields"]["extras"]
    assert (field["code"], field["files"][0]["removed"]) == ("stale", False)
    assert stored(api)["extras"] == [b"second"]


@pytest.mark.parametrize("removed", [[], ["pages[0]"]])
def test_a_stale_page_neither_moves_nor_removes_the_file_of_another_row(api, removed):
    def captions(fields):
        shown = {row["caption"]["name"]: row["caption"]["text"] for row in fields["pages"]}
        return {"pages[0][caption]": None, "pages[1][caption]": None} | shown

    old_page = captions(api.get("/edit").json)
    save(api, old_page, "pages[0]")
    rejected = save(api, old_page, *removed)
    assert rejected["own"] == "stale"
    save(api, captions(rejected["fields"]) | {"city": "Basel"})
    member = stored(api)
    assert (member["city"], member["pages"]) == ("Basel", [{"caption": "back", "scan": b"verso"}])


def test_a_stale_page_does_not_move_the_secret_of_another_row():
    api = Service(PROGRAM.replace("scan: File", "secret: String?"))
    save(api, {"photo": b"face", "pages[0][secret]": "a", "pages[1][secret]": "b"})
    rows = api.get("/edit").json["pages"]
    old_page = {"pages[0][caption]": None, "pages[1][caption]": None}
    old_page |= {row["caption"]["name"]: row["caption"]["text"] for row in rows}
    assert [save(api, old_page, "pages[0]")["own"] for _ in range(2)] == [None, "stale"]
    assert stored(api)["pages"] == [{"caption": "back", "secret": "b"}]


@pytest.mark.parametrize("path", ["/", "/patch"])
def test_a_required_secret_cannot_be_removed(path):
    api = Service(
        PROGRAM.replace("api_key: String?", "api_key: String").replace(").value }", ") }")
    )
    save(api, UNSHOWN)
    assert save(api, {}, "api_key", path=path)["fields"]["api_key"]["code"] == "required"
    assert stored(api)["api_key"] == "hunter2"


def test_the_next_page_has_the_stored_files_and_the_ticked_boxes(api):
    control = first_extra(api)
    page = save(api, {"city": "", "pages[][caption]": "new"}, control, "api_key")
    fields = page["fields"]
    assert (page["city"], page["own"]) == ("required", None)
    [file] = fields["extras"]["files"]
    assert file == {"name": "a.png", "control": control, "removed": True, "image": file["image"]}
    assert (fields["api_key"]["checked"], fields["pin_code"]["text"]) == (True, "3000")
    assert [row["scan"]["code"] for row in fields["pages"]] == [None, None, "required"]
    assert "hunter2" not in str(page)


def test_a_form_does_not_send_its_submission(api):
    assert "hunter2" not in str(save(api, {"api_key": "hunter2"}, path="/echo"))


def test_binding_keeps_an_added_error(api):
    form = save(api, {}, path="/taken")
    assert (form["value"], form["fields"]["city"]["code"]) == (None, "custom")


def test_a_bound_patch_clears_a_selection(api):
    patch = save(api, {"tags": None}, path="/patch")
    assert (patch["tags"], patch["api_key"]) == ([], "hunter2")


def test_json_keeps_what_it_omits_and_clears_with_null(api):
    before, sent = stored(api), api.get("/").json
    del sent["cv"]
    assert api.post("/", sent | {"api_key": None}).status == 200
    assert stored(api) == before | {"api_key": None}


def test_max_size_applies_outside_forms(api):
    assert api.upload("/raw", ("file", b"x" * 1000)).json == {"result": 1000}
    assert invalid_fields(api.upload("/raw", ("file", b"x" * 2000))) == ["file"]


def route(body, field="photo: File?"):
    return f"""cell type Inner {{ scan: File? }} cell type T {{ city: String, {field} }}
    cell A {{
        memory {{ rows: Map<Int, T> [persistent] }}
        on _store(key: Int, row: T) {{ rows.set(key, row) }}
        on save(id: Int, form: Form<T>) [POST "/{{id}}"] {{
            let row = form.value ?? fail(422, "invalid")
            {body}
        }}
    }}"""


def erasures(source):
    reported = diagnostics(source)
    assert not [each.message for each in reported if each.code.startswith("E")]
    return [each for each in reported if each.code == "W430"]


@pytest.mark.parametrize(
    "field",
    ["photo: File?", "all: List<File>", "raw: Bytes?", "pin_code: String", "rows: List<Inner>"],
)
def test_check_warns_of_an_unbound_form_and_fixes_it(field):
    [warning] = erasures(source := route("rows.set(id, row)", field))
    assert not erasures(apply_edits(source, warning.edits))


@pytest.mark.parametrize(
    "field",
    ["photo: File", "pin: String? [not_secret]", "token: String [min_length(8)]", "pin: Int?"],
)
def test_check_accepts_fields_that_cannot_be_erased_unnoticed(field):
    assert not erasures(route("rows.set(id, row)", field))


@pytest.mark.parametrize(
    ("body", "is_reported"),
    [
        ('require rows.has(id) else 404 "no"\n rows.set(id, { ...row, city: "x" })', True),
        ('let old = rows[id] ?? fail(404, "no")\n rows.set(id, { ...old, ...row })', True),
        ("let { city, photo } = row\n rows.set(id, { city, photo })", True),
        ("match form.value { () -> (), valid -> rows.set(id, valid) }", True),
        ("if !rows.has(id) { print(id) }\n _store(id, row)", True),
        ("let bound = bind_form(form, rows[id])\n rows.set(id, row)", True),
        ("let key = next_id()\n _store(key, row)", False),
        ("let key = first([id]) ?? next_id()\n _store(key, row)", True),
        ("let key = if id > 0 { id } else { next_id() }\n _store(key, row)", True),
        ("let key = match id { 0 -> next_id(), _ -> id }\n _store(key, row)", True),
        ("let key = id\n if id == 0 { key = next_id() }\n _store(key, row)", True),
        ('if rows.has(id) { require id > 0 else 403 "no" }\n rows.set(id, row)', True),
        ("if id == 0 { let id = next_id()\n return id }\n rows.set(id, row)", True),
        ("if rows.has(id) { return 1 }\n rows.set(id, row)", False),
        ('if rows.has(id) { fail(409, "taken") }\n rows.set(id, row)', False),
        ('require rows[id] == () else 409 "taken"\n rows.set(id, row)', False),
        ("rows.set(id, { ...row, photo: row.photo ?? rows[id]?.photo })", False),
        ("if row.photo != () { rows.set(id, row) }", False),
    ],
)
def test_check_follows_the_value_to_its_write(body, is_reported):
    assert bool(erasures(route(body))) == is_reported


@pytest.mark.parametrize(
    ("body", "field", "message"),
    [
        ("bind_form(row, row)", "n: Int", "expected a Form"),
        ("bind_form(form, { city: 1 })", "n: Int", "expected String"),
        ("error_code(row)", "code: Int", "expected a FormField"),
        ("1", 'all: List<File> [max_size("1MB")]', "does not apply to List"),
        ("1", 'photo: File [max_size("big")]', "invalid argument"),
    ],
)
def test_check_rejects_a_misuse(body, field, message):
    assert any(message in each.message for each in diagnostics(route(body, field)))


BOX = "<input name='rights[edit]' type='checkbox'>"
HIDDEN = "<input name='rights[edit]' type='hidden' value='false'>"


@pytest.mark.parametrize(
    ("field", "page", "is_reported"),
    [
        ("pages: List<Inner>", "<input name='pages[{id}][scan]'>", True),
        ("pages: List<Page>", "<textarea rows=2 name=pages[0][caption]></textarea>", True),
        ('pages: List<Page> [wire("p")]', "<input name='p[0][caption]'>", True),
        ("book: Book", "<input name='book[pages][0][caption]'>", True),
        ("pages: List<Page>", "<input name='pages[][caption]'>", False),
        ("pages: List<Page>", "<input name='{form.fields.pages[0]?.caption?.name}'>", False),
        ("pages: List<Page>", "<input name='old_pages[0][caption]'>", False),
        ("pages: List<Line>", "<input name='pages[0][caption]'>", False),
        ("pages: Page", "<input name='pages[caption]'>", False),
        ("pages: List<Page>", "pages[{id}][caption]", True),
        ("rights: Map<String, Bool>", BOX, True),
        ("rights: Map<String, Bool>", BOX.replace("rights", "{form.fields.rights.name}"), True),
        ("rights: Map<String, Bool>", "<select name='rights[edit]'></select>", False),
        ("rights: Map<String, Bool>", HIDDEN + BOX, False),
    ],
)
def test_check_warns_of_handwritten_controls_in_a_bound_form(field, page, is_reported):
    def codes(body):
        types = """cell type Line { caption: String } cell type Book { pages: List<Page> }
            cell type Page { caption: String, scan: File }\n"""
        reported = diagnostics(types + route(f'{body}\n markup("{page}")', field))
        return [each.code for each in reported if each.code[0] in "EW"]

    assert codes("print(bind_form(form, rows[id]).errors)") == (["W431"] if is_reported else [])
    assert codes("") == []


@pytest.mark.parametrize(("sent", "value"), [(["false"], False), (["false", "on"], True)])
def test_a_hidden_input_lets_a_box_of_a_map_be_unticked(sent, value):
    body = "bind_form(form, { rights: { edit: true } }).value"
    api = Service(route(body, "rights: Map<String, Bool>"))
    response = api.upload("/1", ("city", "Bern"), *(("rights[edit]", word) for word in sent))
    assert response.json["rights"] == {"edit": value}


def test_a_kept_hash_is_not_hashed_again():
    api = Service("""cell type Login { name: String, password: String }
    cell A {
        memory { logins: Map<Int, Login> }
        on save(form: Form<Login>) [POST "/"] {
            let login = bind_form(form, logins[1]).value ?? fail(422, "invalid")
            logins.set(1, { ...login, password: hash_password(login.password) })
        }
        on admits() [GET "/"] { check_password("tulip", logins[1]?.password) }
    }""")
    assert api.upload("/", ("name", "ann"), ("password", "tulip")).status == 200
    again = api.upload("/", ("name", "Ann"), ("password", ""))
    assert again.status == 422
    assert "store the hash under another name" in again.json["error"]
    assert api.ask("GET", "/").json == {"result": True}
