"""Values of generated types survive replication."""

import pytest

from tests.runtime.validation.generated_types import TypeGenerator
from tests.support.clusters import MANIFEST, Cluster, build
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Page<T> { items: List<T>, total: Int }
cell A {
    scale { replicas: 2 consistency: LEVEL }
    memory { rows: Map<String, Row> [persistent] }
    on put(id: String, row: Row) [PUT "/rows/{id}"] { rows.set(id, row) }
    on all() -> List<Row> [GET "/rows"] { rows.values }
}
"""


@pytest.mark.parametrize("level", ["strong", "eventual", "causal"])
def test_another_node_returns_the_same_values(level, tmp_path):
    types = TypeGenerator(level)
    fields = {f"f{number}": types.type() for number in range(10)}
    listed = ", ".join(f"{name}: {one.text}" for name, one in fields.items())
    source = [*types.declarations, f"cell type Row {{ {listed} }}", PROGRAM.replace("LEVEL", level)]
    manifest = MANIFEST.replace("[package]", "[package]")
    rows = [{name: one.draw() for name, one in fields.items()} for _ in range(8)]
    with Cluster(
        build("\n".join(source), tmp_path / "app", manifest, "vendored"), tmp_path
    ) as cluster:
        first, second = cluster.grow(), cluster.grow()
        for number, row in enumerate(rows):
            assert first.request("PUT", f"/rows/{number}", row).status == 200
        wait_until(lambda: len(second.get("/rows")) == len(rows), "all rows have arrived")
        assert second.get("/rows") == rows
