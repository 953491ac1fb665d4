"""`soma migrate` derives a schema without lowering a method, and gets that of the full program."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from somac.cli.data_commands.migrate_baseline import read_version
from somac.cli.pipeline.compile_pipeline import compile_for_schema, read
from somac.codegen.lowering.routine import RoutineLowering
from somac.manifest import load_manifest
from somart.core.schema.model import schema_of
from tests.support.paths import ROOT
from tests.support.soak_cases import ci_keeps

pytestmark = pytest.mark.slow
EXAMPLES = sorted(manifest.parent.name for manifest in ROOT.glob("examples/*/soma.toml"))


def without_indexes(schema):
    declarations = {name: replace(x, indexes=()) for name, x in schema.declarations.items()}
    return replace(schema, declarations=declarations)


@pytest.mark.parametrize("name", ci_keeps(EXAMPLES, "appointments", "helpdesk", "orders"))
def test_the_schema_needs_no_method(name):
    folder = ROOT / "examples" / name
    unit = read(str(folder / load_manifest(folder / "soma.toml")[0].package.entry))
    with patch.object(RoutineLowering, "block", side_effect=AssertionError):
        without_code = schema_of(compile_for_schema(unit))
    assert without_indexes(without_code) == without_indexes(schema_of(unit.spec))


def test_a_version_has_the_properties_of_its_slots():
    """They decide, for one, whether stored files would be lost."""
    Path("main.cell").write_text("cell Notes { memory { notes: Map<Int, String> [versioned] } }")
    (declared,) = read_version("main.cell", is_checked=True).schema.declarations.values()
    assert "versioned" in declared.properties
