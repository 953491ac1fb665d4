"""`_id` in timeouts, guards and effects has the type of its machine's ids where it needs to."""

from pathlib import Path

import pytest

from somac.cli.commands import invoke

PROGRAM = """cell type Order { id: KEY, note: String }
cell Shop {
    memory { orders: Map<KEY, Order> [persistent] }
    state order {
        initial: new
        new -> unpaid { guard { orders.values |> any(o => o.id == _id) } }
        unpaid -> expired { effect { EFFECT } }
    }
    after 30min in unpaid { transition(_id, "expired")  TIMEOUT }
    on place() -> KEY {
        let id = NEW
        orders.set(id, { id, note: "" })
        transition(id, "unpaid")
        id
    }
    on _note(id: KEY) { orders.set(id, { id, note: "#{id}" }) }
}
test "the row is written" {
    let id = place()
    advance_clock(31min)
    assert orders[id] == { id, note: "#{id}" }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "new", "place"),
    [
        ("Int", "next_id()", "TIMEOUT"),
        ("Int", "next_id()", "EFFECT"),
        ("UUID", "uuid()", "TIMEOUT"),
    ],
)
@pytest.mark.parametrize(
    "code",
    [
        "let id = _id  _note(id)",
        'orders.set(_id, { id: _id, note: "#{_id}" })',
        'orders.set(_id, { ...(orders[_id] ?? fail(404, "no")), note: "#" + _id })',
    ],
)
def test_an_entity_writes_its_own_row(key, new, place, code, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    text = PROGRAM.replace(place, code).replace("KEY", key).replace("NEW", new)
    Path("app.cell").write_text(text.replace("EFFECT", "()").replace("TIMEOUT", ""))
    Path("soma.toml").write_text('[package]\nname = "app"\n')
    assert (invoke(["check", "app.cell"]), invoke(["test", "app.cell"])) == (
        0,
        0,
    ), capsys.readouterr()
