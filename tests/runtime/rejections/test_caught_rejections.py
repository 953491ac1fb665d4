"""A `try` catches the rejections of its own writes."""

from tests.runtime.auth.served_programs import Served
from tests.support.work import executed_lines

PARTS = """cell type Line { part: Int }
cell Parts {
    memory { parts: Map<Int, Int>  lines: Map<Int, Line> [references(part -> parts)] }
    rule "parts are small" for p in parts { p < 10 }
    on add(id: Int, size: Int) [POST "/parts/{id}/{size}"] { try { parts.set(id, size) }.message }
    on link(ids: List<Int>) [POST "/lines"] {
        ids |> map(id => try { lines.set(id, { part: id }) }.field)
    }
    on remove(id: Int) [DELETE "/parts/{id}"] { [try { parts.delete(id) }.message, parts.has(id)] }
    on _both(id: Int) { lines.set(id, { part: id })  parts.set(id, 1) }
    on restored(id: Int) [POST "/restored/{id}"] { try { _both(id) }.status }
}
"""


def test_an_import_reports_each_row(ann):
    changes = [{}, {"sku": "ROW"}, {"category": 2}, {"partName": "much too long"}, {"qty": -1}]
    rows = [{"sku": f"row{at or ''}", "partName": "x"} | row for at, row in enumerate(changes)]
    assert ann.call("POST", "/imports", [*rows, {"sku": "row9", "partName": "x"}]).json == [
        [None, ""],
        ["sku", "This is already in use."],
        ["category", "This does not exist."],
        ["part_name", "Enter at most 9 characters."],
        [None, "Stock is never negative."],
        [None, ""],
    ]
    assert [sku for sku in ann.call("GET", "/parts").json if "row" in sku] == ["row", "row9"]


def test_an_import_takes_linear_time(ann):
    def work(count):
        rows = [
            {"sku": f"n{count}-{at}", "partName": "x", "category": 1 + at % 2}
            for at in range(count)
        ]
        return executed_lines(lambda: ann.call("POST", "/imports", rows))

    assert work(200) < 5.5 * work(40)


def test_what_a_try_catches():
    served = Served(PARTS)
    assert served.ask("POST", "/parts/1/1").json == {"result": ""}
    assert served.ask("POST", "/lines", "[1, 2]").json == [None, "part"]
    used = "This cannot be deleted, because it is still in use."
    assert served.ask("DELETE", "/parts/1").json == [used, True]
    assert served.ask("POST", "/restored/3").json == {"result": 200}
    assert served.ask("POST", "/parts/4/10").status == 409  # a bug, which the commit rejects
