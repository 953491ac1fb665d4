"""`soma words`, the checks of catalogues, and the packages that need the locale library."""

import ast
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from somac.analyses.stated_languages import states_language
from somart.core.model.catalogues import placeholders
from somart.core.std import preferred_language
from somart.locales.catalogue_files import own_catalogue, own_texts
from tests.support.commands import call_soma
from tests.support.paths import ROOT
from tests.support.programs import load_program

PROGRAM = """
const SUBJECTS = ["First reminder", "Last reminder"]
cell type Stage { variants { Open, PaidUp [label("Settled")] } }
cell type Draft { list_cost: Decimal, owner: Int [label("Holder")] }
cell type Bill { id: Int, stage: Stage, ...Draft }
cell Bills [public, frame(german)] {
    memory { owners: Map<Int, String>  bills: Map<Int, Bill> [references(owner -> owners)] }
    rule "no bill is negative" [enforced] for b in bills { b.list_cost >= 0 }
    on german() -> Frame { { language: "de", menu: [Ui.link("Start", "/")] } }
    on add(draft: Draft) [POST "/api/bills"] {
        require draft.owner > 0 else 422 "There is no holder {draft.owner}."
        require draft.owner < 99 else 500 "for the log"
        bills.set(1, { id: 1, stage: Open, ...draft })
    }
    on ping(n: Int) [GET "/ping"] {
        require n > 0 else 422 "only for the API"
        translate(SUBJECTS[n], "de") + translate("One day", "{n} days", n, "de")
    }
    page bill_list() [GET "/"] {
        title if bills.len() == 0 { "No bills" } else { "Bills" }
        button "New \\"bill\\"" add() [confirm("Really?")]
        table [sort(id)] for b in bills { stage  "Twice": 2 * b.list_cost }
    }
}"""
TEXTS = {
    *("First reminder", "Last reminder", "Open", "Settled", "List cost", "Holder", "Start"),
    *("no bill is negative", "There is no holder {owner}.", "One day", "No bills", "Bills"),
    *('New "bill"', "Really?", "Stage", "Twice"),
}


@pytest.fixture
def catalogue(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("app.cell").write_text(PROGRAM)
    Path("locale").mkdir()
    return Path("locale/de.po")


def entries_of(path):
    return map(json.loads, re.findall(r'(?m)^msgid (".+")', path.read_text("utf-8")))


@pytest.mark.slow
def test_words_adds_what_check_misses_until_all_is_translated(catalogue):
    assert '"Holder", "no bill is negative" and 11 more' in call_soma("check", "app.cell").output

    assert call_soma("words", "app.cell", "de").out == "locale/de.po: 16 added, 16 to translate\n"
    assert set(entries_of(catalogue)) == TEXTS
    assert 'msgid_plural "{n} days"' in catalogue.read_text("utf-8")

    header, _, body = catalogue.read_text("utf-8").partition("\n\n")
    filled_in = re.sub(r'(?m)^(msgstr\S*) ""$', r'\1 "Ü"', body)
    translated = f'{header}\n\n{filled_in}\n# mine\nmsgid "Old"\nmsgstr "Alt"\n'
    as_saved = ("\ufeff" + translated.replace("\n", "\r\n")).encode()
    catalogue.write_bytes(as_saved)
    assert call_soma("check", "app.cell", "--strict").output == "✓ All checks passed.\n"

    Path("app.cell").write_text(PROGRAM.replace("Twice", "Double"))
    advised = call_soma("check", "app.cell").check()
    assert "no translation into 'de' for \"Double\"\n" in advised.output
    assert call_soma("words", "app.cell").out == "locale/de.po: 1 added, 1 to translate\n"
    assert catalogue.read_bytes().startswith(as_saved)
    assert call_soma("words", "app.cell").out == "locale/de.po: 0 added, 1 to translate\n"


@pytest.mark.slow
def test_another_language_also_gets_the_sentences_of_soma(catalogue):
    call_soma("words", "app.cell", "pt_br").check()
    assert set(entries_of(Path("locale/pt-BR.po"))) == TEXTS | set(own_texts())
    refused = call_soma("words", "app.cell", "german")
    assert (refused.code, "such as `de`" in refused.err) == (2, True)
    assert not catalogue.exists()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b'msgid "A"\nmsgstr "B"\n\nmsgid "C"\nmsgstr D\n', "de.po:5"),
        ('msgid "A"\nmsgstr „B“\n'.encode(), "straight quotes"),
        (b'msgid "A"\nmsgstr "B\n', "de.po:2"),
        (b'msgid "A"\nmsgstr "B"\n<<<<<<< HEAD\n', "de.po:3"),
        (b'\nmsgid "{a} of {b}"\nmsgstr "{a} von {c}"\n', "unknown placeholder {c}"),
        (b'msgid ""\nmsgstr "Plural-Forms: nplurals=2; plural=(m);\\n"\n', "invalid header"),
        (b'msgid "A"\nmsgstr "Gr\xf6\xdfe"\n', "save it as UTF-8"),
    ],
)
def test_a_broken_catalogue_is_an_error_with_its_place(catalogue, content, message):
    catalogue.write_bytes(content)
    refused = call_soma("words", "app.cell", "de")
    assert (refused.code, catalogue.read_bytes()) == (1, content)
    assert message in refused.output


PLAIN = """
cell type Settings { name: String, language: String }
cell A [public, frame(own)] {
    memory { settings: Map<Int, Settings> }
    on own() -> Frame { %s }
    on helper() -> Frame { Frame { language: "fr" } }
    on translate(n: Int) { n }
    on put(cost: Decimal) [POST "/put"] { translate(1) }
    page home() [GET "/"] {
        table [key(name)] for s in settings { name, language }
        button "Put" put()
    }
}"""


@pytest.mark.parametrize(
    ("frame", "is_stated"),
    [
        ('{ name: "A" }', False),
        ('{ language: "de" }', True),
        ("helper()", True),
        ('{ ...settings[1] ?? fail(404, "None.") }', True),
    ],
)
def test_a_program_states_a_language_if_a_frame_sets_it(frame, is_stated):
    assert states_language(load_program(PLAIN % frame)) is is_stated


USE_PAGES = """
import sys
from somac.cli import run_command
code = run_command(sys.argv[1:])
print(code, "babel" in sys.modules)
"""
VISIT = """
test "pages" {
    assert contains(send_request("GET", "/-/put").body, "%s")
    let form = { cost: "1,5", _notation: "1.234.567,5" }
    assert send_request("POST", "/-/put", { form }).status == 303
}"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("frame", "word", "needs_babel"), [("{}", "Cancel", False), ("helper()", "Annuler", True)]
)
def test_only_a_program_with_a_language_needs_the_library(tmp_path, frame, word, needs_babel):
    (tmp_path / "app.cell").write_text(PLAIN % frame + VISIT % word)
    command = [sys.executable, "-c", USE_PAGES, "test", "app.cell"]
    tested = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert tested.stdout.endswith(f"0 {needs_babel}\n"), tested
    call_soma("build", tmp_path / "app.cell", "-o", tmp_path / "dist").check()
    assert ("babel" in (tmp_path / "dist/pyproject.toml").read_text()) is needs_babel
    assert bool([*tmp_path.glob("dist/*/_somart/locales/words/fr.po")]) is needs_babel


@pytest.mark.parametrize(
    ("header", "language"),
    [
        (None, "en"),
        ("*", "en"),
        ("de-AT,de;q=0.9,en;q=0.8", "de"),
        ("de-ch", "de-CH"),
        ("it, pt;q=0.5, de;q=0.4", "pt-BR"),
        ("de;q=0, fr", "en"),
    ],
)
def test_the_preferred_language_is_an_offered_one(header, language):
    assert preferred_language(header, ["en", "de-CH", "de", "pt-BR"]) == language


@pytest.mark.parametrize("tag", ["de", "fr", "es"])
def test_each_own_catalogue_has_every_sentence_with_its_placeholders(tag):
    messages = own_catalogue(tag).messages
    assert list(messages) == own_texts()
    for text, (translated,) in messages.items():
        assert sorted(placeholders(translated)) == sorted(placeholders(text))


SPEAKERS = (
    *("somac/pages/*.py", "somart/core/validation/form_*.py", "somart/core/rules/incremental.py"),
    *("somart/core/txn/outcomes/customer_messages.py", "somart/core/txn/slots/unique_fields.py"),
    *("somart/core/http/access/form_submits.py", "somart/core/http/servers/browser_errors.py"),
    "somart/core/http/routes/rejection_pages.py",
)
"""The modules whose sentences reach a page."""


def sentences_in(path):
    nodes = list(ast.walk(ast.parse(path.read_text("utf-8"))))
    skipped = [x.value for x in nodes if isinstance(x, ast.Expr)]
    skipped += (*x.values for x in nodes if isinstance(x, ast.JoinedStr))
    texts = (x.value for x in nodes if isinstance(x, ast.Constant) and x not in skipped)
    return [x for x in texts if isinstance(x, str) and re.fullmatch(r"[A-Z][a-z]* .*\.", x)]


def test_every_sentence_that_reaches_a_page_has_a_translation():
    library = (ROOT / "somac/libraries/ui.cell").read_text("utf-8")
    texts = re.findall(r'(?:word\(view, |translate\()"([^"]+)"', library)
    texts += (*sentences_in(path) for pattern in SPEAKERS for path in ROOT.glob(pattern))
    german = own_catalogue("de")
    missing = [x for x in texts if x not in german.messages and not german.matched(x)]
    assert len(texts) > 60
    assert missing == []


@pytest.mark.slow
def test_the_data_commands_work_on_a_program_with_a_catalogue(catalogue):
    Path("app.cell").rename("main.cell")
    Path("soma.toml").write_text('[package]\nname = "bills"\n')
    call_soma("words", "main.cell", "de").check()
    Path("owners.jsonl").write_text('{"key": 1, "value": "Ann"}\n')
    Path("bills.csv").write_text("id,stage,list_cost,owner\n1,Open,2.50,1\n")
    for name in "owners.jsonl", "bills.csv":
        assert "1 row" in call_soma("import", ".", name).check().output
