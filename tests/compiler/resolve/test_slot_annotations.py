"""A slot's annotations are resolved once, to a record that agrees with the runtime's rules."""

import ast

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from somac.frontend.catalogue.annotations import Target, annotations_of
from somac.frontend.program import slots_of
from somac.resolve.annotations.slot_annotations import slot_annotations, written_annotations
from somart.core.model.slot_properties import rules_of
from tests.support.paths import ROOT
from tests.support.programs import compile_program, load_program

IN_BOTH = ("persistent", "immutable", "versioned", "encrypted", "capacity")
"""The fields that `SlotAnnotations` and `SlotRules` share."""
SAMPLES = [info.example for info in annotations_of(Target.SLOT).values()]
SAMPLES = [x for x in SAMPLES if not x.startswith(("references", "tenant", "no_tenant"))]


def program_with(annotations):
    slot = f"rows: Map<String, Row> [{', '.join(annotations)}]"
    row = "cell type Row { email: String, customer: String }"
    program = load_program(f"{row}\ncell A {{ memory {{ {slot} }} }}")
    return program, slots_of(program.cells[-1])["rows"]


@pytest.mark.slow
@settings(max_examples=25)
@given(st.lists(st.sampled_from([*SAMPLES, "capacity(7)"]), min_size=1))
def test_the_record_agrees_with_the_runtime(annotations):
    program, slot = program_with(annotations)
    record = slot_annotations(program, slot)
    cell = compile_program(program).cells[-1]
    rules = rules_of(cell.soma_slots["rows"].props)
    assume(not record.ephemeral)  # `check` rejects the annotations that would make it persistent
    assert {x: getattr(record, x) for x in IN_BOTH} == {x: getattr(rules, x) for x in IN_BOTH}
    assert (record.is_timed, record.evicts) == (rules.timed, rules.evict is not None)


def test_implications_are_not_written():
    program, slot = program_with(["retain(1d)", "immutable"])
    implied = ("persistent", "consistent")
    assert slot_annotations(program, slot).implied == implied
    assert written_annotations(slot).names == ("retain", "immutable")


def test_the_last_of_a_repeated_limit_counts():
    assert slot_annotations(*program_with(["capacity(5)", "capacity(9)"])).capacity == 9


MEANINGFUL = {
    name
    for name, info in annotations_of(Target.SLOT).items()
    if info.targets == (Target.SLOT,) and name not in ("public", "private", "local", "eventual")
}
"""The annotations of slots, except those whose words also mean something else."""
MEANINGFUL -= {
    "unique",
    "indexed",
    "references",
    "reference",
    "tenant",
    "no_tenant",
}  # by their nodes
READERS = {
    "resolve/annotations/slot_annotations.py": "it makes the record",
    "resolve/annotations/scale_settings.py": "it names an annotation that `reference` excludes",
    "check/storage/slot_properties.py": "it checks how they are written",
    "autofix/fixes.py": "it edits the source",
    "lsp/field_uses.py": "it tells arguments that are fields from other words",
    "frontend/declarations/foreign_keys.py": "it runs before anything is resolved",
}


def compared_names(source):
    """Return the annotations whose names some code compares, matches or keeps in a set."""
    kinds = ast.Compare | ast.MatchValue | ast.Set
    tests = (node for node in ast.walk(ast.parse(source)) if isinstance(node, kinds))
    parts = (part for test in tests for part in ast.walk(test))
    return {part.value for part in parts if isinstance(part, ast.Constant)} & MEANINGFUL


def test_no_pass_tests_the_name_of_an_annotation():
    assert compared_names('any(p.name in ("ttl", "other") for p in slot.properties)') == {"ttl"}
    assert compared_names('_TIMED = {"ttl", "retain"}') == {"ttl", "retain"}
    sources = {path: path.read_text("utf-8") for path in (ROOT / "somac").rglob("*.py")}
    readers = {
        path.relative_to(ROOT / "somac").as_posix()
        for path, source in sources.items()
        if any(f'"{name}"' in source for name in MEANINGFUL) and compared_names(source)
    }
    assert readers == READERS.keys()
