"""The manual can be searched by the field's terms, and its tables agree with the code."""

import re
import shutil
from itertools import pairwise
from pathlib import Path

import pytest

from somac.check.passes import check
from somac.frontend.base import limits as compiler
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import parse_manifest
from somac.reference.entries import entries
from somart.core.base import limits as runtime
from somart.core.http.messages.limits import DEFAULT_LIMITS as SERVER
from somart.core.protocols.wire.cluster_config import ClusterConfig
from tests.project.docs.example_programs import EXAMPLE, builtins_program, complete_program
from tests.project.docs.pages import FENCE, LINK, fences
from tests.support.paths import ROOT

DOCS = ROOT / "docs"
USER_PAGES = [
    page for part in ("handbook", "recipes", "reference") for page in (DOCS / part).glob("*.md")
]
HANDBOOK = sorted(DOCS.glob("handbook/*.md"))
WITHOUT_OWN_PROGRAM = ("coming-from-other-languages.md", "comparison.md", "upgrading.md")
GUIDES = [
    page
    for page in (*HANDBOOK, *sorted(DOCS.glob("recipes/*.md")))
    if page.name not in WITHOUT_OWN_PROGRAM
]
STARTER = ROOT / "somac" / "starters" / "product"
SECTION = re.compile(r"^#+ ([^\n]+)\n(.*?)(?=^#|\Z)", re.MULTILINE | re.DOTALL)
TOPICS = {
    "authentication": "API keys",
    "retries and backoff": "pause",
    "dead-letter queue": "soma calls retry",
    "rate limit": "`rate`",
    "cron": "every day at",
    "idempotency": "Idempotency-Key",
    "pagination": "keyset",
    "migration": "soma migrate --check",
    "rollback": "previous version",
    "failover": "election",
    "replica lag": "Soma-Token",
    "isolation": "serializable",
}
"""Search terms, each with a word that the section on that topic must mention."""


@pytest.mark.parametrize("topic", TOPICS)
def test_a_topic_has_a_section(topic: str) -> None:
    bodies = [
        body
        for page in USER_PAGES
        for heading, body in SECTION.findall(FENCE.sub("", page.read_text("utf-8")))
        if topic in heading.lower()
    ]
    assert any(TOPICS[topic] in body and len(body.split()) >= 40 for body in bodies)


LOGIN_SETTINGS = """
[auth.jwt]
secret = "env:S"
[auth.login.corp]
issuer = "i"
client_id = "c"
[webhooks.stripe]
secret = "env:S"
"""


def problems_under(settings: str, text: str, folder: Path) -> list[str]:
    loaded = load_text(text, str(folder / "page.cell"))
    manifest, _ = parse_manifest(settings, folder / "soma.toml", "page")
    found = (*loaded.diagnostics, *(check(loaded.program, manifest) if loaded.program else ()))
    return [d.message for d in found if d.severity is Severity.ERROR]


def problems(text: str, folder: Path) -> list[str]:
    """Return the errors of a program, apart from missing settings of logins."""
    found = problems_under("", text, folder)
    remaining = problems_under(LOGIN_SETTINGS, text, folder) if found else []
    return [message for message in found if message in remaining]


def test_an_error_is_a_problem(tmp_path: Path) -> None:
    assert problems("cell A { on f() { list(1) } }", tmp_path) == ["undefined function: list"]


@pytest.mark.slow
def test_programs_have_no_errors(tmp_path: Path) -> None:
    programs = {
        f"{page.name}:{block.line}": complete_program(block.body)
        for page in (ROOT / "README.md", *DOCS.rglob("*.md"))
        # The examples of builtins are fragments, which are checked below in their program.
        if page.name != "builtins.md"
        for block in fences(page)
        # A test file or a migration is no program. The commands of its page check it with one.
        if block.kind == "soma" and not block.title.startswith(("tests/", "migrations/"))
        # A page may show a faulty program, and the error that it gets.
        if f"$ soma check {block.title}\nerror: " not in page.read_text("utf-8")
    }
    for folder in ("lib", "passwords"):
        shutil.copytree(STARTER / folder, tmp_path / folder)
    for module in STARTER.glob("*.py"):
        shutil.copy(module, tmp_path)
    (tmp_path / "migrations").mkdir()
    for page in USER_PAGES:
        imported = re.findall(r"(?m)^use (\w+)$", page.read_text("utf-8"))
        for block in fences(page):
            is_module = block.title.startswith("lib/") or block.title[: -len(".cell")] in imported
            if (block.kind == "soma" and is_module) or block.title.endswith(".py"):
                (tmp_path / block.title).write_text(block.body, "utf-8")
    programs["builtins.txt"] = builtins_program(list(entries().values()))
    found = [f"{at}: {one}" for at, text in programs.items() for one in problems(text, tmp_path)]
    assert not found, "\n".join(found)


def test_the_index_lists_every_page() -> None:
    index = DOCS / "README.md"
    listed = {DOCS / target for target in LINK.findall(index.read_text("utf-8"))}
    assert set(DOCS.rglob("*.md")) - listed == {index}


def test_the_handbook_follows_the_reading_order() -> None:
    index = (DOCS / "README.md").read_text("utf-8")
    order = re.findall(r"^\| \d+\. \[.+?\]\(handbook/(.+?)\)", index, re.MULTILINE)
    assert sorted(order) == [chapter.name for chapter in HANDBOOK]
    for name, following in pairwise(order):
        assert (DOCS / "handbook" / name).read_text("utf-8").endswith(f"]({following}).\n"), name


@pytest.mark.parametrize("guide", GUIDES, ids=lambda guide: guide.name)
def test_a_guide_starts_with_a_program_and_runs_it(guide: Path) -> None:
    blocks = fences(guide)
    commands = "".join(block.body for block in blocks if block.kind == "console")
    assert commands
    if "--template product" not in commands:
        assert blocks[0].title
        assert "soma" in {block.kind for block in blocks}
    assert all(block.title for block in blocks if block.kind == "soma")


@pytest.mark.parametrize("guide", GUIDES, ids=lambda guide: guide.name)
def test_a_guide_names_its_files_where_readers_see_it(guide: Path) -> None:
    """GitHub does not show the title of a code block."""
    shown = re.sub(r"(?m)^```.*", "", guide.read_text("utf-8"))
    files = [block.title for block in fences(guide) if block.kind in ("soma", "python", "toml")]
    assert not [name for name in files if name not in shown]


def test_pasted_commands_of_the_handbook_wait_for_their_server() -> None:
    text = "".join(page.read_text("utf-8") for page in HANDBOOK)
    following = re.findall(r"(?m)^\$ .* &\n(?=\$ (.*))", text)
    assert following
    assert not [line for line in following if not re.search("^until |connrefused| &$", line)]


def test_the_handbook_can_be_finished() -> None:
    assert sum(len(page.read_text("utf-8").split()) for page in HANDBOOK) <= 25_000


def test_quotations_are_the_code_of_the_starter() -> None:
    quotations = [block for page in USER_PAGES for block in fences(page) if block.kind == "cell"]
    assert quotations
    for block in quotations:
        source = (STARTER / block.title).read_text("utf-8")
        assert " ".join(block.body.split()) in " ".join(source.split())


def test_a_reference_page_has_at_most_five_inherent_limits() -> None:
    counts = {
        page.name: page.read_text("utf-8").partition("\n## Inherent limits\n")[2].count("\n* ")
        for page in DOCS.glob("reference/*.md")
    }
    assert 0 < max(counts.values()) <= 5, counts


WITHOUT_OPENING_EXAMPLE = {
    "annotations.md": "it is a generated list of links",
    "benchmarks.md": "its commands take many minutes, and their results vary",
    "builtins.md": "it is generated, and test_builtins.py runs the example of each entry",
    "cheat-sheet.md": "the whole page is one project, which its last commands test",
    "diagnostics.md": "it introduces a catalogue, whose entries have the examples",
    "editors.md": "its commands need an editor, and tests/compiler/editors runs them",
    "glossary.md": "it defines words",
    "limitations.md": "it lists what is absent",
    "limits.md": "it is a table of figures, which are compared with the code below",
    "sql-views.md": "its query needs a PostgreSQL server",
}
OPENING_LINES = 30


@pytest.mark.parametrize(
    "page",
    sorted(p for p in DOCS.glob("reference/*.md") if p.name not in WITHOUT_OPENING_EXAMPLE),
    ids=lambda page: page.name,
)
def test_a_reference_page_starts_with_a_tested_example(page: Path) -> None:
    """test_docs.py runs `console` blocks, and test_language.py programs with an `output`."""
    opening = re.split(r"^(?:## |\| )", page.read_text("utf-8"), flags=re.MULTILINE)[0]
    assert "```console\n$ " in opening or EXAMPLE.search(opening)
    assert sum(block[3].count("\n") for block in FENCE.finditer(opening)) <= OPENING_LINES


def test_page_names_are_unique() -> None:
    """The generated site has no folders."""
    names = [page.name for page in DOCS.rglob("*.md") if page.name != "README.md"]
    assert len(names) == len(set(names))


@pytest.mark.slow
def test_the_source_cites_pages_that_exist() -> None:
    citation = re.compile(r"\b(?:design|internals)/[\w-]+\.md")
    sources = (path for name in ("somac", "somart") for path in (ROOT / name).rglob("*.py"))
    cited = {page for path in sources for page in citation.findall(path.read_text("utf-8"))}
    assert cited
    assert not [page for page in cited if not (DOCS / page).exists()]


def test_pages_for_contributors_name_files_that_exist() -> None:
    pages = [ROOT / "CONTRIBUTING.md", DOCS / "architecture.md"]
    pages += [*DOCS.glob("design/*.md"), *DOCS.glob("internals/*.md")]
    text = "".join(page.read_text("utf-8") for page in pages)
    paths = re.findall(r"`((?:somac|somart|tests)/[\w/.]*)`", text)
    assert paths
    assert not [path for path in paths if not (ROOT / path).exists()]


@pytest.mark.parametrize(
    ("limit", "value"),
    [
        ("URL", f"{SERVER.target_bytes >> 10} KiB"),
        ("URL and headers", f"{SERVER.head_bytes >> 10} KiB, {SERVER.header_count} headers"),
        ("Request body", f"{SERVER.body_bytes >> 20} MiB"),
        ("Open connections, apart from streams", f"{SERVER.connections}"),
        ("`strong` transaction", f"{runtime.STRONG_ROWS:,} rows; {runtime.STRONG_BYTES >> 20} MiB"),
        ("`eventual` or `causal` transaction", f"{runtime.REPLICATED_BYTES >> 20} MiB"),
        ("Cache for persistent slots", f"{runtime.CACHE_BYTES >> 20} MiB"),
        ("Pending jobs per cell", f"{runtime.STORED_CALLS:,}"),
        ("Running jobs per node", f"{runtime.CALLS_AT_ONCE}"),
        ("Key on PostgreSQL", f"{runtime.POSTGRES_KEY_BYTES:,} bytes"),
        ("Connections per node", f"{runtime.POSTGRES_CONNECTIONS},"),
        ("Prepared transactions per node and database", f"{runtime.SHARD_CONNECTIONS},"),
        ("Age of a prepared transaction", f"{runtime.SHARD_DECISION_SECONDS} s"),
        ("Frame", f"{ClusterConfig().frame_bytes >> 20} MiB"),
        ("Source file", f"{compiler.FILE_CHARACTERS:,} characters"),
    ],
)
def test_a_documented_limit_is_that_of_the_code(limit: str, value: str) -> None:
    assert f"| {limit} | {value}" in (DOCS / "reference" / "limits.md").read_text("utf-8")
