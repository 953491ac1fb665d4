"""What the compiler and its tools make of `migrate`."""

import pytest

from somac.data.migration_check import compare
from somac.formatter import format_text
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.load import load_text
from somac.lsp.outline import outline
from somart.core.bus.program_fingerprint import difference, digests_of
from tests.runtime.migrations.migration_programs import NEW, OLD, errors_of, loaded, spec_of, strong
from tests.support.module_printer import print_module


def converting(body):
    return f"""cell type Old {{ a: Int, b: Int }}
    cell type New {{ a: Int, b: Int, c: Int? }}
    cell Shop {{
        memory {{ rows: Map<String, New> [persistent] }}
        on pure(n: Int) -> Int {{ n + 1 }}
        on impure() -> Int {{ rows.len }}
        migrate 1 {{ convert rows(r: Old) {{ {body} }} }}
    }}"""


def test_a_migration_passes_the_check():
    assert errors_of(strong(NEW)) == []


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("{ ...r, c: r.d }", "has no field 'd'"),
        ("{ a: r.a }", "field 'b' of 'New' is missing"),
        ('{ ...r, c: "x" }', "expected Int?, got String"),
        ("{ ...r, c: impure() }", "uses slot 'rows'"),
    ],
)
def test_a_conversion_is_checked_against_both_types(body, message):
    (error,) = errors_of(converting(body))
    assert message in error.message


@pytest.mark.parametrize(
    ("body", "kept"),
    [
        ("{ ...r, c: pure(r.a) }", ("a", "b")),
        ("{ ...r, a: r.b }", ("b",)),
        ("New { a: r.a, b: 0 }", ("a",)),
        ('{ ...without(r, "b"), b: 1 }', ("a",)),
        ("r = { ...r, a: 0 } r", ()),
        ("if r.a > 0 { return { ...r, a: 0 } } r", ()),
    ],
)
def test_an_index_is_trusted_only_for_fields_that_are_copied(body, kept):
    (migration,) = spec_of(converting(body)).cell("Shop").soma_migrations
    assert migration.conversions[0].keeps == kept


@pytest.mark.parametrize(
    "source",
    [
        "cell A { memory { b: Map [persistent, was a] } migrate 1 { drop a } }",
        "cell A { migrate 1 { drop a } } cell B { memory { b: Map [persistent, was A.a] } }",
    ],
)
def test_the_stored_name_of_a_renamed_slot_cannot_be_dropped(source):
    (error,) = errors_of(source)
    assert error.message.startswith("cannot drop 'a': slot 'b' of cell")


def test_the_formatter_and_the_printer_keep_a_migration():
    text = """cell A{migrate 2[hold,same("a","b")]{convert a(x:Int,k:String)into b{x+1}
        revert a(x:Int){x}convert keys keys(k:Int){k}convert jobs f(n:Int){{n}}
        convert state m{a->b\nc->b}drop c[encrypted]}}"""
    assert format_text(text).text == (
        "cell A {\n"
        '    migrate 2 [hold, same("a", "b")] {\n'
        "        convert a(x: Int, k: String) into b { x + 1 }\n"
        "        revert a(x: Int) { x }\n"
        "        convert keys keys(k: Int) { k }\n"
        "        convert jobs f(n: Int) { { n } }\n"
        "        convert state m {\n"
        "            a -> b\n"
        "            c -> b\n"
        "        }\n"
        "        drop c [encrypted]\n"
        "    }\n"
        "}\n"
    )
    module = parse(Source("a.cell", text)).module
    assert parse(Source("b.cell", print_module(module))).module == module


def test_the_new_words_remain_names():
    text = "cell A { on migrate(convert: Int, into: Int) { let hold = convert + into hold } }"
    assert load_text(text).diagnostics == ()


def test_the_outline_shows_a_migration_but_not_its_handlers():
    names = [entry.name for entry in outline(loaded(NEW).program)[-1].below]
    assert names[-2:] == ["living_in", "migrate 1"]


def test_only_a_migration_lets_nodes_with_different_slots_form_a_cluster():
    def digests(kind, migration=""):
        slot = f"memory {{ n: Map<String, {kind}> [persistent] }}"
        return digests_of(
            spec_of(strong(f"cell Shop {{ {slot}\n    on put() {{ 1 }} {migration} }}"))
        )

    new = digests("String", 'migrate 1 { convert n(old: Int) { "{old}" } }')
    assert difference(digests("Int"), new) is difference(new, digests("Int")) is None
    assert difference(digests("Int"), digests("String")) == "slot n of Shop differs"
    assert difference(digests_of(spec_of(strong(OLD))), digests_of(spec_of(strong(NEW)))) is None


def test_soma_migrate_compares_a_conversion_with_the_old_schema():
    def breaking(old, new):
        return [one.text for one in compare(spec_of(old), spec_of(new)) if one.weight == "breaks"]

    assert breaking(OLD, NEW) == []
    assert "too old: migration 1 of Shop" in breaking(NEW, OLD)[-1]
    emptied = OLD.replace("on like(", "migrate 1 {} on like(")
    assert "still needs migration 1 of Shop" in breaking(OLD, emptied)[0]
    (text,) = breaking(OLD, NEW.replace("zip: Int", "zip: Bool"))
    assert text.startswith("migration 1 expects OldUser, but in slot 'users'")


def test_a_misplaced_migration_is_moved_and_not_renumbered():
    (error,) = errors_of("cell A { migrate 2 { drop b } migrate 1 { drop a } }")
    assert (error.code, error.fix) == ("E391", "move it above migration 2")
