"""Writes and lookups have the same outcome in SQL and in the adopted program, unless listed."""

import pytest

from tests.runtime.imports.sql_outcomes import WRITES_AFTER, compare
from tests.support.soak_cases import ci_keeps

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("system", ["sqlite", "postgres"])
@pytest.mark.parametrize("seed", ci_keeps(range(2), 0))
def test_outcomes_are_equal_or_listed(seed, system, request, tmp_path):
    is_file = system == "sqlite"
    source = str(tmp_path / "old.db") if is_file else request.getfixturevalue("database_url")
    comparison = compare(seed, source, tmp_path / "app")
    assert comparison.differences == []
    assert comparison.compared > 4 * WRITES_AFTER
