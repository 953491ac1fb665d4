"""`rejected_to`, `form?`, the fields of rejections, and the login page."""

import re
from html import unescape

import pytest

from tests.runtime.rejections.browsing import FORM, Visitor, errors_of

DRAFT = {"sku": "new", "partName": "Typed"}
REJECTIONS = [
    ({"sku": "USED"}, 409, "sku", "unique", "This is already in use."),
    ({"category": 7}, 409, "category", "reference", "This does not exist."),
    ({"category": 2}, 409, "category", "reference", "This does not exist."),  # it is hidden
    ({"qty": 13}, 409, "qty", "custom", "Not thirteen."),
    ({"partName": "Typed at length"}, 422, "partName", "max_length", "Enter at most 9 characters."),
    ({"qty": -1}, 409, "", None, "Stock is never negative."),
]


@pytest.mark.parametrize(("change", "status", "control", "code", "message"), REJECTIONS)
def test_a_rejection_names_its_field(ann, change, status, control, code, message):
    page = ann.post("/parts", DRAFT | change)
    assert (page.status, errors_of(page)) == (status, {control: message})
    assert "<h1>ann " in page.body
    assert "partName=Typed" in page.body
    for method, target in (("PUT", "/parts/900"), ("POST", "/parts")):
        answer = ann.call(method, target, DRAFT | change)
        fields = [(field["path"], field["code"]) for field in answer.json.get("fields", ())]
        assert (answer.status, fields) == (status, [([control], code)] if code else [])
    assert "new" not in ann.call("GET", "/parts").json


def test_a_constraint_on_an_argument_names_its_field(ann):
    assert errors_of(ann.post("/packs", DRAFT | {"qty": 6})) == {"qty": "Enter 5 or less."}


def test_an_invalid_form_has_exactly_its_own_errors(ann):
    page = ann.post("/parts", DRAFT | {"qty": "x"})
    assert (page.status, errors_of(page)) == (422, {"qty": "Enter a whole number."})


@pytest.mark.parametrize("qty", ["x", "13", "-1"])
def test_the_bound_form_is_drawn(ann, qty):
    assert "<i>a.png</i>" in ann.post("/parts/1", {"qty": qty}).body


def test_a_policy_rejects_in_words(served):
    page = Visitor(served.ask, "bob").post("/parts/1", DRAFT)
    assert (page.status, errors_of(page)) == (403, {"": "You are not allowed to do this."})


def test_an_index_selects_the_row_despite_blank_ones(ann):
    rows = {"lines[0][qty]": "", "lines[1][qty]": "1", "lines[2][qty]": "13"}
    assert errors_of(ann.post("/orders", rows)) == {"lines[2][qty]": "Not thirteen."}
    assert errors_of(ann.post("/orders", rows | {"lines[2][qty]": "14"})) == {"": "Not fourteen."}
    for qty, path in ((13, ["lines", 1, "qty"]), (14, ["lines"])):
        answer = ann.call("PUT", "/orders", {"lines": [{"qty": 1}, {"qty": qty}]})
        assert [field["path"] for field in answer.json["fields"]] == [path]


def test_a_handler_can_take_the_error(ann):
    used = "<p>1 409 This cannot be deleted, because it is still in use.</p>"
    assert ann.post("/categories/1/deletion", {}).body == used
    invalid = "<p>1 422 Some of these values are not valid.</p>"
    assert ann.post("/categories/1/deletion", {"count": "x"}).body == invalid


@pytest.mark.parametrize(
    ("target", "qty", "status", "message"),
    [
        ("/audits", 1, 403, "You are not allowed to do this."),
        ("/parts/x", 1, 422, "Some of these values are not valid."),
        ("/parts/7777", 1, 404, "There is no such part."),
        ("/parts", 99, 500, "Something went wrong."),
    ],
)
def test_the_built_in_page_keeps_the_text(ann, target, qty, status, message):
    page = ann.post(target, {"sku": "<b>", "partName": "a\r\nb", "qty": qty, "p": "hunter2"})
    assert page.status == status
    assert f"<h1>{message}</h1>" in page.body
    assert "<dd>&lt;b&gt;</dd>" in page.body
    assert "<dd>a<br>b</dd>" in page.body
    assert "hunter2" not in page.body
    assert "<form" not in page.body


def test_each_rejection_counts_once_as_a_failure(served):
    guest = Visitor(served.ask)
    pages = [guest.post("/login", {"name": "eve", "password": "wrong"}) for _ in range(3)]
    assert [page.status for page in pages] == [401, 401, 429]
    assert errors_of(pages[0]) == {"": "The password is wrong."}
    assert errors_of(pages[2]) == {"": "Too many attempts. Try again later."}
    assert int(pages[2].headers["retry-after"]) > 0


@pytest.mark.parametrize(
    ("body", "headers"),
    [
        (b"sku=used&partName=x", {"Content-Type": FORM, "Accept": "application/json"}),
        (b'{"sku": "used", "partName": "x"}', {"Content-Type": FORM}),
    ],
)
def test_a_json_client_gets_json(ann, body, headers):
    assert (
        ann.ask("POST", "/parts", body, headers | ann.cookie).json["fields"][0]["code"] == "unique"
    )


def test_a_navigation_goes_to_the_login_page_and_back(served, ann):
    guest = Visitor(served.ask)
    answer = guest.get("/parts?q=a%26b&page=2")
    assert answer.status == 303
    assert unescape(guest.get(answer.headers["location"]).body) == "<p>/parts?q=a%26b&page=2</p>"
    assert ann.get("/gone").headers["location"] == "/login?back=/gone"
    assert guest.call("GET", "/parts").status == 401


def test_a_post_can_be_sent_again_after_a_login(served, ann):
    fields = {"sku": '"><script>', "partName": "Kept", "p": "hunter2", "photo": b"png"}
    page = Visitor(served.ask).post("/parts", fields)
    assert page.status == 401
    assert "Your session has ended." in page.body
    assert '<a href="/login" target="_blank"' in page.body
    assert "files were not kept" in page.body
    assert "<script>" not in page.body
    assert "hunter2" not in page.body
    hidden = re.findall(r'<input type="hidden" name="(.*?)" value="(.*?)">', page.body)
    assert ann.post("/parts", {name: unescape(value) for name, value in hidden}).status == 303
    assert fields["sku"] in ann.call("GET", "/parts").json


@pytest.mark.parametrize("origin", ["https://other.example", "null"])
def test_another_site_gets_no_page(served, origin, monkeypatch):
    headers = {"Sec-Fetch-Site": "cross-site", "Origin": origin}
    assert Visitor(served.ask).post("/parts", DRAFT, headers).status == 403
    monkeypatch.setattr(served.site._origins, "_allowed", frozenset("*"))  # as `cors = ["*"]`
    answer = Visitor(served.ask).post("/parts", DRAFT, headers)
    assert answer.status == 401
    assert "error" in answer.json
