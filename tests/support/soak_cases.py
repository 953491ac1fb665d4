"""Divides the cases of a slow test between CI and `make soak`."""

import math
import os

import pytest

DEFAULT_FACTOR = 20


def soak_count(count):
    """Return a count as a parameter for `make soak`, in proportion to its `FACTOR`."""
    factor = int(os.environ.get("TEST_FACTOR", DEFAULT_FACTOR))
    return pytest.param(math.ceil(count * factor / DEFAULT_FACTOR), marks=pytest.mark.soak)


def ci_keeps(cases, *kept):
    """Return the cases as parameters, with the mark `soak` on all but the `kept` ones."""
    assert set(kept) <= set(cases)
    return [
        pytest.param(
            *(case if isinstance(case, tuple) else (case,)),
            marks=() if case in kept else pytest.mark.soak,
        )
        for case in cases
    ]
