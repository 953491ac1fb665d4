"""On small random programs, the name errors of `check` match those at run time.

Every statement of these programs is reached unless an earlier one fails.
"""

import re

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from tests.compiler.resolve.program_runner import errors, run

NAMES = ("a", "b", "one", "two", "count", "approve", "max", "append", "Done", "slot")
HANDLERS = """
    on one(x: Int) { 1 }  on two(x: Int, y: Int) { 2 }
    on count(x: Int) { 3 }  on approve(x: Int) { 4 }"""
NAME_ERROR = re.compile(
    r"undefined (variable|function): \w+|\w+\(\) expected \d+ arguments?, got \d+"
)

name = st.sampled_from(NAMES)
atom = st.one_of(name, st.sampled_from(["7", "p"]))


def extended(inner: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    calls = st.builds(
        lambda called, args: f"{called}({', '.join(args)})", name, st.lists(inner, max_size=2)
    )
    lambdas = st.builds(lambda var, body: f"map([1], {var} => {body})", variable, inner)
    pipes = st.builds(lambda value, called: f"({value} |> {called}())", inner, name)
    texts = st.builds(lambda value: f'"{{{value}}}"', name)
    return st.one_of(calls, lambdas, pipes, texts)


variable = st.sampled_from(["a", "b", "one", "max"])
expression = st.recursive(atom, extended, max_leaves=4)
simple = st.one_of(
    st.builds(lambda var, value: f"let {var} = {value}", variable, expression),
    st.builds(lambda var, value: f"{var} = {value}", variable, expression),
    st.builds(lambda value: f"let _ignored = {value}", expression),
)
block = st.builds(lambda lines: f"if p == 1 {{ {'  '.join(lines)} }}", st.lists(simple, min_size=1))
body = st.lists(st.one_of(simple, simple, block), min_size=1, max_size=5).map("\n".join)


@pytest.mark.slow
@seed(15)
@settings(max_examples=300, deadline=None)
@given(body)
def test_check_reports_every_name_undefined_at_run_time(text: str) -> None:
    program = f"cell A {{ memory {{ slot: Map }} {HANDLERS} on go(p: Int) {{ {text}\n }} }}"
    foreseen = [line for line in errors(program) if NAME_ERROR.search(line)]
    met = str(run(program, "go", 1))
    found = NAME_ERROR.search(met) if met.startswith("error: ") else None
    if found is not None and not _depends(found.group(), text):
        few = f"{found.group().partition(': ')[2]}() takes"  # the wording for builtins
        said = errors(program)
        assert any(found.group() in line or few in line for line in said), (program, met)
    if any(not line.startswith("E208") for line in foreseen):  # a bad hole compiles to text
        assert met.startswith("error: "), (program, foreseen)


def _depends(message: str, text: str) -> bool:
    """Return whether an error is detectable only at run time.

    That is so if it depends on the value of a called variable, or on whether every path to a use
    passes the `x = …` that creates a handler-wide variable.
    """
    kind, _, unknown = message.partition(": ")
    binding = r"\b{0} =" if kind == "undefined function" else r"(?<!let )\b{0} = "
    return re.search(binding.format(unknown), text) is not None
