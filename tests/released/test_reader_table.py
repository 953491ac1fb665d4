"""The design notes list each module of the runtime that has code for a release before 0.9.0."""

import re

from tests.support.paths import ROOT

OLD_RELEASE = re.compile(r"\b(Soma|[Vv]ersions?|[Rr]eleases?)( before| up to)? 0\.[1-8]\b")
RUNTIME = ROOT / "somart"
REJECT_OLDER_NODES = {"postgres/store/layout/lock_schema.py"}


def listed_modules():
    page = (ROOT / "docs/design/storage.md").read_text("utf-8")
    sections = page[page.index("## Nodes of the previous release") : page.index("## Encryption")]
    return set(re.findall(r"`(?:somart/)?(?!somac/)(\w+/[\w/]+\.py)`", sections))


def test_each_module_that_names_an_old_release_is_listed():
    naming = {
        path.relative_to(RUNTIME).as_posix()
        for path in RUNTIME.rglob("*.py")
        if path.name == "old_data.py" or OLD_RELEASE.search(path.read_text("utf-8"))
    }
    assert naming - listed_modules() == REJECT_OLDER_NODES


def test_the_listed_modules_exist():
    assert [name for name in listed_modules() if not (RUNTIME / name).exists()] == []
