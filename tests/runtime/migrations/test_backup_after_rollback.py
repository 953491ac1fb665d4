"""A law: a rollback takes no row from a member's backup, and decrypts none."""

import json
import shutil
from collections import Counter

import pytest

from somac.cli import run_command
from somart.core.base import limits
from tests.runtime.migrations.deploy_law import SHORTER_SECONDS, compiled
from tests.runtime.migrations.deployments import Deployment, request, wait_for
from tests.runtime.migrations.version_pairs import MANIFEST_END, SCALE

pytestmark = pytest.mark.slow

MANIFEST = f'[package]\nname = "shop"\n{MANIFEST_END}'
OLD = f"""cell Shop {{ {SCALE}
    memory {{ approved: Map<String, Bool> [persistent] }}
    on ping() {{ 1 }}
}}"""
NEW = f"""cell Shop {{ {SCALE}
    memory {{
        approved: Map<String, Bool> [persistent]
        accounts: Map<String, String> [persistent, encrypted]
        seen: Map<String, Int> [persistent, local]
    }}
    on put(file: File) [PUT "/claim", max_body("1MiB")] {{
        accounts.set("a", "a secret")
        claim("a", file)
    }}
    on see() [POST "/see"] {{ seen.set("a", 1) }}
    on show() [GET "/show"] {{ [accounts["a"], get_status("a")] }}
    workflow claim(id: String, file: File) {{
        step waiting: until approved.has(id)
        print(file.name)
    }}
}}
cell Views {{
    scale {{ replicas: 3, consistency: eventual }}
    memory {{
        views: Map<String, Int> [persistent]
        visitors: List<String> [persistent]
    }}
    on view() [POST "/view"] {{
        for page in ["a", "b", "c"] {{ views.set(page, 7) }}
        views.delete("a")
        visitors.append("ann")
    }}
    on viewed() [GET "/viewed"] {{ [views.keys, visitors.list] }}
}}"""


@pytest.fixture
def deployment(tmp_path, monkeypatch):
    for name, seconds in SHORTER_SECONDS.items():
        monkeypatch.setattr(limits, name, seconds)
    nodes = Deployment("raft", tmp_path, "")
    yield nodes
    nodes.stop(range(3))


def backed_up(port, file):
    """Return the live rows of the cells and of their files, with types and versions."""
    assert run_command(["backup", f"127.0.0.1:{port}", "-o", str(file)]) == 0
    assert "a secret" not in file.read_text()
    header, *lines, _ = map(json.loads, file.read_text().splitlines())
    rows = ((*header["tables"][line[0]][:3], *line[1:]) for line in lines if line[2] is not None)
    described = Counter()
    for name, log, textual, key, _, kind, _, _, version in rows:
        if name.startswith(("Shop.", "Views.", "#files", "#chunks")):
            stable_key = "" if name.endswith("#shelves") else key  # a bucket's key has a time
            described[name, log, stable_key, kind == "sealed", key if textual else version] += 1
    return described


def test_a_member_that_joins_after_a_rollback_encrypts_the_newer_rows(deployment, tmp_path):
    old, new = (compiled(MANIFEST + source) for source in (OLD, NEW))
    port, joiner, last = deployment.ports
    assert not deployment.replace(old, [0])
    assert not deployment.replace(new, [0])
    wait_for(lambda: request(port, "/claim", b"tea")[0] == 200, deployment.logs)
    assert not deployment.replace(old, [0])
    for number, own_port in ((1, joiner), (2, last)):
        assert not deployment.start(old, [number])
        rows = backed_up(own_port, tmp_path / f"{number}.json")
        assert [is_sealed for name, _, _, is_sealed, _ in rows if name == "Shop.accounts"] == [True]
    assert not deployment.replace(new, [0, 1, 2])
    assert request(last, "/show")[1] == ["a secret", "waiting"]


def test_a_members_backup_keeps_what_only_the_newer_version_declares(deployment, tmp_path):
    old, new = (compiled(MANIFEST + source) for source in (OLD, NEW))
    port, joiner = deployment.ports[:2]
    assert not deployment.replace(old, [0])
    assert not deployment.replace(new, [0])
    wait_for(lambda: request(port, "/claim", b"tea")[0] == 200, deployment.logs)
    assert [request(port, path, {})[0] for path in ("/see", "/view")] == [200, 200]
    before = backed_up(port, tmp_path / "before.json")
    assert not deployment.replace(old, [0])
    assert backed_up(port, tmp_path / "after.json") == before

    deployment.stop([0])
    (data := tmp_path / "node0").rename(tmp_path / "lost")
    assert run_command(["restore", str(tmp_path / "after.json"), "--data", str(data)]) == 0
    (tmp_path / "node1").mkdir()
    for folder in (data, tmp_path / "node1"):
        shutil.copy(tmp_path / "lost" / "soma.key", folder)
    assert not deployment.start(old, [0])
    assert not deployment.start(old, [1])
    assert not deployment.replace(new, [0, 1])
    assert request(joiner, "/show")[1] == ["a secret", "waiting"]
    wait_for(lambda: request(joiner, "/viewed")[1] == [["b", "c"], ["ann"]], deployment.logs)
