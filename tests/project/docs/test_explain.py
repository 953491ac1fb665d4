"""`soma explain` prints the right section for each name of the language, with links that work."""

import re
import sys

import pytest

from somac import manifest
from somac.cli.source_commands.explain import explain_word
from somac.frontend.catalogue.annotations import ANNOTATIONS
from somac.frontend.catalogue.builtins import BUILTINS, IN_TESTS
from somac.frontend.syntax.lexer import CONTEXTUAL_KEYWORDS, HARD_KEYWORDS
from somac.lsp.completion import SECTIONS, STATEMENTS, TYPES
from somac.reference.__main__ import FOLDER, GENERATORS
from somac.reference.entries import entries
from somac.reference.lookup import find_sections, keyword_addresses
from somac.reference.manual import pages, section_at, with_commands
from tests.support.commands import call_soma
from tests.support.paths import ROOT

GRAMMAR = (ROOT / "somac" / "frontend" / "grammar.peg").read_text("utf-8")
KEYWORDS = {
    *re.findall(r"""^[A-Z_]+ += ~r["']([a-z][a-z_]+)""", GRAMMAR, re.MULTILINE),
    *HARD_KEYWORDS,
    *CONTEXTUAL_KEYWORDS,
    *SECTIONS,
    *STATEMENTS,
}
TOPICS = {"catch", "comments", "debug", "debugger", "regex", "transaction"}
"""The words of keywords.toml that are not code."""
NOT_KEYS = {"declared", "intervals", "proxies"}
"""The fields of the manifest whose keys have other names."""
SETTINGS = {
    "serve": manifest.ServeSection,
    "auth": manifest.AuthSection,
    "auth.jwt": manifest.JwtSection,
    "auth.oidc": manifest.OidcSection,
    "auth.login": manifest.LoginSection,
    "webhooks": manifest.WebhookSection,
    "history": manifest.HistorySection,
    "python": manifest.PythonSection,
    "package": manifest.PackageSection,
    "cluster": manifest.ClusterSection,
}


@pytest.fixture
def explain(capsys):
    def output(query: str) -> str:
        assert explain_word(query) == 0, query
        return capsys.readouterr().out

    return output


def shows(address: str, word: str) -> bool:
    """Return whether a section has the word as code, or anywhere if it is no keyword."""
    section = section_at(address)
    assert section, f"the manual has no {address}"
    if word in TOPICS or not word.islower():
        return word in section.text
    code = " ".join(re.findall(r"```.*?```|`.*?`|\n    [^\n]*", section.text, re.DOTALL))
    return bool(re.search(rf"(?<!\w){re.escape(word)}(?!\w)", code))


@pytest.mark.slow
def test_every_keyword_and_type_has_a_section_that_shows_it(explain):
    words = {*KEYWORDS, *TYPES, *filter(str.isidentifier, IN_TESTS), *keyword_addresses()}
    addresses = {info.name: info.section for info in reversed(ANNOTATIONS)} | keyword_addresses()
    assert words - addresses.keys() - entries().keys() == set()
    words &= addresses.keys()
    assert {word for word in words if not shows(addresses[word], word)} == set()
    for word in words:
        heading = f"# {section_at(addresses[word]).title}\n"
        assert (addresses[word] if word in entries() else heading) in explain(word)


def test_no_keyword_or_annotation_leads_to_a_design_page():
    addresses = {*keyword_addresses().values(), *(info.section for info in ANNOTATIONS)}
    paths = {section_at(address).page.path for address in addresses}
    assert {path.partition("/")[0] for path in paths} <= {"handbook", "recipes", "reference"}


def test_every_builtin_has_its_entry(explain):
    for name in BUILTINS:
        assert f"{name}(" in explain(name)


@pytest.mark.slow
def test_every_annotation_has_a_section_that_shows_it(explain):
    assert [info.example for info in ANNOTATIONS if not shows(info.section, info.name)] == []
    for info in ANNOTATIONS:
        output = explain(info.name)
        assert f"# {section_at(info.section).title}\n" in output or info.section in output


@pytest.mark.slow
def test_every_setting_is_found():
    missing = []
    for table, declaration in SETTINGS.items():
        for key in declaration.__annotations__.keys() - NOT_KEYS:
            sections = find_sections(f"{table}.{key}")
            if not (sections and shows(sections[0].address, key)):
                missing.append(f"{table}.{key}")
    assert missing == []


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("fail", '`fail(404, "no such order")`'),
        ("send_request", "`send_request(method, path, options)`"),
        ("stub()", "`stub(target, result, …)`"),
        ("File", "`file.content_type`"),
        ("Patch<Draft>", "# Partial updates"),
        ("[body]", "`[body]` on a route's parameter"),
        ("timeout", "`[timeout(10s)]` on a Python handler"),
        ("[serve] timeout", "`max_connections`"),
        ("history.keep", "transitions retained"),
        ("SOMA_ENV_FILE", "The file to read as `.env`"),
        ("pause-jobs", "`--pause-jobs`"),
        ("auth.jwt.secret", "# Issuing tokens"),
        ("jobs", "`soma explain job-options#options`"),
        ("rolling deploy", "# Rolling upgrades"),
        ("restore tenant", "# Recovering a tenant"),
        ("mime", "`media_type(name: String)"),
        ("content_type", "`media_type(name: String)"),
        ("paginate", "# Pagination"),
        ("foreign key", "`set_null`"),
        ("docs/reference/routes.md#responses", "| The handler returns |"),
        ("manual", "`soma explain reference/routes`"),
    ],
)
def test_a_query_finds_what_answers_it(query, expected):
    assert expected in call_soma("explain", *query.split()).out


@pytest.mark.parametrize("query", ["ratelimit", "NOPE", "routes#nothing", "", "(*["])
def test_an_unknown_word_is_an_error_with_a_way_out(query):
    result = call_soma("explain", query)
    assert (result.code, result.out) == (1, "")
    assert "soma explain manual" in result.err
    assert ("'rate_limit'" in result.err) == (query == "ratelimit")


@pytest.mark.slow
def test_a_mere_mention_is_announced_as_one(explain):
    assert explain("percentile").startswith("No name or topic is called 'percentile'")
    assert not explain("backup").startswith("No name")


def test_every_link_leads_somewhere(explain):
    text = "\n".join(explain(page.address) for page in pages().values())
    assert re.findall(r"\]\(\S*(?:\.md|#)\S*\)", text) == []
    addresses = set(re.findall(r"\(`soma explain (\S+)`\)", text))
    assert len(addresses) > len(pages())
    for address in addresses:
        assert find_sections(address)[:1] == [section_at(address)], address
    for path in re.findall(r"`(\S+)` in Soma's repository", text):
        assert (ROOT / path).exists()


def test_code_that_resembles_a_link_is_unchanged():
    code = "`fs[0](x)`\n```\nfs[0](x)\n```\n"
    expected = code + "`[user]` (`soma explain routes#responses`)"
    assert with_commands(code + "[`[user]`](#responses)", "routes") == expected


def test_a_narrow_terminal_gets_wrapped_tables_that_omit_nothing(explain, monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    output = re.sub(r"\x1b\[[\d;]*m", "", explain("Request"))
    assert max(map(len, output.splitlines())) <= 40
    assert "cookies" in output
    assert "|---" not in output
    assert "…" not in output


@pytest.mark.parametrize("name", GENERATORS)
def test_a_generated_page_is_current(name):
    """`python -m somac.reference` rewrites it."""
    assert (ROOT / FOLDER / name).read_text("utf-8") == GENERATORS[name]()


@pytest.mark.parametrize(
    ("word", "expected"),
    [("pad_left", "pad_start("), ("timezone", "# Time zones"), ("mail", "# Sending email")],
)
def test_a_name_from_elsewhere_leads_to_the_one_of_soma(explain, word, expected):
    assert expected in explain(word)
