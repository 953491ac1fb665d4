"""A cell's code is generated again if it depends on an edit in another file, however indirectly."""

import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from somac.codegen import generate
from somac.load import load
from somac.manifest import Manifest
from somac.resolve.code.callgraph import CallGraph
from tests.compiler.edits.distant_edits import CASES, Case
from tests.compiler.edits.warm_and_cold import assert_equal, cold, lowered_cells, warm


def files_of_lib(outcome):
    assert outcome.modules is not None, outcome.printed
    return {name: text for name, text in outcome.modules.texts.items() if "lib" in name}


@pytest.mark.parametrize("name", CASES)
def test_an_edit_reaches_another_cell(name):
    versions = []
    for version in (1, 2, 1):
        CASES[name].write(version)
        versions.append(cold("main.cell"))
        assert_equal(warm("main.cell"), versions[-1], f"in version {version}")
    assert files_of_lib(versions[0]) != files_of_lib(versions[1])


def test_the_call_of_a_parameter_does_not_depend_on_similar_handlers():
    case = Case(
        "cell Lib { on apply_to(funk: Any) { funk(1) } }", "cell M { on «funky|other»() { 1 } }"
    )
    for version in (1, 2):
        case.write(version)
        assert_equal(warm("main.cell"), cold("main.cell"), f"in version {version}")


SUMMARIZED = """
    ProgramRights._confined
    Signatures.is_called Code.replaced_fields sent_events KeyMethods.begin_handler
    ProgramEffects._by_slot ProgramPlans._used_bodies ProgramRights.__init__ ProgramTypes.checked
    protected_flow ProtectedFlow._protected _anonymous _jobs _unrouted
    Signatures.is_called_indirectly StraightLineCode._predecessors wire_options _fresh_keys
    _FreshKeys.__init__ _condition_roots _ends_call _own_plans _stored_field_names
    batched_jobs client_handlers file_uses granted_statements has_links infer
    internal_handlers isolated_cells plans_of rights_of _served_bodies _responding_with_errors
    _bodies_of_requesting_jobs roles_handler url_values encoded_urls
    _commit_checks _Write.may_change _routes_by_redraw
    TermGraph.__init__ TermGraph._arguments _makers _role term_graph written_values
    CallGraph._incoming FileUses.waiting_reads ProgramRights._kept ProgramTypes.are_enforced
    ProgramTypes.reads_failures TermGraph._entries TermGraph._jobs has_decimals
    streams_files
"""
"""These have their results in `somac/codegen/reuse/summaries.py`."""

OF_USED_PARTS = """
    _ui_cells _clauses_by_conditions _costly_by_instance
    BatchedReads.stored_lambdas ProgramEffects._summaries ProgramPipelines.__init__
    ResponseAnalysis.__init__ ResponseAnalysis._propagate Routines.__init__ Routines.first_recursion
    Routines.looping _analysis _cascades_by_parent _closed_policies
    _contested_names _costs_by_plans _has_converging_cell
    backfills_of batched_reads call_graph effects_of checked_parts job_calls open_repetitions
    pipelines_of policies_of resolve stored_names tenant_of _parts_by_slot
    CallGraph.components CallGraph.recursive _summaries_so_far code_of
"""
"""What these say of some code depends only on the declarations, and on the parts that it needs."""

NEVER_CACHED = """
    _renamed_handlers _sends_events _slots_named_by_jobs id_sources
    reads_request_url restricting_offers secret_stores _Writes._chains _new_ids draws_ids
    library_cell states_language _locale_code
"""
"""Only `CellLowering.declarations` and the modules of the whole program use these."""


GRAPH_FILE = CallGraph.callees.__code__.co_filename


def recording(method, names):
    def record(*args):
        if (caller := sys._getframe(1).f_code).co_filename != GRAPH_FILE:
            names.add(caller.co_qualname.partition(".<")[0])
        return method(*args)

    return record


def test_all_that_lowering_reads_of_the_whole_program_has_been_reviewed():
    """The names are those of analyses, and of functions that look at callers or at all code.

    A new one may make cached code stale. Decide in which list it belongs, and add a case for it.
    """
    names = set()
    with patch.multiple(
        CallGraph,
        callers=recording(CallGraph.callers, names),
        reaching=recording(CallGraph.reaching, names),
        bodies=property(recording(CallGraph.bodies.fget, names)),
    ):
        for case in CASES.values():
            case.write(2)
            program = load("main.cell").program
            generate(program, Manifest())
            calls = (result.call for result in program.analyses.results.values())
            names.update(call[1].__qualname__ for call in calls if not call[0])
    assert names == set(f"{SUMMARIZED} {OF_USED_PARTS} {NEVER_CACHED}".split())


INDEXED = """
cell type Row { id: Int, n: Int, name: String }
cell Rows { memory { rows: Map<Int, Row> [persistent, public%s] } }
cell Finder { on find() [GET "/find", public] { rows.values |> filter(r => r.%s == 1) |> take(5) } }
cell Lister { on some() [GET "/some", public] { rows.values |> filter(r => r.n > 1) |> take(5) } }
cell Notes {
    memory { notes: Map<Int, Row> [persistent] }
    on named() [GET "/notes", public] { notes.values |> filter(r => r.name == "a") |> take(5) }
}
"""


@pytest.mark.parametrize("edit", [("", "n"), (", indexed(name)", "id")], ids=["query", "declared"])
def test_a_new_index_lowers_only_the_cells_that_use_its_cell(edit):
    Path("soma.toml").write_text('[package]\nname = "app"\n')
    Path("main.cell").write_text(INDEXED % ("", "id"))
    before = warm("main.cell").modules.texts
    Path("main.cell").write_text(INDEXED % edit)
    with lowered_cells() as cells:
        after = warm("main.cell")
    assert [cell.name for cell in cells] == ["Rows", "Finder", "Lister"]
    of_rows = [name for name in before if "rows" in name]
    assert any(after.modules.texts[name] != before[name] for name in of_rows)
    assert_equal(after, cold("main.cell"))
