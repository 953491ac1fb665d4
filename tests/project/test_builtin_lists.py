"""What is true of a builtin is in its row of `builtin_table.py`, and not in a list elsewhere.

A new builtin would silently be missing from such a list. Three forms select code for particular
builtins, and so are no lists: the alternatives of a `case`, the keys of a dict whose values are
not just numbers or Bools, and a pair of names that is written where it is used.
"""

import ast
import re
from typing import get_args

import pytest

from somac.frontend.catalogue.builtins import BUILTINS
from somac.plan.stages import StageMethod
from tests.support.paths import ROOT

NAMES = set(BUILTINS)
CATALOGUE = ROOT / "somac/frontend/catalogue"
PLANNER = re.compile(r"somac/plan/|/query_plans?\.py")
"""Matches the modules that have code for each stage of a query. Stages are named like builtins."""

EXCEPTIONS = {
    "the runtime cannot import the table, and `test_builtin_rows.py` compares the two": """
        std/__init__._IN_INDEXES""",
    "released programs, runs or reports depend on exactly these names": """
        effects/determinism._REJECTED_NAMES
        declarations/tenant_roles._BOOL_FUNCTIONS workflows/stored_variables._KEEP_ITEM_TYPE""",
    "the words name something else: members, aggregates, operators or algorithms": """
        model/query.ALL_PREFIXES queries/aggregates._FUNCTIONS
        rules/members._FIELDS texts/digests._ALGORITHMS""",
    "the prover or the explorer has a model of each": """
        invariants/row_facts._MAKES_TIME
        machines/trace_arguments._THROUGH model/input_values._LISTS symbolic/list_queries.QUERIES
        symbolic/builtin_calls._COUNTED""",
    "each has its own rule for types": """
        rules/orders.AGGREGATES
        typecheck/units.SELECTORS typecheck/units._KEEP_UNIT""",
    "each has its own expansion, plan, generated code or part of the runtime": """
        data_flow/rule_aggregates._ROW_BY_ROW data_flow/rule_aggregates._TOTALS
        data_flow/rule_reads._SELECTIONS expansion/form_records.(NEW_FORM,BIND_FORM)
        expansion/time_formats.TAKE_TIME_FORMAT linking/name_expansion._READS_TYPE
        lowering/cell_operations.context_call node/doubles.CONNECTIONS plan/stages._JOINS
        plan/amounts._builtin plan/substring_tests._TESTS analyses/file_uses.partial_read""",
    "one diagnostic is about these builtins, and knows their arguments": """
        contracts/password_paths.PASSWORD_BUILTINS contracts/user_names._NAMING
        data/exposed_fields._SENT_ARGUMENT plan/scan_advice._TEXT_TESTS
        rules/literal_parsers._ENCODERS storage/id_uses._FROM_THE_END storage/id_uses._NEW_ITEMS
        traps/calls._MISREAD traps/calls.check_calls
        traps/misread_values._NEED_STRINGS analyses/encoded_urls._RECODING
        traps/addresses._NUMERIC_URL types/time_units._TAKE_COUNTS""",
}
"""The constants and functions that may have a list, by the reason."""


def is_number(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, int)


def words_of(node):
    """Return the strings that a node enumerates."""
    match node:
        case ast.Tuple(items) | ast.List(items) | ast.Set(items) | ast.Call(args=items):
            pass
        case ast.Dict(items, values) if all(map(is_number, values)):
            pass
        case ast.Constant(str(text)) if re.fullmatch(r"[\w\s,]+", text):
            return set(re.findall(r"\w+", text))
        case _:
            return set()
    return {item.value for item in items if isinstance(item, ast.Constant)}


def is_list(node, names, least):
    words = words_of(node)
    builtins = words & names
    # JSON keys and the words of a message are sometimes also the names of builtins.
    return len(builtins) >= least and 2 * len(builtins) > len(words)


def has_list(node, names, least):
    if is_list(node, names, least):
        return True
    match node:
        case ast.Subscript(ast.Name("Literal")):
            return False  # mypy checks its uses
        case ast.Dict(keys, values):  # without the `**dict.fromkeys(…)` that select code
            parts = [value for key, value in zip(keys, values, strict=True) if key]
        case _:
            parts = ast.iter_child_nodes(node)
    return any(has_list(part, names, least) for part in parts)


def owners_of_lists(statements, names):
    """Yield the names of the constants and functions that have a list of builtins."""
    for node in statements:
        match node:
            case ast.ClassDef():
                yield from owners_of_lists(node.body, names)
            case ast.Assign([ast.Name("__all__" | "__slots__")]):
                pass
            case ast.Assign([target]) | ast.AnnAssign(target) | ast.AugAssign(target):
                if has_list(node, names, least=2):
                    yield ast.unparse(target).replace(" ", "")
            case _ if has_list(node, names, least=3):
                yield getattr(node, "name", "")


def lists_in(path):
    is_planner = PLANNER.search(path.as_posix())
    names = NAMES.difference(get_args(StageMethod)) if is_planner else NAMES
    source = path.read_text("utf-8")
    quoted = " ".join(re.findall(r'"([\w\s,]+)(?=")', source))
    if len(names.intersection(re.findall(r"\w+", quoted))) < 2:
        return set()  # parsing takes most of the time
    owners = owners_of_lists(ast.parse(source).body, names)
    return {f"{path.parent.name}/{path.stem}.{owner}" for owner in owners}


@pytest.mark.slow
def test_only_the_table_lists_builtins():
    paths = (*ROOT.glob("somac/**/*.py"), *ROOT.glob("somart/**/*.py"))
    found = {owner for path in paths if path.parent != CATALOGUE for owner in lists_in(path)}
    allowed = {owner for owners in EXCEPTIONS.values() for owner in owners.split()}
    assert sorted(found - allowed) == [], "state this property in builtin_table.py"
    assert sorted(allowed - found) == [], "remove these exceptions"


@pytest.mark.parametrize(
    ("code", "owners"),
    [
        ('CASES = ("lowercase", "uppercase")', ["CASES"]),
        ('PURE: Names = frozenset({"trim", "len", "no_builtin"})', ["PURE"]),
        ('PURE |= set("trim len abs".split())', ["PURE"]),
        ('TOTAL = dict.fromkeys(["trim", "uppercase"], 1)', ["TOTAL"]),
        ('TOTAL = {"trim": 1, "contains": 2}', ["TOTAL"]),
        ('BY_SIZE = {64: "trim concat"}', ["BY_SIZE"]),
        ('def f(name): return name in ("trim", "lowercase", "uppercase")', ["f"]),
        ('class A:\n def f(self, x): return is_call(x, "trim", "len", "abs")', ["f"]),
        ('def f(name): return name in ("min", "max")', []),
        ('def f(name):\n match name:\n  case "take" | "top" | "drop": pass', []),
        ('RULES = {"trim": _trim, "len": _len, **dict.fromkeys(("min", "max"), _extreme)}', []),
        ('KEYS = ("count", "last", "kind", "level", "cell")', []),
    ],
)
def test_what_counts_as_a_list(code, owners, tmp_path):
    path = tmp_path / "module.py"
    path.write_text(code)
    assert lists_in(path) == {f"{tmp_path.name}/module.{owner}" for owner in owners}
