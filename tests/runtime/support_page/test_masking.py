"""A secret name masks every String below it."""

import pytest

from somart.core.executor.audit.masking import MASK, mask


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        (["a1", "b2"], [MASK, MASK]),
        ([{"text": "a1", "used": False}], [{"text": MASK, "used": False}]),
        ({"spare": [["a1"]]}, {"spare": [[MASK]]}),
    ],
)
def test_a_secret_field_is_masked_at_every_depth(value, shown):
    row = {"recovery_codes": value, "tags": value}
    assert mask(row) == {"recovery_codes": shown, "tags": value}
