"""Says what would keep a query from reading a whole slot."""

from somart.core.model import query as q
from somart.core.model.query_plan import Plan

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import TEXT_SEARCH, Effect
from .code import Code
from .conditions import parts_of
from .pipelines import Instance
from .program_plans import Case
from .stages import Stage

_TEXT_TESTS = ("contains", "ends_with", "index_of", "regex_test", "regex_match", "regex_count")
_REPORTS = ("count", "distinct", "tally", "fold")


def scan_advice(code: Code, case: Case, plan: Plan) -> str:
    """Return the change that removes the first reason why a query may read all rows."""
    is_list = case.source.part == "list"
    if is_list and any(_needs_index(stage) for _, stage in case.pipeline.stages):
        return (
            "a List slot has no index: store the rows in a Map slot, for example under `next_id()`"
        )
    for instance, stage in case.pipeline.stages:
        if advice := _for_stage(code, case, instance, stage):
            return advice
    if any(step.name in ("filter", "flatten") for step in plan.tail):
        return "put each `filter` before `map`, `flatten` and `drop`"
    if plan.tail and plan.tail[-1].name in _REPORTS:
        if is_list:
            return "keep a running total in a slot"
        return (
            "also filter by a key such as the customer or by a range with two ends, keep a"
            " running total in a slot"
        )
    if plan.goal in ("page", "exists"):
        return (
            "also compare a field with `==`, such as the owner, or sort by the field of the range"
        )
    return "end the query with `take(n)` and let clients ask for the next page"


def _needs_index(stage: Stage) -> bool:
    is_filter = any(step.name == "filter" for steps in stage.steps for step in steps)
    return is_filter or bool(stage.keys) or stage.method == TEXT_SEARCH


def _for_stage(code: Code, case: Case, instance: Instance, stage: Stage) -> str:
    if stage.method == TEXT_SEARCH:
        if stage.condition is not None:
            return ""
        return "search only declared fields of the row itself, and name each one"
    if any(not columns for _, columns in stage.keys) and not stage.choices:
        return (
            "sort by a field or by an expression that uses only the row, storing the value in the"
            " row if necessary"
        )
    is_tested = any(q.OPAQUE in clause for clause in case.clauses)
    if not (is_tested and stage.steps[0][0].name == "filter" and None in parts_of(stage.condition)):
        return ""
    tests = [code.function(instance.body, arg) or arg for arg in stage.evaluates]
    if stage.substrings is not None or any(_tests_text(code, instance, test) for test in tests):
        return 'find words and their beginnings with `text_search(q, "field")`, which has an index'
    if stage.joins:
        return (
            "the join reads all rows only if many keys match: to rule that out, also compare a"
            " field of this row with `==`, such as the owner"
        )
    if any(code.effects_in(instance.body, test) & Effect.READ_SLOT for test in tests):
        return "copy the value from the other slot into this row, and filter by that field"
    return (
        "also compare a field with `==`, such as the owner, or write the test with only the row on"
        " one side of `==`, `<` or `>`"
    )


def _tests_text(code: Code, instance: Instance, test: n.Node) -> bool:
    calls = (code.builtin(instance.body, node) for node in walk(test))
    return any(
        name in _TEXT_TESTS and args and code.types.of(args[0]).kind == "String"
        for name, args in calls
    )
