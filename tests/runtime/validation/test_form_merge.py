"""`hidden_fields` and `bind_form` merge the edits of two people by field."""

from urllib.parse import urlencode

import pytest
from bs4 import BeautifulSoup

from tests.runtime.validation.wire_programs import service

PROGRAM = """
cell type Stage { variants { Open = "open", InProgress } }
cell type Line { item: String, scan: File? }
cell type Site { city: String [min_length(1)] }
cell type Job {
    title: String [min_length(1)], body: String, urgent: Bool, stages: List<Stage>, due: DateTime?,
    api_key: String?, site: Site?, lines: List<Line>,
    fee: Decimal [currency(code)], code: String,
}
cell A {
    memory { jobs: Map<Int, Job> [persistent] }
    on put(job: Job) [PUT "/job"] { jobs.set(1, job) }
    on show() [GET "/job", reveals(api_key)] { jobs[1] }
    on edit() [GET "/"] { _page(new_form(Job, jobs[1] ?? {}, "Asia/Tokyo")) }
    on save(form: Form<Job>) [POST "/"] {
        let form = bind_form(form, jobs[1])
        if form.value != () { jobs.set(1, form.value) }
        _page(form)
    }
    on redraw(form: Form<Job>) [POST "/redraw"] { _page(form) }
    on _page(form: Form<Job>) {
        let f = form.fields
        let lines = f.lines |> map(line => line.item)
        let fields = [f.title, f.body, f.urgent, f.stages, f.due, f.site.city, f.fee, f.code,
            ...lines]
        { fields, hidden: to_string(hidden_fields(form)), errors: form.errors }
    }
}
"""
SCAN = {"name": "a.png", "content_type": "image/png", "content": "eA=="}
JOB = {"title": "Paint", "body": "a\nb", "urgent": True, "stages": ["open"], "api_key": "hunter2"}
JOB |= {"due": "2028-07-01T07:30:00.000Z", "site": None, "fee": "10", "code": "EUR"}
JOB |= {"lines": [{"item": "brush", "scan": SCAN}, {"item": "tin", "scan": None}]}
ROLLER = {"item": "roller", "scan": None}


class Tab:
    """An edit page, with the values that a browser would send."""

    def __init__(self):
        self.api = service(PROGRAM)
        self.others_store()
        self._load(self.api.get("/").json)

    def _load(self, page):
        self.values = {field["name"]: field["texts"] for field in page["fields"]}
        for hidden in BeautifulSoup(page["hidden"], "html.parser")("input"):
            self.values.setdefault(hidden["name"], []).append(hidden["value"])
        self.errors = {x["name"]: (x["code"], x["error"]) for x in page["fields"] if x["error"]}
        self.own_errors = page["errors"]
        self.rows = [name for name in self.values if name.startswith("lines")]

    def others_store(self, **changes):
        assert self.api.send("PUT", "/job", JOB | changes).status == 200

    def send(self, changes=None, path="/"):
        body = urlencode(self.values | (changes or {}), doseq=True)
        body = body.replace("%0D", "").replace("%0A", "%0D%0A")
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        self._load(self.api.ask("POST", path, body, headers).json)
        return self.api.get("/job").json


@pytest.mark.parametrize(
    "theirs",
    [
        {"body": "c\nd"},
        {"urgent": False},
        {"stages": []},
        {"stages": ["InProgress", "open"]},
        {"due": None},
        {"due": "2029-01-01T00:00:00.001Z"},
        {"api_key": "new"},
        {"site": {"city": "Bern"}},
        {"lines": [ROLLER, *JOB["lines"]]},
        {"lines": []},
    ],
)
@pytest.mark.parametrize("rejected_at", [None, "/", "/redraw"])
def test_an_untouched_field_keeps_the_change_of_another(theirs, rejected_at):
    tab = Tab()
    tab.others_store(**theirs)
    if rejected_at:
        tab.send({"title": ""}, rejected_at)
        assert [*tab.errors] == ["title"]
    assert tab.send({"title": "Mine"}) == JOB | theirs | {"title": "Mine"}


def test_equal_changes_are_no_conflict():
    tab = Tab()
    tab.others_store(stages=["InProgress", "open"], urgent=False)
    stored = tab.send({"stages": ["open", "InProgress"], "urgent": [], "title": "Mine"})
    assert (stored["title"], tab.errors) == ("Mine", {})


@pytest.mark.parametrize("final", ["Mine", "Paint"])
def test_a_conflict_shows_both_values_and_the_next_submission_decides(final):
    tab = Tab()
    tab.others_store(title="Theirs", urgent=False)
    assert tab.send({"title": "Mine"})["title"] == "Theirs"
    code, message = tab.errors["title"]
    assert (code, message.split(": ")[1], tab.values["title"]) == ("conflict", "Theirs", ["Mine"])
    assert tab.send({"title": final}) == JOB | {"title": final, "urgent": False}


def test_the_row_of_another_is_not_dropped_silently():
    tab = Tab()
    lines = [*JOB["lines"], ROLLER]
    tab.others_store(lines=lines)
    assert tab.send({tab.rows[1]: "pot"})["lines"] == lines
    (error,) = tab.own_errors
    assert error.startswith("Lines: ")
    assert error.endswith("Item brush; Item tin; Item roller")
    assert [line["item"] for line in tab.send()["lines"]] == ["brush", "pot"]


@pytest.mark.parametrize("rejected_at", ["/", "/redraw"])
def test_a_removed_row_with_a_file_stays_removed_after_a_rejection(rejected_at):
    tab = Tab()
    first = tab.rows[0]
    tab.send({first: [], "_remove": first.removesuffix("[item]"), "title": ""}, rejected_at)
    assert tab.send({"title": "Paint"})["lines"] == JOB["lines"][1:]


def test_a_secret_has_no_digest():
    before = Tab().values["_seen"]
    tab = Tab()
    tab.others_store(api_key="another")
    tab.send()
    assert tab.values["_seen"] == before


@pytest.mark.parametrize(
    ("mine", "theirs", "quoted"),
    [({"fee": "12"}, {"code": "JPY"}, "10 JPY"), ({"code": "JPY"}, {"fee": "12"}, "12 EUR")],
)
def test_an_amount_is_not_merged_with_the_currency_of_somebody_else(mine, theirs, quoted):
    tab = Tab()
    tab.others_store(**theirs)
    assert tab.send(mine).items() >= ({"fee": "10", "code": "EUR"} | theirs).items()
    ((name, (code, message)),) = tab.errors.items()
    assert (name in mine, code, message.endswith(quoted)) == (True, "conflict", True)
    assert tab.send().items() >= (mine | theirs).items()


def test_one_side_may_change_both_an_amount_and_its_currency():
    for mine, theirs in (({"fee": "12", "code": "JPY"}, {}), ({}, {"fee": "12", "code": "JPY"})):
        tab = Tab()
        tab.others_store(**theirs)
        assert tab.send(mine | {"title": "Wash"}).items() >= (mine | theirs).items()
        assert tab.errors == {}
