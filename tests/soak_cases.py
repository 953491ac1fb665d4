"""Divides the cases of a slow test between CI, which has 35 minutes, and `make soak`."""

import pytest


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
