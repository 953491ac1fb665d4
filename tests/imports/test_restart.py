"""A cluster node opens data into which ids were imported."""

import pytest
from import_service import Service

from somart import App
from somart.cluster.bootstrap import ClusterNode
from somart.core.node.options import ServeOptions

SOURCE = """cell Shop {
    memory { notes: Map<Int, String> [persistent] }
    scale { replicas: 3, consistency: LEVEL, tolerance: 1 }
    on add(text: String) { notes.set(next_id(), text) }
}"""


@pytest.mark.parametrize("level", ["strong", "causal", "eventual"])
def test_ids_continue_above_the_imported_ones(level, tmp_path):
    (tmp_path / "notes.csv").write_text("id,value\n7,hello\n")
    shop = Service(SOURCE.replace("LEVEL", level), data=tmp_path / "data")
    with shop.app:
        assert shop.load(tmp_path / "notes.csv") == (1, 0, 0)
    spec = shop.app.spec
    engine = ClusterNode(spec, ServeOptions(data=tmp_path / "data"), print, print).engine
    with App(spec, engine) as app:
        engine.shared.ids.found()
        app.id_floors["Shop"].apply(engine.hints())
        assert engine.id_after(app.counters["Shop"], 0) == 8
