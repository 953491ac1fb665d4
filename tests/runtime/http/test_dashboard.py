"""The dashboard at `/__soma/`."""

import json
import re
from pathlib import Path

import pytest

from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somart.core.operations.dashboard.page import dashboard_page
from somart.core.txn.program import ProgramSpec

SOURCE = """
cell Till {
    memory {
        sums: Map<String, Int> [capacity(100), max_key_bytes(10), max_value_bytes(26)]
        invariant sums.len < 50
    }
    scale { replicas: 3 }
    state drawer [max_instances(4)] {
        initial: shut
        shut -> open { guard { _id != "<0>" } }
        open -> shut
        * -> jammed
    }
    on add(who: String) { sums.set(who, 1) }
}
cell Plain { on f() { 1 } }
"""


@pytest.fixture
def spec(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ProgramSpec:
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    path = tmp_path / "till.cell"
    path.write_text(SOURCE, encoding="utf-8")
    unit = read_runnable(str(path))
    assert unit is not None
    return compile_in_memory(unit)


def page_of(spec: ProgramSpec) -> str:
    return dashboard_page(spec, "Till", '{"proofs": {}}', "{}").body.decode()


def test_invariants_are_listed(spec: ProgramSpec) -> None:
    assert "<td>invariant: sums.len &lt; 50</td><td>checked at runtime</td>" in page_of(spec)


def test_machines_are_drawn(spec: ProgramSpec) -> None:
    page = page_of(spec)
    assert page.count("<svg ") == 1
    assert page.count('<circle class="initial"') == 1
    assert re.findall(r'<path class="(\w*)"', page) == ["guarded", "", "wildcard"]


def test_the_data_is_one_json_array(spec: ProgramSpec) -> None:
    page = page_of(spec)
    [block] = re.findall(r'<script type="application/json" id="soma-cells">(.*?)</script>', page)
    assert "<" not in block
    cells = json.loads(block)
    assert [cell["name"] for cell in cells] == ["Till", "Plain"]
    assert cells[0]["machines"][0]["transitions"][0] == {
        "from": "shut",
        "to": "open",
        "guarded": True,
    }
