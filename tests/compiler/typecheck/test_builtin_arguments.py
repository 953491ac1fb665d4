"""`check` reports each argument of a builtin with which the call always fails, and no other."""

from dataclasses import replace
from pathlib import Path

import pytest

from somac.check import check
from somac.frontend.catalogue.builtin_signatures import kinds_in, parse_signature
from somac.frontend.catalogue.builtins import (
    BUILTINS,
    HIGHER_ORDER,
    IN_TESTS,
    ROUND_PLACES,
    TEST_REQUEST,
    parse_row,
)
from somac.manifest import Manifest, parse_manifest
from somac.reference.entries import entries
from somac.typecheck import infer
from somac.typecheck.rules.orders import KEYED
from tests.compiler.typecheck.argument_trials import (
    MANIFEST,
    SAMPLES,
    Template,
    failing,
    reported,
    templates,
    typed,
)
from tests.compiler.typecheck.offline_builtins import offline_folder
from tests.support.programs import load_program

RELEASED_CALLS = Path(__file__).with_name("released_calls.txt")

DEPEND_ON_THE_VALUE = {
    # Another record, with the names of options as its fields, would work.
    *("format_number.record", "from_csv.record", "read_csv.record", "http_request.record"),
    *("csv_report.record", "csv_report.file", "stream_csv.record", "stream_csv.file"),
    *("to_csv.record", "to_csv.file", "stream_xlsx.record", "stream_xlsx.file"),
    *("format_number.file", "from_csv.file", "read_csv.file", "http_request.file"),
    *("send_request.record", "send_request.file"),
    "join_files.records",  # so do those with the fields of a File
    *("reset_rate_limit.map", "reset_rate_limit.record", "reset_rate_limit.file"),  # other keys
    *("redirect_after.map", "redirect_after.record", "redirect_after.file"),  # a response is a Map
    "agg.lambda",  # it is a key unless it comes last, which A484 reports
    "reduce.lambda",  # it works with two parameters, and E203 reports one
    "delegate.variant",  # it works if a cell has the variant's name
    *("hand_over.date", "hand_over.datetime", "hand_over.uuid"),  # Strings that name no workflow
    *("parse_time.datetime", "parse_time.uuid"),  # as a format, each matches only itself
    "set_clock.datetime",  # the sample is in the past, and a running clock cannot go back
}
"""The builtins and samples that fail here, although the type alone does not decide that."""


def accepted_failures(chosen, folder):
    """Return the calls that fail for each value of a type, and that `check` does not report."""
    trials = [(template, sample) for template in chosen for sample in SAMPLES]
    rejected = reported(trials)
    accepted = [trial for trial in trials if trial not in rejected]
    return [
        template.call(typed(sample))
        for template, sample in failing(accepted, folder)
        if f"{template.builtin}.{sample}" not in DEPEND_ON_THE_VALUE
    ]


@pytest.fixture
def offline(tmp_path, monkeypatch):
    with offline_folder(tmp_path, monkeypatch) as folder:
        yield folder


@pytest.mark.slow
def test_check_reports_each_type_that_always_fails(offline):
    hint = "narrow the signature, or give the other parameters valid values in `VALID`"
    assert accepted_failures(templates(), offline) == [], hint


@pytest.mark.soak
@pytest.mark.parametrize(
    ("signature", "call"),
    [
        ("sign_in(user: String | Int) -> Unit", "sign_in(s_int())"),
        ("issue_token(user: Any) -> String", "issue_token(s_record())"),
        ("trim(text: as Data) -> String", "trim(s_bytes())"),
    ],
)
def test_a_wrong_declaration_is_found(signature, call, offline, monkeypatch):
    wrong = parse_signature(signature)
    planted = replace(BUILTINS[wrong.name], signatures=(wrong,))
    monkeypatch.setitem(BUILTINS, wrong.name, planted)
    assert call in accepted_failures(templates([planted]), offline)


@pytest.mark.slow
def test_a_call_that_worked_in_a_release_is_no_error():
    trials = []
    for line in RELEASED_CALLS.read_text("utf-8").splitlines():
        if not line.startswith("#"):
            text, samples = line.split(" with ")
            trials += [(Template(text, ""), sample) for sample in samples.split()]
    assert trials
    assert [trial for trial, is_error in reported(trials).items() if is_error] == []


@pytest.mark.parametrize(
    "handler",
    [
        "on f(text: String) { str_at(text, len(text) / 2) }",
        "on f(ms: Int) { format_time(ms / 2) }",
        "on f(at: DateTime, zone: String) { display(at, { zone }) }",
        "on _f<T>(value: T, rows: List<T>) { escape_html(value) + to_csv(rows) }",
    ],
)
def test_a_value_that_may_fit_at_run_time_is_accepted(handler):
    types = infer(load_program(f"cell A {{ {handler} }}"))
    assert types.mismatches == []
    assert [trap for trap in types.traps if trap.message] == []


def test_no_builtin_silently_turns_a_lambda_into_text():
    trials = [(template, "lambda") for template in templates()]
    warned = reported(trials)
    silent = {template.builtin for template, sample in trials if (template, sample) not in warned}
    calling = {*HIGHER_ORDER, *KEYED}
    passing_on = {
        "display",
        "display_cell",
        "export_cell",
        "redirect_after",
        "with_notice",
        "without_notice",
        "push",
        "delegate",
        "stub",
        "from_json",
    }
    taking_any_value = {"to_string", "to_int", "to_float", "to_json", "type_of", "print"}
    taking_any_value |= {"within_tenant", "drop_by_position"}  # which ignore what is no key
    assert silent - calling == passing_on | taking_any_value


def test_no_parameter_that_converts_to_text_silently_takes_a_record():
    converting = []
    for builtin in (*BUILTINS.values(), *IN_TESTS.values()):
        converting += (
            template
            for template in templates([builtin])
            if template.parameter.leniency == "as"
            and "Map" not in kinds_in(template.parameter.type)
        )
    trials = {(template, sample) for template in converting for sample in ("record", "bytes")}
    assert len(converting) > 20
    silent = {template.call(sample) for template, sample in trials - reported(trials).keys()}
    # The loader adds the type `Any`, and that form decodes Bytes and takes parsed values.
    assert silent == {"from_json(bytes)", "from_json(record)"}


def test_each_builtin_has_typed_parameters():
    callable_by_programs = [*BUILTINS.values(), *IN_TESTS.values(), ROUND_PLACES]
    for builtin in callable_by_programs:
        assert builtin.signatures or builtin.name == TEST_REQUEST
        for signature in builtin.signatures:
            assert signature.name == builtin.name
            for parameter in signature.parameters:
                if not parameter.is_any:
                    assert kinds_in(parameter.type)
                    kinds_in(parameter.tolerated)
                    kinds_in(parameter.item_type)


@pytest.mark.parametrize("signature", ["f(text) -> Int", "f(text: String)", "f 1..1 Int"])
def test_a_declaration_without_types_is_rejected(signature):
    with pytest.raises(ValueError, match=r"with a type|with a result"):
        parse_row(f"{signature}\n    - ----- ---", "core")


def test_the_manual_shows_the_declaration_without_its_leniencies():
    assert entries()["issue_token"].signatures == [
        "issue_token(user: String, roles: List<String> | String = [], claims: Map = {}) -> String"
    ]
    assert entries()["concat"].signatures == ["concat(a: String, b: String) -> String"]
    assert len(entries()["random"].signatures) == 3


@pytest.mark.parametrize("call", ["sign_in(user.id)", "issue_token(id)", "sign_out(id)"])
def test_an_int_as_the_user_is_reported_with_a_way_out(call):
    text = f"cell type User {{ id: Int }}\ncell A {{ on f(user: User, id: Int) {{\n{call} }} }}"
    manifest, _ = parse_manifest(MANIFEST, Path("soma.toml"), "trials")
    (mismatch,) = (d for d in check(load_program(text), manifest) if d.code in ("A370", "A501"))
    assert mismatch.span.line == 3
    assert "to_string(…)" in mismatch.fix
    assert mismatch.severity.name == "ERROR"


@pytest.mark.parametrize("call", ["render(5)", "sign_in(5)", "sqrt(decimal(2))", "date(uuid())"])
def test_a_call_that_always_fails_is_reported_inside_try(call):
    diagnostics = check(
        load_program(f"cell A {{ on f() {{ try {{ {call} }}.error }} }}"), Manifest()
    )
    assert [d.code for d in diagnostics if d.code in ("A370", "A501")] == ["A501"]


def test_variants_as_roles_are_an_error():
    text = """cell type Role { variants { Admin } }
        cell A { on f(roles: List<Role>) { sign_in("ann", roles) } }"""
    (error,) = (d for d in check(load_program(text), Manifest()) if d.code in ("A370", "A501"))
    assert (error.code, error.severity.name) == ("A501", "ERROR")
    assert "to_string" in error.fix
