"""Advice A333: a rollback does not undo an external request."""

import pytest

from tests.compiler.check.checked_programs import findings

CELL = """
cell A {{
    memory {{ m: Map<String, Int> [persistent] }}
    on put(id: String) {{ m.set(id, 1) }}
    on ask(id: String) {{ http_request("POST", "http://a.example/", {{ json: id }}) }}
    on f(id: String, name: String) {{ {body} }}
}}
"""


@pytest.mark.parametrize(
    ("body", "told"),
    [
        ("ask(id)", False),
        ("put(id)", False),
        ("put(id) ask(id)", True),
        ("ask(id) m.set(id, 2)", True),
        ('delegate("A", "ask", id) put(id)', True),
        ('delegate("A", name, id) put(id)', False),  # unknown target: no advice
        ("later put(id) ask(id)", True),
    ],
)
def test_the_warning_needs_both_a_call_and_a_write(body: str, told: bool) -> None:
    found = findings(CELL.format(body=body))
    assert ("A333" in {diagnostic.code for diagnostic in found}) == told
