"""The summaries and the example bodies of `/docs`."""

import json

import pytest
from bs4 import BeautifulSoup

from tests.runtime.auth.served_programs import Served

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Tree { name: String, children: List<Tree>, parent: Tree? }
cell type Sum { variants { Add(Sum, Sum), Number(Int) } }
cell type Size { variants { Small, Large } }
cell type Note { title: String [min_length(8)], done: Bool = false }
cell type Wide {
    mail: String [email], code: String [pattern("^[A-Z]+$"), min_length(3), max_length(3)],
    day: Date, at: DateTime, id: UUID, data: Bytes, size: Size, sum: Sum,
    share: Float [gt(0), lt(1)], price: Decimal [ge(9.5)], debt: Int [lt(0)],
    tags: List<String> [min_length(2)], stock: Map<Int, Int>, sizes: Map<Size, Bool>,
}
cell type Order { wide: Wide, tree: Tree }
cell Notes {
    // The caller is no member yet.
    on place_order(order: Order) [POST "/orders"] { 1 }
    // A reason for the next programmer.
    /// Changes a note, e.g. its
    /// title. Other fields stay.
    on edit(change: Patch<Note>) [PATCH "/note"] { 1 }
}
"""


@pytest.fixture(scope="module")
def site():
    return Served(PROGRAM)


@pytest.fixture(scope="module")
def page(site):
    return BeautifulSoup(site.ask("GET", "/docs").body, "html.parser")


def test_the_server_accepts_each_example(site, page):
    order, patch = page.select("form")
    for form in (order, patch):
        example = form.select_one(".example") or form.textarea
        sent = form["data-method"], form["data-path"], example.text
        answer = site.ask(*sent, {"Content-Type": form["data-media"]})
        assert answer.status == 200, answer.body
    assert list(json.loads(patch.select_one(".example").text)) == ["title", "done"]


def test_the_body_of_a_patch_starts_empty(page):
    assert json.loads(page.select("form")[1].textarea.text) == {}
    program = """cell type Note { title: String }
        cell Notes { on edit(change: Patch<Note>) [PUT "/note"] { 1 } }"""
    page = BeautifulSoup(Served(program).ask("GET", "/docs").body, "html.parser")
    assert json.loads(page.textarea.text) == {}


def test_only_a_doc_comment_is_a_summary(page):
    summaries = [summary.text for summary in page.select("summary span")]
    assert summaries == ["Place order", "Changes a note, e.g. its title"]
    assert "Other fields stay." in page.text
    assert "next programmer" not in page.text


def test_a_form_for_a_tagged_union_is_offered_as_json():
    program = """cell type Event [tag("type")] { variants { Paid { cents: Int }, Closed } }
        cell Hooks { on receive(event: Event) [POST "/events", form] { 1 } }"""
    page = BeautifulSoup(Served(program).ask("GET", "/docs").body, "html.parser")
    assert json.loads(page.textarea.text) == {"type": "Paid", "cents": 1}
