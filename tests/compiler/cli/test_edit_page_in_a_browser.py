"""Chromium saves the edit page of a record that has every kind of field."""

import httpx
import pytest

from tests.support.browser import needs_browser, opened_browser
from tests.support.commands import SOMA
from tests.support.nodes import Server

pytestmark = [pytest.mark.slow, needs_browser]
PROGRAM = '''
cell type Topic { variants { Data = "data", Web = "web" } }
cell type Shape { variants { Dot, Circle(Int) } }
cell type Place { city: String [min_length(1)], lift: Bool = true }
cell type Sheet { caption: String, scan: File? }
cell type Talk {
    photo: File [max_size("1KB")], cv: File?, extras: List<File>, raw: Bytes, title: String,
    empty: String?, absent: String?, summary: String, seats: Int, rate: Float, fee: Decimal,
    id: UUID, day: Date, starts: DateTime, on_air: Bool, declined: Bool?, unknown: Bool?,
    main: Topic, topics: List<Topic>, no_topics: List<Topic>?, words: List<String>,
    password: String [min_length(8)], pin_code: String? [not_secret], place: Place,
    no_place: Place?, sheets: List<Sheet>, scores: Map<String, Int>, shape: Shape, extra: Any,
}
cell Talks {
    memory { talks: Map<Int, Talk> [persistent] }
    on create(talk: Talk) [PUT "/talk"] { talks.set(1, talk) }
    on show() [GET "/talk", reveals(password)] { talks[1] }
    on edit() [GET "/"] { _page(new_form(Talk, talks[1], "Europe/Zurich")) }
    on save(form: Form<Talk>) [POST "/", max_body("1MiB")] {
        let form = bind_form(form, talks[1])
        let talk = form.value
        if talk == () { return html(422, _page(form)) }
        talks.set(1, talk)
        markup("saved")
    }
    on _input(field: FormField, kind: String = "text") {
        let files = field.files |> map(file => markup(
            "<input type='checkbox' name='_remove' value='{file.control}' checked='{file.removed}'>"
        ))
        markup("""<input name="{field.name}" type="{kind}" step="any" value="{field.text}">
            {files}<b id="{field.name}">{field.error}</b>""")
    }
    on _box(field: FormField) {
        markup("<input name='{field.name}' type='checkbox' checked='{field.checked}'>")
    }
    on _select(field: FormField, many: Bool) {
        let options = [Data, Web] |> map(topic => markup(
            "<option selected='{contains(field.texts, to_string(topic))}'>{topic}</option>"
        ))
        markup("<select name='{field.name}' multiple='{many}'>{options}</select>")
    }
    on _page(form: Form<Talk>) {
        let f = form.fields
        let controls = [
            ...map([f.photo, f.cv, f.extras, f.raw], x => _input(x, "file")),
            ...map([f.title, f.empty, f.absent, f.id, f.pin_code, f.extra], x => _input(x)),
            ...map([f.place.city, f.no_place.city, f.scores, f.shape], x => _input(x)),
            ...map([f.seats, f.rate, f.fee], x => _input(x, "number")),
            ...map([f.on_air, f.declined, f.unknown, f.place.lift, f.no_place.lift], x => _box(x)),
            ...map(f.words.texts, word => markup("<input name='words' value='{word}'>")),
            ...map(f.sheets, row => _input(row.caption)),
            ...map(f.sheets, row => _input(row.scan, "file")),
            _input(f.day, "date"), _input(f.starts, "datetime-local"),
            _input(f.password, "password"),
            _select(f.main, false), _select(f.topics, true), _select(f.no_topics, true),
        ]
        markup("""<!doctype html><form method="post" enctype="multipart/form-data">{controls}
            <textarea name="summary">{f.summary.text}</textarea>
            <input type="hidden" name="_timezone" value="Europe/Zurich">
            <button>Save</button></form>""")
    }
}
'''
FILE = {"name": "a.png", "content_type": "image/png", "content": "/wA="}
TALK = {
    **{"photo": FILE, "cv": FILE, "extras": [FILE, FILE | {"name": "b.png"}], "raw": "AAE="},
    **{"title": ' "Tée" <i>', "empty": "", "absent": None, "summary": "\nab\r\ncd\n"},
    **{"seats": 2**62, "rate": 1e-7, "fee": "1.50", "id": "00000000-0000-4000-8000-000000000001"},
    # The clocks of Zurich show this time twice, and the control has no microseconds.
    **{"day": "2028-02-29", "starts": "2028-10-29T01:30:05.12045600Z"},
    **{"on_air": True, "declined": False, "unknown": None, "main": "web"},
    **{"topics": ["web", "data"], "no_topics": [], "words": ["b", "", "a"]},
    **{"password": "long enough", "pin_code": "411001"},
    **{"place": {"city": "Bern", "lift": False}, "no_place": None},
    "sheets": [{"caption": "", "scan": None}, {"caption": "back", "scan": FILE}],
    **{"scores": {"a": 1}, "shape": {"Circle": 2}, "extra": {"n": [1]}},
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("talks")
    (folder / "talks.cell").write_text(PROGRAM)
    (folder / "soma.toml").write_text('[package]\nname = "talks"\n')
    server = Server([*SOMA, "serve", "talks.cell"], folder, folder / "data")
    yield server.url
    server.stop()


@pytest.fixture
def page(site):
    with opened_browser() as browser:
        page = browser.new_page(base_url=site)
        assert page.request.put("/talk", data=TALK).ok
        page.goto("/")
        yield page


def save(page):
    with page.expect_navigation():
        page.click("button")
    return page.request.get("/talk").json()


def choose(page, name, content):
    file = {"name": "new.txt", "mimeType": "text/plain", "buffer": content}
    page.set_input_files(f"[name={name}]", file)


def test_saving_the_page_untouched_changes_nothing(page):
    assert "long enough" not in page.content()
    assert (save(page), page.inner_text("body")) == (TALK, "saved")


def test_changes_survive_a_file_that_is_too_large(page):
    page.uncheck("[name=on_air]")
    page.select_option("[name=topics]", [])
    page.check("[value^='extras[0']")
    choose(page, "photo", b"x" * 2000)
    choose(page, "cv", b"x" * 3 * 2**20)
    assert save(page) == TALK
    errors = ["Choose a file of at most 1KB.", "Choose a smaller file."]
    assert page.locator("b:not(:empty)").all_inner_texts() == errors

    choose(page, "cv", b"new")
    cv = {"name": "new.txt", "content_type": "text/plain", "content": "bmV3"}
    changed = TALK | {"on_air": False, "topics": [], "extras": TALK["extras"][1:], "cv": cv}
    assert save(page) == changed
    page.goto("/")  # now with a streamed file
    assert (save(page), page.inner_text("body")) == (changed, "saved")


def test_max_body_still_rejects_texts_and_other_clients(site):
    with httpx.Client(base_url=site, timeout=60, trust_env=False) as client:
        text = {"title": (None, "x" * (2**20 + 1))}
        assert client.post("/", files=text, headers={"Accept": "text/html"}).status_code == 413
        assert client.post("/", files={"cv": b"x" * 2**20}).status_code == 413
