"""A form with a `_key` takes effect once."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from somart.core.context.call_context import Identity, call_scope
from somart.core.std.web.form_keys import new_form_key
from somart.core.txn.transaction import Transaction
from tests.runtime.rejections.browsing import STOCK, Visitor, errors_of, sender_of
from tests.support.nodes import ServedNode


def key_for(user):
    with call_scope("Stock", "page", caller=Identity(user)):
        return {"_key": new_form_key()}


def count_receipts(visitor):
    return visitor.call("GET", "/receipts").json["result"]


def test_a_key_is_scoped_by_the_address(ann):
    before = count_receipts(ann)
    fields = {"qty": 1, "_seen": "", "_remove": "", "_timezone": "UTC"} | key_for("ann")
    first, second, other = (ann.post(f"/receipts{query}", fields) for query in ("", "", "?b"))
    assert first.headers["location"] == second.headers["location"] != other.headers["location"]
    assert count_receipts(ann) == before + 2


def test_only_a_success_uses_up_the_key(ann):
    fields = {"sku": "used", "partName": "x", "photo": b"png"} | key_for("ann")
    assert ann.post("/parts", fields).status == 409
    assert [ann.post("/parts", fields | {"sku": "once"}).status for _ in range(2)] == [303, 303]
    for change in ({"sku": "edited"}, {"sku": "once", "photo": b"other"}):
        page = ann.post("/parts", fields | change)
        assert page.status == 409
        assert "already sent with other values" in errors_of(page)[""]
    assert ann.post("/parts", fields | {"sku": "edited"} | key_for("ann")).status == 303


def test_a_form_of_another_user_is_drawn_again(ann):
    fields = {"sku": "bobs", "partName": "x"}
    page = ann.post("/parts", fields | key_for("bob"))
    assert page.status == 409
    assert "another account" in errors_of(page)[""]
    assert ann.post("/parts", fields | key_for(None)).status == 303


def test_the_second_response_to_a_login_has_the_session(served):
    guest, fields = Visitor(served.ask), {"name": "cy", "password": "right"} | key_for(None)
    guest.post("/login", fields, {"Cookie": "session_hint=1"})
    for _ in range(2):  # the last one has the cookie of the one before
        guest.keep_session(answer := guest.post("/login", fields))
        assert answer.headers["idempotent-replayed"]
        assert guest.get("/parts").status == 200
    (table,) = served.answers.tables
    stored = repr([entry.value for _, entry in Transaction(served.app).scan(table)])
    assert "/parts" in stored
    assert "own-secret" not in stored
    assert guest.cookie["Cookie"].partition("=")[2] not in stored


def test_a_submit_that_ends_its_session_is_repeated(ann):
    fields = key_for("ann")
    assert [ann.post("/logout", fields).status for _ in range(2)] == [303, 303]
    assert ann.post("/logout", key_for("ann")).status == 401


def exercise(nodes):
    """Send forms through the servers of some nodes, which share their data."""
    first, second = (Visitor(sender_of(node.wait_ready())) for node in nodes)
    login = {"name": "ann", "password": "right"} | key_for(None)
    first.post("/login", login)
    with nodes[1].connect() as connection:
        body = "&".join(map("=".join, login.items()))
        connection.request(
            "POST", "/login", body, {"Content-Type": "application/x-www-form-urlencoded"}
        )
        own, session = connection.getresponse().headers.get_all("Set-Cookie")
    assert own == "device=own-secret"
    first.cookie = second.cookie = {"Cookie": session.partition(";")[0]}
    with ThreadPoolExecutor(2) as pool:
        for _ in range(10):
            fields = {"qty": 1} | key_for("ann")
            sent = [pool.submit(x.post, "/receipts", fields) for x in (first, second)]
            assert len({answer.result().headers["location"] for answer in sent}) == 1
    assert count_receipts(second) == 10

    fields = {"sku": "a", "partName": "Typed", "photo": b"png"} | key_for("ann")
    page = first.post("/uploads", fields | {"category": "7"})
    assert errors_of(page) == {"category": "This does not exist."}
    assert errors_of(first.post("/parts/1", {"qty": 1})) == {"": "There is no such part."}
    assert [x.post("/uploads", fields).status for x in (first, second)] == [303, 303]
    page = second.post("/parts", {"sku": "b", "partName": "x", "qty": -1})
    assert errors_of(page) == {"": "Stock is never negative."}
    drafts = [{"sku": sku, "partName": "x", "category": at} for sku, at in (("c", 7), ("d", None))]
    assert [row[0] for row in first.call("POST", "/imports", drafts).json] == ["category", None]
    assert second.call("GET", "/parts").json == ["a", "d"]
    # This route rejects a guest before it reads the body.
    assert "<dd>Typed</dd>" in Visitor(first.ask).post("/uploads", fields).body
    assert first.get("/gone").status == 303


DRAWN_FORMS = """
cell Forms [user] {
    memory { marks: Map<Int, String> }
    on log_in(name: String) [POST "/login", public] { sign_in(name, []) }
    on drawn() [GET "/form"] { markup("{hidden_fields()}") }
    on mark(req: Request) [POST "/one"] { marks.set(1, req.user) }
    on mark_all(req: Request) [POST "/each"] {
        let user = req.user
        each 1 id in [1, 2] { marks.set(id, user) }
    }
}
"""


@pytest.mark.slow
def test_a_drawn_form_is_only_for_the_user_who_saw_it(tmp_path):
    (program := tmp_path / "app.cell").write_text(DRAWN_FORMS)
    with ServedNode(tmp_path, "a", "", program=program) as node:
        ann, bob = Visitor(sender_of(node.wait_ready())), Visitor(sender_of(node))
        ann.keep_session(ann.post("/login", {"name": "ann"}))
        bob.keep_session(bob.post("/login", {"name": "bob"}))
        # A handler runs inline only once its slots and its session are known.
        for target in ("/one", "/each") * 2:
            fields = {"_key": re.search("value='(.*?)'", ann.get("/form").body)[1]}
            assert "another account" in bob.post(target, fields).body
            assert ann.post(target, fields).status == 200


@pytest.mark.slow
def test_on_one_node(tmp_path):
    with ServedNode(tmp_path, "a", "", program=STOCK) as node:
        exercise([node, node])


@pytest.mark.slow
def test_on_two_nodes_of_postgres(tmp_path, database_url):
    with (
        ServedNode(tmp_path, "a", database_url, program=STOCK) as first,
        ServedNode(tmp_path, "b", database_url, program=STOCK) as second,
    ):
        exercise([first, second])
