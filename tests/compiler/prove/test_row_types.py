"""The inferred types of stored rows are complete, and take few translations of each handler."""

from collections import Counter
from itertools import permutations

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover.goals.program_model import ProgramModel
from somac.verify.prover.symbolic.steps import Step

HANDLERS = (
    'on add(id: String) [POST "/add"] { rows.set(id, { a: 1, b: "x", c: true }) }',
    """on rotate(id: String) [POST "/rotate"] {
        let row = rows[id] ?? fail(404, "no row")
        rows.set(id, { a: row.b, b: row.c, c: row.a })
    }""",
    'on copy(id: String) [POST "/copy"] { copies.set(id, (rows[id] ?? fail(404, "no row")).a) }',
)


def model_of(*code):
    slots = "rows: Map<String, Map> [persistent]  copies: Map<String, Any> [persistent]"
    source = "\n".join((f"cell C {{ memory {{ {slots} }}", *code, "}"))
    return ProgramModel(load_text(source, "c.cell").program, Manifest())


@pytest.mark.parametrize("handlers", list(permutations(HANDLERS)))
def test_types_pass_through_copies_in_any_order_of_the_handlers(handlers):
    context = model_of(*handlers).context
    rows, copies = (context.tables.by_name[name] for name in ("rows", "copies"))
    types = [context.types.at(rows, (f".{name}",)) for name in "abc"]
    assert {*types, context.types.at(copies, ())} == {("Bool", "Int", "String")}


def test_a_field_that_only_a_rule_reads_has_its_type_in_each_copy():
    context = model_of(
        HANDLERS[0],
        'on nest(id: String) [POST "/nest"] { copies.set(id, rows[id] ?? fail(404, "no row")) }',
        'on back(id: String) [POST "/back"] { rows.set(id, copies[id] ?? fail(404, "no copy")) }',
        'rule "one" for row in rows { row.a == 1 }',
    ).context
    assert context.types.at(context.tables.by_name["copies"], (".a",)) == ("Int",)


def test_a_handler_is_not_translated_again_for_each_field_that_it_reads(monkeypatch):
    counts, translate = Counter(), Step.translate

    def counted(step, *args):
        counts[step.name] += 1
        translate(step, *args)

    monkeypatch.setattr(Step, "translate", counted)
    checks = "\n".join(f'require row.{name} != () else 409 "missing"' for name in "abc")
    body = f'let row = rows[id] ?? fail(404, "no row")\n {checks}\n copies.set(id, 1)'
    model_of(HANDLERS[0], f'on check(id: String) [POST "/check"] {{ {body} }}')
    assert counts["check"] == 2  # Its own write gives `copies` a type.
