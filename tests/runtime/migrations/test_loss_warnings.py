"""`soma migrate` warns where a finished migration may still lose states or uncopied values."""

import pytest

from tests.runtime.migrations.migration_project import Project

pytestmark = pytest.mark.slow

SHOP = """
cell type Order { cents: Int, voucher: String? }
cell Shop {
    memory { orders: Map<Int, Order> [persistent] }
    on put(id: Int, order: Map) { orders.set(id, from_json(to_json(order), Order)) }
}
"""
NEW_SLOT = {"[persistent] }": "[persistent]\nused: Map<String, Int> [persistent] }"}


@pytest.mark.parametrize(
    ("voucher", "is_skipped", "warns"),
    [("SPRING", True, True), ("SPRING", False, False), (None, True, False)],
)
def test_data_that_skips_a_version_before_a_removal(tmp_path, capsys, voucher, is_skipped, warns):
    shop = Project(tmp_path, capsys, SHOP)
    with shop.started() as call:
        call("put", 1, {"cents": 5, "voucher": voucher})
    shop.edit(NEW_SLOT)
    shop.deploy()
    if not is_skipped:
        with shop.started():
            pass
    shop.release({", voucher: String?": ""})
    code, plan = shop.soma("migrate", "--check", tmp_path / "data", shop.main)
    assert code == 0
    assert ("this data has never had 'used'" in " ".join(plan.split())) == warns, plan


@pytest.mark.parametrize("follows", ["rows(orders)", "public"])
def test_new_keys_for_rows_that_have_states(tmp_path, capsys, follows):
    machine = f"""policy "paid" for o in orders {{ o.cents > 0 }}
    state payment [{follows}] {{ initial: open  open -> paid }}
    on put"""
    shop = Project(tmp_path, capsys, SHOP.replace("on put", machine))
    shop.edit({"Map<Int": "Map<String", "id: Int": "id: String"})
    shop.write()
    shop.fill('"order_{key}"')
    plan = shop.soma("migrate", "--check", tmp_path / "old" / "main.cell", shop.main)[1]
    moves_states = "to the ids in 'payment' too" in " ".join(plan.split())
    assert moves_states == (follows != "public"), plan
