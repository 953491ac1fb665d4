"""Samples of the law that a deploy does what its plan has said (`deploy_law.py`)."""

from functools import partial
from types import SimpleNamespace
from typing import get_args, get_type_hints

import pytest

from somac.data import access_findings, background_findings, rollback_plan
from somac.data.migration_check import Declaration, judges_of
from somac.frontend import nodes as n
from somart.core.executor import file_layout
from somart.core.migrations.runner import run_migrations
from somart.core.node import startup
from somart.core.schema import access, comparison, file_changes, type_changes
from somart.core.schema.difference import Impact
from somart.core.schema.withdrawn import Leftovers
from somart.core.txn.slots.file_store import FileStore
from somart.core.txn.stored_callers import StoredCallers
from somart.core.validation import codecs
from tests.runtime.migrations import deployments
from tests.runtime.migrations.deploy_law import check_deploy_law
from tests.runtime.migrations.version_pairs import EDITS

SEEDS = {edit.name: seed for seed, edit in enumerate(EDITS)}


def nothing(*_):
    return []


def unchanged(_self, caller):
    return caller


async def uncopied(value):
    return value


def never(*_):
    return lambda _violation: False


def same_text(_self, old, new):
    return old.default == new.default


def ungated(app, log, on_fenced, _gate, task_status):
    return run_migrations(app, log, on_fenced, task_status=task_status)


SKIPPED_VARIANTS = SimpleNamespace(Impact.__members__, UNSUPPORTED_VALUE=Impact.ORPHANED_DATA)
REVERTED = {
    "an unknown variant is skipped": ("new variant", [(type_changes, "Impact", SKIPPED_VARIANTS)]),
    "policies are not compared": ("tighter policy", [(access.Access, "stricter_than", nothing)]),
    "claims are not compared": (
        "renamed claim",
        [(module, "session_changes", nothing) for module in (access_findings, rollback_plan)]
        + [(comparison, "claim_differences", nothing)],
    ),
    "stored claims keep their names": ("renamed claim", [(StoredCallers, "read", unchanged)]),
    "loops are not compared": (
        "code after a loop",
        [(background_findings, "loop_obstacle", nothing)],
    ),
    "old rows are validated whole": ("tighter constraint", [(codecs, "unchanged_from", never)]),
    "migrations do not wait for `init`": ("way back", [(startup, "run_migrations", ungated)]),
    "defaults are compared by their names": (
        "renamed variant",
        [(type_changes.TypeChanges, "_keeps_default", same_text)],
    ),
    "withdrawn fields are orphans": ("optional field", [(Leftovers, "include", nothing)]),
    "a trial copy has no files": (
        "keys computed from files",
        [(FileStore, "borrow_from", nothing)],
    ),
    "files may become `versioned`": (
        "versioned files",
        [(file_changes, "_has_property", nothing), (file_layout, "with_contents_async", uncopied)],
    ),
}
"""The edit with which the law finds each fault, and the patches that bring the fault back."""


def _members_of(node_class):
    hints = get_type_hints(node_class)
    return [hints[name] for name in node_class.__annotations__]


def test_every_kind_of_declaration_is_judged_and_edited():
    kinds = set(get_args(Declaration))
    assert {get_args(member)[0] for member in _members_of(n.Module)} <= kinds
    assert all(isinstance(judges_of(kind), tuple) for kind in kinds)
    assert kinds <= {edit.kind for edit in EDITS}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "backend"),
    [
        ("new variant", "postgres"),
        ("tighter policy", "raft"),
        ("renamed claim", "single"),
        ("way back", "single"),
        ("keys computed from files", "single"),
    ],
)
def test_a_deploy_does_what_its_plan_has_said(edit, backend, request):
    server = request.getfixturevalue("postgres_server") if backend == "postgres" else None
    events = check_deploy_law(SEEDS[edit], backend, server)
    assert events["rolling deploys" if backend != "single" else "deploys with a restart"]


@pytest.mark.soak
@pytest.mark.parametrize("fault", REVERTED)
def test_the_law_finds_a_reverted_fix(fault, monkeypatch, postgres_server):
    edit, patches = REVERTED[fault]
    monkeypatch.setattr(deployments, "PATIENCE_SECONDS", 15)
    for patch in patches:
        monkeypatch.setattr(*patch)
    backend = "postgres" if "variant" in fault else "single"  # only that needs two nodes
    seeds = range(SEEDS[edit], 4 * len(EDITS), len(EDITS))
    with pytest.raises(AssertionError) as failure:
        list(map(partial(check_deploy_law, backend=backend, server=postgres_server), seeds))
    print(f"{fault}: {str(failure.value).strip().splitlines()[-1][:200]}")
