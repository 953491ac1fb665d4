"""Chromium submits an invalid form, sees its values and errors, and corrects it."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page

from tests.support.browser import needs_browser, opened_browser
from tests.support.commands import SOMA
from tests.support.nodes import Server

pytestmark = [pytest.mark.slow, needs_browser]
PROGRAM = '''
cell type Topic { variants { Data = "data", Web = "web" } }
cell type Talk {
    title: String [min_length(2)], seats: Int [ge(1)], starts: DateTime,
    summary: String [max_length(5)], topics: List<Topic> [min_length(1)],
    recorded: Bool = true, password: String [min_length(8)], slides: File?,
}
cell Talks {
    on blank() [GET "/"] { page(new_form(Talk)) }
    on propose(form: Form<Talk>) [POST "/"] {
        let talk = form.value
        if talk == () { return html(422, page(form)) }
        if talk.title == "Tea" {
            return html(422, page(with_error(form, "This title is taken.", form.fields.title)))
        }
        markup("<pre>{to_json({ ...talk, slides: talk.slides?.name })}</pre>")
    }
    on row(field: FormField, control: Any) {
        markup("<p>{field.name} {control} <b id='{field.name}'>{field.error}</b></p>")
    }
    on input(field: FormField, kind: String) {
        row(field, markup("<input name='{field.name}' type='{kind}' value='{field.text}'>"))
    }
    on page(form: Form<Talk>) {
        let f = form.fields
        let options = [Data, Web] |> map(topic => markup(
            "<option selected='{contains(f.topics.texts, to_string(topic))}'>{topic}</option>"
        ))
        let box = markup("<input name='recorded' type='checkbox' checked='{f.recorded.checked}'>")
        let rows = [
            input(f.title, "text"), input(f.seats, "text"), input(f.starts, "datetime-local"),
            row(f.summary, markup("<textarea name='summary'>{f.summary.text}</textarea>")),
            row(f.topics, markup("<select name='topics' multiple>{options}</select>")),
            row(f.recorded, box),
            input(f.password, "password"), input(f.slides, "file"),
        ]
        markup("""<!doctype html><form method="post" enctype="multipart/form-data">{rows}
            <input type="hidden" name="_timezone" value="Europe/Zurich">
            <button name="action" value="save">Save</button></form>""")
    }
}
'''
TYPED = {"title": '"><i>', "seats": "many", "starts": "2028-07-01T09:30", "summary": "ab\ncd"}


@pytest.fixture
def page(tmp_path: Path) -> Iterator[Page]:
    (tmp_path / "talks.cell").write_text(PROGRAM)
    (tmp_path / "soma.toml").write_text('[package]\nname = "talks"\n')
    command = [*SOMA, "serve", "talks.cell"]
    server = Server(command, tmp_path, tmp_path / "data")
    try:
        with opened_browser() as browser:
            opened = browser.new_page(viewport={"width": 640, "height": 460})
            opened.goto(server.url)
            yield opened
    finally:
        server.stop()


def submit(page: Page, **texts: str) -> dict[str, str]:
    """Fill in and submit the form, and return the errors of the next page by field."""
    for name, text in texts.items():
        page.fill(f"[name={name}]", text)
    with page.expect_navigation():
        page.click("button")
    errors = page.locator("b:not(:empty)").all()
    return {str(error.get_attribute("id")): error.inner_text() for error in errors}


def test_a_user_corrects_an_invalid_form(page: Page, tmp_path: Path) -> None:
    assert page.is_checked("[name=recorded]")
    page.uncheck("[name=recorded]")
    assert submit(page, **TYPED, password="short") == {
        "seats": "Enter a whole number.",
        "topics": "Choose at least 1 item.",
        "password": "Enter at least 8 characters.",
    }
    page.screenshot(path=tmp_path / "invalid.png")
    assert {name: page.input_value(f"[name={name}]") for name in TYPED} == TYPED
    assert not page.is_checked("[name=recorded]")
    assert "short" not in page.content()

    page.select_option("select", ["Web"])
    errors = submit(page, title="Tea", seats=" 12 ", password="long enough")
    assert errors == {"title": "This title is taken."}

    slides = {"name": "a.pdf", "mimeType": "application/pdf", "buffer": b"%PDF"}
    page.set_input_files("[name=slides]", slides)
    assert submit(page, title="Coffee", password="long enough") == {}
    talk = json.loads(page.inner_text("pre"))
    assert (talk["seats"], talk["starts"]) == (12, "2028-07-01T07:30:00.000Z")
    assert (talk["summary"], talk["topics"]) == ("ab\ncd", ["web"])
    assert (talk["recorded"], talk["slides"]) == (False, "a.pdf")
