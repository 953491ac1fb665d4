"""A top-level `scale` reaches every cell, and `check` reports a cell that stays on its node."""

import pytest

from somac.check import check
from somac.cli import run_command
from somac.deploy import deployment_spec
from somac.docgen.program_page import program_page
from somac.formatter import format_text
from somac.load import load, load_text
from somac.manifest import Manifest
from somart.core.backends.placement import database_scale
from somart.core.schema.model import schema_of
from somart.core.schema.scale_changes import scale_changes
from tests.compiler.check.checked_programs import errors, findings
from tests.support.programs import compile_text

SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }"
ORDERS = "memory { orders: Map<Int, Int> [persistent] } on buy(n: Int) { orders.set(n, n) }"
SHOP = f"cell Shop {{ {ORDERS} {SCALE} }}\n"
ROWS = "memory { rows: Map<Int, Int> [persistent] }"
LOCAL_ROWS = "memory { rows: Map<Int, Int> [persistent, local] }"

UNSHARED = {
    "slot 'rows'": ROWS,
    "slot 'seen'": "memory { seen: Map<Int, Int> }",
    "state machine 'door'": "state door { initial: shut  shut -> open }",
    "timer `every 1s`": 'every 1s { print("tick") }',
    "timer `after 1s`": f'{LOCAL_ROWS} after 1s {{ print("once") }}',
    "job queue": 'on ask() { later work() } on work() { print("done") }',
    "next_id() counter": "on number() { next_id() }",
}


def scales(text):
    return {cell.soma_path: cell.soma_scale for cell in compile_text(text).all_cells}


def unshared(text, **options):
    return [d for d in findings(text, **options) if d.code == "W171"]


def project(folder, main, library):
    (folder / "soma.toml").write_text('[package]\nname = "shop"\n')
    (folder / "lib").mkdir()
    (folder / "lib" / "other.cell").write_text(library)
    (folder / "main.cell").write_text(f"use lib::other\n{main}")
    return str(folder / "main.cell")


def test_cells_without_their_own_section_inherit():
    by_cell = scales(f"""{SCALE}
        cell Shop {{ {ORDERS} interior {{ cell Inner {{ {ROWS} }} }} }}
        cell Stateless {{ on number() {{ next_id() }} }}
        cell Views {{ scale {{ replicas: 2, consistency: eventual }} }}
        cell Cache [local] {{ interior {{ cell Deep {{ {ROWS} }} }} }}
    """)
    assert {path: scale and scale.replicas for path, scale in by_cell.items()} == {
        **{"Shop": 3, "Shop.Inner": 3, "Stateless": 3, "Views": 2},
        **{"Cache": None, "Cache.Deep": None},
    }


def test_moving_the_section_to_the_top_keeps_the_stored_schema():
    moved = f"{SCALE} cell Shop {{ {ORDERS} }}"
    assert schema_of(compile_text(moved)) == schema_of(compile_text(SHOP))


def test_each_cell_shards_its_own_slots():
    cells = f"cell Shop {{ {ORDERS} }} cell Other {{ {ROWS} }} cell Plain {{ on f() {{ 1 }} }}"
    text = f"scale {{ replicas: 3, shard: rows, orders, consistency: eventual }} {cells}"
    shards = {path: scale.shards for path, scale in scales(text).items()}
    assert shards == {"Shop": ("orders",), "Other": ("rows",), "Plain": ()}
    assert errors(text) == []
    assert errors(text.replace("shard: rows", "shard: row")) == ["E160"]
    assert errors(text.replace("cell Other", "cell Other [local]")) == ["E160"]


def test_a_memory_size_must_be_valid():
    assert errors(f'scale {{ memory: "much" }} cell A {{ {ROWS} }}') == ["E165"]


def test_a_deployment_counts_the_top_level_sizes_once():
    own = 'cell Own { scale { memory: "1Gi" } }'
    text = f'scale {{ replicas: 3, memory: "2Gi", disk: "5Gi" }} cell A {{}} cell B {{}} {own}'
    spec = deployment_spec(load_text(text).program, Manifest(), "app", "app.cell")
    assert (spec.replicas, spec.memory_bytes, spec.disk) == (3, 3 << 30, "5Gi")


def test_migrate_reports_only_the_cells_with_rows_to_merge():
    cells = f"cell Plain {{ on f() {{ 1 }} }} cell Other {{ {ROWS} }}"
    own = f"cell Own {{ {LOCAL_ROWS.replace('rows', 'own')} {SCALE} }}"
    old, new = SHOP + cells + own, SCALE + SHOP + cells + own.replace(", local", "")
    changes = scale_changes(schema_of(compile_text(old)), schema_of(compile_text(new)))
    assert [change.text.partition(":")[0] for change in changes] == [
        "'Other' is now scaled",
        "slot 'own' of 'Own' is now shared",
    ]


def test_the_rules_of_a_consistency_level_apply_to_inheriting_cells():
    flow = "cell Flows { workflow wait(id: Int) { step nap: sleep 1d } }"
    assert load_text(f"{SCALE} {flow}").program is not None
    assert load_text(f"scale {{ consistency: eventual }} {flow}").program is None


@pytest.mark.parametrize("part", UNSHARED)
def test_what_stays_on_a_node_is_reported_unless_it_is_declared(part):
    other = f"cell Other {{ {UNSHARED[part]} }}"
    (warning,) = unshared(SHOP + other)
    assert f"its own {part} of cell 'Other'" in warning.message
    assert not unshared(SHOP + other.replace("Other", "Other [local]"))
    assert not unshared(SCALE + SHOP + other)
    assert not unshared(SHOP.replace("replicas: 3", "replicas: 1") + other)


@pytest.mark.parametrize(
    "body",
    [
        f"{LOCAL_ROWS} on add(id: Int) {{ rows.set(id, 1) }}",
        f"{LOCAL_ROWS} on add() {{ rows.set(next_id(), 1) }} every 1h {{ rows.delete(1) }}",
        "memory { cache: Map<Int, Int> [ephemeral] }",
        "memory { cache: Map<Int, Int> [ephemeral] } every 1h { cache.delete(1) }",
        "on double(n: Int) { n * 2 }",
    ],
)
def test_a_cell_with_nothing_to_share_is_not_reported(body):
    assert not unshared(f"{SHOP} cell Other {{ {body} }}")


def test_an_interior_cell_does_not_follow_the_section_of_its_parent():
    text = f"cell Shop {{ {SCALE} interior {{ cell Inner {{ {ROWS} }} }} }}"
    assert ["'Inner'" in d.message for d in unshared(text)] == [True]


def test_a_local_cell_is_not_shared_on_postgresql():
    (cell,) = compile_text('cell Cache [local, public] { every 1s { print("tick") } }').all_cells
    assert database_scale(cell) is None


@pytest.mark.parametrize("body", [SCALE, "memory { rows: Map<Int, Int> [consistent] }"])
def test_a_local_cell_cannot_be_shared(body):
    loaded = load_text(f"cell Cache [local] {{ {body} }}")
    assert [d.code for d in loaded.diagnostics] == ["E169"]


def test_the_section_of_an_imported_file_has_no_effect(tmp_path):
    program = load(project(tmp_path, f"cell Shop {{ {ORDERS} }}", SCALE)).program
    assert "W172" in {d.code for d in check(program, Manifest())}
    assert "scale" not in program_page(program, "shop").markdown


@pytest.mark.parametrize("body", [ROWS, f'{LOCAL_ROWS} every 1s {{ print("tick") }}'])
def test_fix_writes_neither_scale_nor_local(body, tmp_path):
    other = f"cell Other {{ {body} }}"
    main = project(tmp_path, SHOP, other)
    run_command(["fix", main])
    assert (tmp_path / "lib" / "other.cell").read_text() == other
    assert run_command(["deploy", "compose", main]) == 1


def test_the_section_is_formatted_and_documented():
    text = f"{SCALE}\n\ncell Shop {{\n    on f() {{ 1 }}\n}}\n"
    assert format_text(text.replace(", ", "  ")).text == text
    assert SCALE in program_page(load_text(text).program, "shop").markdown


@pytest.mark.parametrize("part", ["job queue", "next_id() counter"])
def test_a_local_slot_does_not_hide_the_ids_or_jobs_of_its_cell(part):
    (warning,) = unshared(f"{SHOP} cell Other {{ {LOCAL_ROWS} {UNSHARED[part]} }}")
    assert f"its own {part} of cell 'Other'" in warning.message


def test_a_timer_that_also_writes_a_shared_slot_is_reported():
    timer = "every 1s { rows.delete(1)  Shop.buy(1) }"
    (error,) = unshared(f"{SHOP} cell Other {{ {LOCAL_ROWS} {timer} }}")
    assert "timer `every 1s`" in error.message


def test_local_ids_that_reach_a_shared_slot_are_reported():
    draws = "on add() { let id = next_id()  rows.set(id, 1)  id }"
    shop = SHOP.replace("orders.set(n, n)", "orders.set(Other.add(), n)")
    (error,) = unshared(f"{shop} cell Other {{ {LOCAL_ROWS} {draws} }}")
    assert "next_id() counter" in error.message


@pytest.mark.parametrize("level", ["eventual", "causal"])
def test_the_fix_never_weakens_the_consistency_of_a_cell(level):
    (warning,) = unshared(f"{SHOP.replace('strong', level)} cell Other {{ {ROWS} }}")
    assert not warning.edits
    assert warning.fix.startswith("share it with `scale { replicas: 3, consistency: strong }`")
    assert warning.fix.endswith("`cell Other [local]`")
