"""A final import leaves nothing of a rehearsal that could act on the real rows."""

from contextlib import ExitStack

import pytest

from somac.cli import run_command
from somart import SomaError
from somart.core.base import limits
from tests.runtime.imports.adopted_projects import execute
from tests.runtime.imports.import_service import Service
from tests.support.nodes import ServedNode
from tests.support.ports import free_port

SHOP = """cell type Order { id: Int, status: String }
cell Shop {
    memory { orders: Map<Int, Order> [persistent]  paid: Map<Int, Bool> [persistent] }
    state payment { initial: open  open -> held -> lapsed }
    after 3d in held { transition(_id, "lapsed") }
    workflow delivery(id: Int) {
        step paying: until paid.has(id) [timeout 3d]
        step packing: all expire(part) for part in [id] [in 3d]
    }
    on expire(id: Int) { orders.set(id, { id, status: "cancelled" }) }
    on enqueue(id: Int) { later expire(id) [in 3d, unique "expire {id}"] }
    on hold(id: Int) { transition(id, "held") }
    on deliver(id: Int) { delivery(id) }
    on rehearse(id: Int) [POST "/orders/{id}"] {
        orders.set(id, { id, status: "test" })
        enqueue(id)
        hold(id)
        delivery(id)
    }
    on show(id: Int) [GET "/orders/{id}"] {
        let states = [get_status(id, "payment"), get_status(id, "delivery")]
        [orders[id]?.status, ...states, job_status("expire {id}")?.state]
    }
}"""
FRESH = ["real", "open", "new", None]


@pytest.fixture
def source(tmp_path):
    path = str(tmp_path / "old")
    execute(path, "create table orders (id integer primary key, status text not null)")
    execute(path, "insert into orders values (2, 'real')")
    return path


@pytest.mark.parametrize(
    ("handler", "line"),
    [
        ("enqueue", "7 jobs of Shop: expire"),
        ("hold", '7 states of Shop.payment: "1", "2", "3" …'),
        ("deliver", '7 unfinished runs of Shop.delivery: "1", "2", "3" …'),
    ],
)
def test_a_mirror_refuses_what_a_rehearsal_has_left_or_discards_it(
    source, monkeypatch, handler, line
):
    monkeypatch.setattr(limits, "IMPORT_ROWS", 3)
    shop = Service(SHOP)
    for number in range(1, 8):
        shop(handler, number)
    with pytest.raises(SomaError, match=r"nothing was changed.*--discard-rehearsal"):
        shop.load(source, existing="mirror")
    assert any(reported.startswith(line) for reported in shop.lines), shop.lines
    assert shop("show", 2)[0] is None
    assert shop.load(source, existing="mirror", discards_rehearsal=True) == (1, 0, 0)
    assert shop("show", 2) == FRESH
    app = shop.app
    (flow,) = app.workflows.by_name.values()
    since = app.cells["Shop"].soma_machine("payment").since
    tables = flow.records, since, *app.outboxes.values(), *app.status_tables.values()
    assert [app.hints().keys(table) for table in tables] == [[]] * 4
    assert shop.load(source, existing="mirror") == (0, 1, 0)


def test_nothing_is_discarded_for_a_source_with_rejected_rows(source):
    shop = Service(SHOP.replace("status: String", "status: String [max_length(9)]"))
    shop("rehearse", 2)
    before = shop("show", 2)
    execute(source, "insert into orders values (3, 'far too long')")
    with pytest.raises(SomaError, match="rows are rejected"):
        shop.load(source, existing="mirror", discards_rehearsal=True)
    with pytest.raises(SomaError, match="needs --existing mirror"):
        shop.load(source, existing="replace", discards_rehearsal=True)
    assert shop("show", 2) == before


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["embedded", "cluster", "postgres"])
def test_the_way_out_works_on_a_running_service(backend, source, tmp_path, capsys, request):
    url = request.getfixturevalue("database_url") if backend == "postgres" else ""
    scale = "" if backend == "embedded" else "scale { replicas: 2, consistency: strong }"
    (project := tmp_path / "app").mkdir()
    (project / "soma.toml").write_text('[package]\nname = "shop"\n')
    (program := project / "main.cell").write_text(f"{SHOP[:-1]} {scale} }}")
    with ExitStack() as stack:

        def start(name, *options):
            node = ServedNode(
                tmp_path, name, url, "-p", str(free_port()), *options, program=program
            )
            return stack.enter_context(node).wait_ready()

        nodes = [start("a")]
        if backend == "cluster":
            nodes.append(start("b", "--join", nodes[0].address))
        if url:
            target = [nodes[0].address, source, "--database", url]
        else:
            target = [nodes[-1].bus, source]

        def mirror(*options):
            code = run_command(["import", *target, "--existing", "mirror", *options])
            return code, "".join(capsys.readouterr())

        def shown():
            return [node.get("/orders/2") for node in nodes]

        assert nodes[0].request("POST", "/orders/2", {})[0] == 200
        code, said = mirror()
        assert code == 1
        assert "2 jobs of Shop: " in said
        assert '1 unfinished run of Shop.delivery: "2"' in said
        assert '1 state of Shop.payment: "2"' in said
        code, said = mirror("--discard-rehearsal", "--dry-run", "--program", str(program))
        assert (code, "would discard 2 jobs of Shop" in said) == (0, True), said
        assert shown() == [["test", "held", "paying", "waiting"]] * len(nodes)
        code, said = mirror("--discard-rehearsal")
        assert (code, "discarded 2 jobs of Shop" in said) == (0, True), said
        assert shown() == [FRESH] * len(nodes)
        assert mirror()[0] == 0
        assert nodes[0].request("POST", "/orders/2", {})[0] == 200  # the id and the key are free
