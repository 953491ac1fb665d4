"""A migration is known by its meaning, and all three checks agree on that."""

import re
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from somac.cli import run_command
from somac.formatter import format_text
from somart import App, SomaError, StandaloneEngine
from somart.core.schema.start import check_schema_blocking
from tests.runtime.migrations.migration_programs import digest_of, spec_of
from tests.runtime.migrations.migration_steps import (
    TIMES,
    counters,
    finish,
    opened,
    started,
    stored,
)

TAXED = """
cell type Price { net: Int, tax: Int }
cell Shop {
    memory { cents: Map<String, Price> [persistent] }
    const VAT = 19
    on put(id: String, net: Int) { cents.set(id, { net, tax: 0 }) }
    on one(id: String) { cents.get(id) }
    on tax_of(amount: Int) -> Int { amount * VAT }
    migrate 1 { convert cents(old: Int) { Price { net: old, tax: tax_of(old) } } }
}"""
OTHER = "migrate 1 { convert cents(old: Int) { old + 1 } } migrate 2"


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("soma.toml").write_text('[package]\nname = "shop"\n')
    started(counters(), tmp_path / ".soma_data", "put", "a", 5)
    return tmp_path / ".soma_data"


def migrate(source, data):
    started(source, data, "one", "a")
    with opened(source, data) as app:
        finish(app)


def test_stored_digests_do_not_depend_on_the_version_of_soma():
    assert digest_of(TAXED) == "6c0d24cd9003"


@pytest.mark.parametrize(
    "source",
    [
        format_text(TAXED).text,
        TAXED.replace("old", "row").replace("tax_of", "vat").replace("Price", "PriceV1"),
        TAXED.replace("tax_of(old)", "old |> tax_of() /* rounded */").replace("* VAT", "* 19"),
        TAXED.replace("tax: Int", 'tax: Int, unit: String = "EUR"'),
        TAXED.replace("tax:", "vat:").replace("vat: Int", "vat: Int [was tax]"),
        TAXED.replace("cents", "prices").replace("persistent", "persistent, was cents"),
        TAXED.replace("migrate 1 {", "migrate 1 [hold] { revert cents(p: Price) { p.net }"),
    ],
    ids=["format", "names", "spelling", "new field", "field", "slot", "revert"],
)
def test_a_change_that_keeps_the_meaning_keeps_the_digest(source):
    assert digest_of(source) == digest_of(TAXED)


@pytest.mark.parametrize(
    ("before", "after", "said"),
    [
        ("VAT = 19", "VAT = 21", "migration 1 of Shop differs"),
        ("amount * VAT", "amount + VAT", "migration 1 of Shop differs"),
        ("migrate 1", OTHER, "migration 2 of Shop has already run, as migration 1"),
        ("migrate 1", "migrate 2", "migration 2 of Shop has already run, as migration 1"),
        ("migrate 1", "migrate 3", "still needs migration 2 of Shop"),
    ],
)
def test_the_source_check_the_dry_run_and_the_start_agree(project, capsys, before, after, said):
    migrate(TAXED, project)
    Path("old.cell").write_text(TAXED)
    Path("new.cell").write_text(TAXED.replace(before, after))
    for command in (
        "migrate --check old.cell new.cell",
        "migrate .soma_data new.cell",
        "run new.cell one a",
    ):
        assert run_command(command.split()) == 1
        assert said in "".join(capsys.readouterr())


def test_new_data_remembers_the_migrations_that_it_has_skipped(tmp_path):
    started(TAXED, tmp_path, "put", "a", 5)
    with pytest.raises(SomaError, match="has already run"):
        opened(TAXED.replace("migrate 1", OTHER), tmp_path)


def test_the_suggested_annotation_accepts_one_edit(project):
    migrate(TAXED, project)
    edited = TAXED.replace("= 19", "= 21")
    with pytest.raises(SomaError) as refused:
        opened(edited, project)
    edited = edited.replace("migrate 1", re.search("`(.*)`", str(refused.value))[1])
    assert started(edited, project, "one", "a")["tax"] == 95
    with pytest.raises(SomaError, match="differs"):
        opened(edited.replace("= 21", "= 22"), project)


@pytest.mark.slow
def test_soma_fix_keeps_a_migration_that_it_rewrites(project, capsys):
    source = TAXED.replace("amount * VAT", "amount * len([1, 2])")
    migrate(source, project)
    Path("app.cell").write_text(source)
    assert run_command(["fix", "app.cell"]) == 0
    assert "len([1, 2])" in Path("app.cell").read_text()
    assert run_command(["run", "app.cell", "one", "a"]) == 0
    assert capsys.readouterr().out.endswith('{"net": 5, "tax": 10}\n')
    assert started(source, project, "one", "a")["tax"] == 10


@pytest.fixture
def begun(tmp_path):
    """Release 0.2.0 has run `counters()` with the rows 0 to 9, and then converted four of them."""
    with tarfile.open(Path(__file__).with_name("begun_by_0_2_0.tar.xz")) as archive:
        archive.extractall(tmp_path)
    return tmp_path


def test_a_migration_that_release_0_2_0_began_finishes_and_gets_a_digest(begun):
    upgraded = replace(spec_of(counters(TIMES)), states_edition=True)
    with App(upgraded, StandaloneEngine(begun)) as app:
        check_schema_blocking(app, print)
        assert sum(type(row) is int for row in stored(app, "cents").values()) == 6
    migrate(counters(TIMES), begun)
    with opened(counters(TIMES), begun) as app:
        assert stored(app, "cents") == {str(n): 100 * n for n in range(10)}
    with pytest.raises(SomaError, match="differs"):
        opened(counters(TIMES.replace("100", "10")), begun)
