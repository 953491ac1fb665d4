"""Functions of the prototype that are not part of Soma. Each name exists, and fails when called."""

from __future__ import annotations

from collections.abc import Callable
from typing import NoReturn

from ..errors import unsupported
from ..values.value_types import Value

_MODEL_CALLS = "model calls"
_MATRICES = "linear algebra and risk functions"


def _unsupported(name: str, family: str) -> Callable[..., NoReturn]:
    def reject(*_: Value) -> NoReturn:
        raise unsupported(name, family)

    reject.__name__ = name
    return reject


think = _unsupported("think", _MODEL_CALLS)
think_json = _unsupported("think_json", _MODEL_CALLS)
tokens_used = _unsupported("tokens_used", _MODEL_CALLS)
tokens_remaining = _unsupported("tokens_remaining", _MODEL_CALLS)
set_budget = _unsupported("set_budget", _MODEL_CALLS)
approve = _unsupported("approve", _MODEL_CALLS)
trace = _unsupported("trace", _MODEL_CALLS)
clear_trace = _unsupported("clear_trace", _MODEL_CALLS)
clear_context = _unsupported("clear_context", _MODEL_CALLS)
remember = _unsupported("remember", _MODEL_CALLS)
recall = _unsupported("recall", _MODEL_CALLS)

mat = _unsupported("mat", _MATRICES)
rows = _unsupported("rows", _MATRICES)
cols = _unsupported("cols", _MATRICES)
zeros = _unsupported("zeros", _MATRICES)
ones = _unsupported("ones", _MATRICES)
diag = _unsupported("diag", _MATRICES)
eye = _unsupported("eye", _MATRICES)
matrix = _unsupported("matrix", _MATRICES)
to_sampled = _unsupported("to_sampled", _MATRICES)
drop_sampled = _unsupported("drop_sampled", _MATRICES)
sample_row = _unsupported("sample_row", _MATRICES)
importance_sample_rows = _unsupported("importance_sample_rows", _MATRICES)
svd_lowrank = _unsupported("svd_lowrank", _MATRICES)
regress_sgd = _unsupported("regress_sgd", _MATRICES)
clean_covariance = _unsupported("clean_covariance", _MATRICES)
quantile = _unsupported("quantile", _MATRICES)
var_historical = _unsupported("var_historical", _MATRICES)
expected_shortfall_historical = _unsupported("expected_shortfall_historical", _MATRICES)
var_gaussian = _unsupported("var_gaussian", _MATRICES)
impact_sqrt = _unsupported("impact_sqrt", _MATRICES)
