"""In generated code, a builtin's result can be passed anywhere unless its type is certain."""

from annotationlib import Format, get_annotations

import pytest

from somac.frontend.catalogue.builtins import BUILTINS
from somart import std

UNCERTAIN = [name for name, builtin in BUILTINS.items() if not builtin.result]


@pytest.mark.parametrize("name", UNCERTAIN)
def test_a_result_of_several_types_is_any_value(name):
    function = getattr(std, name, None) or getattr(std, f"{name}_", None)
    if function is not None:
        assert get_annotations(function, format=Format.STRING)["return"] in (
            "Value",
            "Any",
            "NoReturn",
        )
