"""A cluster node or a later version opens data into which ids were imported."""

import pytest
import trio

from somart import App
from somart.cluster.bootstrap import ClusterNode
from somart.core.migrations.runner import run_pending
from somart.core.node.options import ServeOptions
from somart.core.schema.start import check_schema_blocking
from tests.runtime.imports.import_service import Service

SOURCE = """cell Shop {
    memory { notes: Map<Int, String> [persistent] }
    scale { replicas: 3, consistency: LEVEL, tolerance: 1 }
    on add(text: String) { notes.set(next_id(), text) }
}"""


@pytest.mark.parametrize("level", ["causal", "eventual"])
def test_ids_continue_above_the_imported_ones(level, tmp_path):
    """A `strong` cell needs running nodes: see tests/backends/cluster/test_imported_ids.py."""
    (tmp_path / "notes.csv").write_text("id,value\n7,hello\n")
    shop = Service(SOURCE.replace("LEVEL", level), data=tmp_path / "data")
    with shop.app:
        assert shop.load(tmp_path / "notes.csv") == (1, 0, 0)
    spec = shop.app.spec
    engine = ClusterNode(spec, ServeOptions(data=tmp_path / "data"), print, print).engine
    with App(spec, engine) as app:
        engine.shared.ids.init_as_founder()
        app.id_floors["Shop"].apply(engine.hints())
        assert engine.id_after(app.counters["Shop"], 0) == 8


@pytest.mark.parametrize("is_migration_kept", [True, False])
def test_imported_ids_follow_rows_into_another_slot(is_migration_kept, tmp_path):
    def started(slot, members=""):
        memory = f"memory {{ {slot}: Map<Int, String> [persistent] }}"
        shop = Service(f"cell Shop {{ {memory} {members} }}", data=tmp_path / "data")
        check_schema_blocking(shop.app, print)
        trio.run(run_pending, shop.app, print)
        return shop

    (tmp_path / "notes.csv").write_text("id,value\n1,hello\n7,world\n")
    move = "migrate 1 { convert notes(text: String) into memos { text }  drop notes }"
    add = 'on add() { let id = next_id()  memos.set(id, "new")  id }'
    with (shop := started("notes")).app:
        assert shop.load(tmp_path / "notes.csv") == (2, 0, 0)
    if not is_migration_kept:
        with started("memos", move).app:
            move = "migrate 1 {}"
    with (shop := started("memos", f"{move} {add}")).app:
        assert shop("add") == 8
