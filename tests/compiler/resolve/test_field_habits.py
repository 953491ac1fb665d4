"""Which fields follow their row's key, and which are normalized."""

import pytest

from somac.analyses.field_habits import field_habits
from somac.load import load_text

SOURCE = """
cell type Row { code: String, email: String = "" }
cell type Edit { email: String }
cell A {
    memory { rows: Map<String, Row>  pairs: Map<(Int, String), Row> }
    on _fresh(code: String) -> Row { { code } }
    on _put(key: String, row: Row) { rows.set(key, row) }
    on _clean(email: String) -> String { lowercase(trim(email)) }
    on _stored(code: String) -> Row { rows[code] ?? fail(404, "none") }
    on write(code: String, email: String, given: Row, edit: Edit) [POST "/"] { $ }
}"""


@pytest.mark.parametrize(
    ("writes", "key_fields", "normalized"),
    [
        ("_put(given.code, given)", {"code": -1}, {}),
        ("_put(code, _fresh(code))  _put(code, { ..._stored(code), ...edit })", {"code": -1}, {}),
        ("_put(code, _fresh(code))  _put(code, { ..._stored(code), ...given })", {}, {}),
        ("_put(code, _fresh(code))  _put(code, { code: given.code })", {}, {}),
        (
            "_put(to_string(uuid()), { code, email: _clean(email) })",
            {},
            {"email": "lowercase trim"},
        ),
        ("_put(email, { code, email: trim(code) })  _put(email, given)", {}, {}),
        (
            "let row = given  row = { ...row, email: lowercase(email) }  _put(code, row)",
            {},
            {"email": "lowercase"},
        ),
        (
            "_put(lowercase(email), { code, email: lowercase(email) })",
            {"email": -1},
            {"-1": "lowercase", "email": "lowercase"},
        ),
    ],
)
def test_habits_are_followed_through_helpers(writes, key_fields, normalized):
    facts = field_habits(load_text(SOURCE.replace("$", writes)).program)
    assert facts["key_fields"].get("A.rows", {}) == key_fields
    names = facts["normalized_fields"].get("A.rows", {})
    assert {field: " ".join(each) for field, each in names.items()} == normalized


def test_a_part_of_a_key_has_its_position():
    writes = "let key = (1, lowercase(code))  pairs.set(key, _fresh(lowercase(code)))"
    facts = field_habits(load_text(SOURCE.replace("$", writes)).program)
    assert facts["key_fields"]["A.pairs"] == {"code": 1}
    assert facts["normalized_fields"]["A.pairs"]["1"] == ["lowercase"]
