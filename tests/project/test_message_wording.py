"""No decision rests on the wording of a message or advice, or on a kind that does not exist."""

import ast
import re
from typing import get_args

import pytest

from somac.typecheck.model import Kind
from tests.support.paths import ROOT

NAMES = (
    r"(?:message|sentence|reason|rejection|hint|problem|\.error|\.description"
    r"|(?<!report\.)advice"  # that of a report is a tuple
    r"|str\((?:error|exc|failure|cause)\))"
)
MESSAGE = re.compile(f"{NAMES}$")
"""Matches the expressions that hold a message."""
STRING_METHODS = {"startswith", "endswith", "partition", "rpartition", "split", "find"}
STRING_METHODS |= {"removeprefix", "removesuffix"}
PATTERN_METHODS = {"match", "fullmatch", "search", "findall", "finditer"}
SUSPECT = re.compile(
    rf'{NAMES}(?:\.\w+\(| [!=]= ")| in \S*{NAMES}(?!\w)|kind (?:not )?in \('
    rf"|\.(?:{'|'.join(PATTERN_METHODS)})\(\s*.*\s*{NAMES}"
)
"""Selects the files to parse, which takes most of the time."""

ABOUT_SCHEMAS = re.compile(
    r"\b(?:Difference|TypeChange|MigrationFinding|source_edits|SchemaMismatch)\b"
)
"""Selects the files that handle the differences between schemas, or the findings about them."""
ADVICE = re.compile(
    r"(?:\b|_)(?:line|text|source|advice|advised|draft|fix|remedy|remedies|obstacle)$"
    r"|^(?:source_of|format_advice)\("
)
"""Matches the expressions that hold a description or a proposed edit in those files."""
PROPOSED_SOURCE = re.compile(r"\[was |migrate N")

WIRE = "released nodes send only this text"
LAYOUT = "it only shortens or splits a message for display"
EXCEPTIONS = {
    "manifest.parse_manifest": "a message of tomllib",
    "errors._translate": "a message of Python",
    "node_overview._errors": "it only chooses the longer form of one message for display",
    "client._failure": "a message of the HTTP library",
    "connection._open": "a message of PostgreSQL",
    "refusals._refusal_of": "libpq gives the SQLSTATE of a failed login only in its message",
    "errors.without_database": "it removes a URL, and the driver's message after it",
    "importer._lacking_references": WIRE,
    "bus_client.with_bus": WIRE,
    "duplicate_ids.is_duplicate_id": WIRE,
    "server._record_rejection": WIRE,
    "program_fingerprint.is_cluster_mismatch": WIRE,
    "concealment.without_values": "stored jobs have only the text of their error",
    "errors.require_failed": "released packages pass only this text",
    "caught_failures.failure_property": "programs compare a `reason`, also after `delegate`",
    "connection._with_server": LAYOUT,
    "findings.version_finding": LAYOUT,
    "runner._check_block": LAYOUT,
    "cell_migrations.storage_problem": LAYOUT,
    "type_check.problem": LAYOUT,
    "data_check._of_migrations": LAYOUT,
}
"""The functions that may parse a message, each with its reason."""


def is_prose(node):
    return isinstance(node, ast.Constant) and isinstance(node.value, str) and " " in node.value


def parsed_operands(node):
    """Return the expressions whose text a node searches, cuts or compares with a phrase."""
    match node:
        case ast.Call(ast.Attribute(text, method), [_, *_]) if method in STRING_METHODS:
            return [text]
        case ast.Call(ast.Attribute(_, method), arguments) if method in PATTERN_METHODS:
            return arguments
        case ast.Compare(_, [ast.In() | ast.NotIn()], [text]):
            return [text]
        case ast.Compare(text, [ast.Eq() | ast.NotEq()], [phrase]) if is_prose(phrase):
            return [text]
    return []


def parses_message(node):
    return any(MESSAGE.search(ast.unparse(operand)) for operand in parsed_operands(node))


def parses_advice(node):
    """Return whether a node searches or edits the text of advice, or searches for an edit."""
    operands = parsed_operands(node)
    match node:
        case ast.Call(ast.Attribute(text, "replace" | "count" | "index"), [_, *_]):
            operands = [text]
        case ast.Call(ast.Attribute(_, "sub" | "subn"), [_, *_, text]):
            operands = [text]
    if operands and PROPOSED_SOURCE.search(ast.unparse(node)):
        return True
    return any(ADVICE.search(ast.unparse(operand)) for operand in operands)


def unknown_kinds(node):
    """Return the misspellings in a type's `kind in (…)`. mypy checks only `==` and `!=`."""
    match node:
        case ast.Compare(ast.Attribute(_, "kind"), [ast.In() | ast.NotIn()], [ast.Tuple(items)]):
            written = {item.value for item in items if isinstance(item, ast.Constant)}
            if not written.isdisjoint(get_args(Kind)):
                return written.difference(get_args(Kind))
    return set()


def function_at(tree, line):
    functions = ast.FunctionDef, ast.AsyncFunctionDef
    for node in ast.walk(tree):
        if isinstance(node, functions) and node.lineno <= line <= node.end_lineno:
            return node.name
    return ""


@pytest.mark.slow
def test_the_source_tests_fields_and_known_kinds():
    parsers = set()
    for path in (*ROOT.glob("somac/**/*.py"), *ROOT.glob("somart/**/*.py")):
        source = path.read_text("utf-8")
        is_about_schemas = ABOUT_SCHEMAS.search(source)
        if not (is_about_schemas or SUSPECT.search(source)):
            continue
        tree = ast.parse(source)
        for node in ast.walk(tree):
            if type(node) in (ast.Call, ast.Compare):
                assert not unknown_kinds(node), f"{path}:{node.lineno}"
                if parses_message(node) or (is_about_schemas and parses_advice(node)):
                    parsers.add(f"{path.stem}.{function_at(tree, node.lineno)}")
    assert parsers == set(EXCEPTIONS), "give the error or the finding a field or a class"


@pytest.mark.parametrize(
    ("code", "is_rejected"),
    [
        ('verdict.message.startswith("holds on")', True),
        ("VIOLATED in str(error)", True),
        ("PATTERN.search(finding.sentence)", True),
        ('reason == "timed out"', True),
        ('value.kind in ("List", "Mpa")', True),
        ('value.kind in ("List", "Map")', False),
        ("reason == TIMED_OUT", False),
        ("message in logged", False),
    ],
)
def test_what_the_rules_reject(code, is_rejected):
    node = ast.parse(code, mode="eval").body
    assert bool(parses_message(node) or unknown_kinds(node)) == is_rejected
    assert SUSPECT.search(code) or not is_rejected


@pytest.mark.parametrize(
    ("code", "is_rejected"),
    [
        ("_MIGRATION in source", True),
        ('self.advised.startswith("migrate N { convert keys ")', True),
        ("PREFIX in line", True),
        ('obstacle.partition(": ")', True),
        ('difference.text.replace("slot", "table")', True),
        ('PATTERN.sub("", finding.draft.source)', True),
        ('"drop" in source_of(edit)', True),
        ('"[was " in anything', True),
        ("isinstance(difference.migration, ConvertKeys)", False),
        ('name.rpartition(".")', False),
        ('replace(difference, advice="")', False),
    ],
)
def test_what_the_rule_for_schema_advice_rejects(code, is_rejected):
    assert parses_advice(ast.parse(code, mode="eval").body) == is_rejected
