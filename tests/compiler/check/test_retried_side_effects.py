"""Advice A311 and A334 across files. wrong/158 covers the paths to an external effect."""

from pathlib import Path

import pytest

from somac.check import check
from somac.load import load
from somac.manifest import Manifest

SHOP = """use bank
cell Shop {
    memory { sold: Map<String, Int> [persistent] }
    scale { replicas: 3 consistency: CONSISTENCY }
    on buy(id: String) { sold.set(id, 1) pay(id) }
}
"""
BANK = """cell Bank {
    on pay(id: String) { http_request("POST", "http://bank.example/", { json: id }) }
}
"""


def advice(folder: Path, consistency: str) -> list[str]:
    (folder / "packages" / "bank").mkdir(parents=True, exist_ok=True)
    (folder / "packages" / "bank" / "bank.cell").write_text(BANK)
    (folder / "shop.cell").write_text(SHOP.replace("CONSISTENCY", consistency))
    program = load(folder / "shop.cell").program
    assert program is not None
    return [d.message for d in check(program, Manifest()) if d.code == "A311"]


def test_the_location_in_another_file_is_reported(tmp_path: Path) -> None:
    (message,) = advice(tmp_path, "strong")
    assert "handler 'buy' of cell 'Shop' reaches 'http_request' (" in message
    assert "bank.cell, line 2, via `pay`)" in message


def test_handlers_that_are_never_retried_get_no_warning(tmp_path: Path) -> None:
    assert advice(tmp_path, "eventual") == []
    assert advice(tmp_path, "causal") == []


def codes(folder: Path, handlers: str) -> list[str]:
    (folder / "shop.cell").write_text(f"""cell Shop {{
        memory {{ sold: Map<String, Int> [persistent] }}
        scale {{ replicas: 3 consistency: strong }}
        {handlers}
    }}""")
    program = load(folder / "shop.cell").program
    assert program is not None
    return [d.code for d in check(program, Manifest()) if d.code in ("A311", "A334")]


@pytest.mark.parametrize(
    ("helper", "route", "use", "expected"),
    [
        ("_post", "", "", []),
        ("post", '[POST "/buy"]', "", []),
        ("post", "", "", ["A311"]),
        ("_post", "", "_post()", ["A311"]),
        ("_post", "", "later _post()", ["A311"]),
    ],
)
def test_a_helper_of_outside_handlers_is_no_transaction(tmp_path, helper, route, use, expected):
    handlers = f"""on buy() {route} {{ later pay() {use} }}
        on pay() [outside] {{ {helper}() }}
        on {helper}() {{ http_request("POST", "http://bank.example/", {{ json: call_key() }}) }}"""
    assert codes(tmp_path, handlers) == expected


@pytest.mark.parametrize(("function", "expected"), [("keyed", []), ("plain", ["A334"])])
def test_a_python_job_gets_its_key_from_the_attempt(tmp_path, function, expected):
    (tmp_path / "bank.py").write_text("def keyed(*, soma_attempt): ...\ndef plain(): ...\n")
    handlers = f'on buy() {{ later pay() }} on pay() [outside, python("bank:{function}")]'
    assert codes(tmp_path, handlers) == expected
