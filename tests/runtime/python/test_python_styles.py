"""Handlers may use what Python 3.15 offers. Nothing evaluates their annotations."""

import json

import pytest

from tests.support.commands import run_soma

MODULE = """
import functools
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated
lazy from not_installed import Absent
lazy from styled_helper import imported

if TYPE_CHECKING:
    from collections.abc import Sequence

type Words[T = str] = Sequence[T]


def deferred(words: Sequence[Absent], *, soma_attempt: Annotated[Later, f"{Later:x}"]) -> Later:
    return soma_attempt.number


async def generic[T: Later, *Ts, **P](words: Words[T]) -> T:
    return [*word for word in words]


@functools.wraps(deferred)
def decorated(*args: Later, **options: Later):
    return deferred(*args, **options)


bound = functools.partial(deferred)


@dataclass
class Later:
    words: Sequence[Absent]

    def __call__(self, words: Absent, *, soma_attempt: Absent):
        return frozendict(number=soma_attempt.number)


instance = Later([])

try:
    def in_block(words: Absent):
        return t"{words[0]}".values
except* ValueError:
    pass
"""
RESULTS = {
    **dict.fromkeys(["deferred", "decorated", "bound", "imported"], 1),
    "generic": ["a", "b"],
    "instance": {"number": 1},
    "Later": {"words": ["ab"]},
    "in_block": ["ab"],
}


@pytest.mark.slow
@pytest.mark.parametrize("annotations", ["pure", "pure, process"])
def test_a_handler_in_the_style_of_python_3_15(annotations, tmp_path):
    (tmp_path / "styled.py").write_text(MODULE)
    (tmp_path / "styled_helper.py").write_text("def imported(words: Missing): return len(words)")
    handlers = "\n".join(
        f'on call{at}(words: List<String>) -> Any [python("styled:{name}"), {annotations}]'
        for at, name in enumerate(RESULTS)
    )
    calls = "\n".join(f'print(to_json(call{at}(["ab"])))' for at in range(len(RESULTS)))
    (tmp_path / "app.cell").write_text(f"cell A {{\n{handlers}\non run() {{\n{calls}\n}} }}")
    lines = run_soma("run", tmp_path / "app.cell").check().out.splitlines()
    assert list(map(json.loads, lines[:-1])) == list(RESULTS.values())
