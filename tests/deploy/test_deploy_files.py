"""The files of `soma deploy` are valid for their platforms, follow `scale` and can be edited."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from importlib import resources
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml

from somac.cli import run_command
from somac.deploy.settings import host_name

STRICT = json.loads((Path(__file__).parent / "kubernetes-1.33.json").read_text(encoding="utf-8"))
"""The Kubernetes schemas (`api/openapi-spec/swagger.json`) of the generated kinds, with unknown
fields forbidden as in `kubeconform -strict`.
"""

ALONE = "cell Notes { memory { notes: Map<String, String> [persistent] } on add(t: String) { t } }"
CLUSTER = """
cell Shop {
    memory { orders: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong, tolerance: 1, cpu: 2, memory: "1Gi", disk: "20Gi" }
    on add(id: String) { orders.set(id, 1) }
}
"""


@pytest.fixture(params=[ALONE, CLUSTER], ids=["one", "three"])
def folder(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    (tmp_path / "app.cell").write_text(request.param, encoding="utf-8")
    (tmp_path / "soma.toml").write_text('[package]\nname = "Corner_Shop"\n', encoding="utf-8")
    return tmp_path


def deploy(kind: str, folder: Path, *options: str) -> int:
    return run_command(["deploy", kind, str(folder / "app.cell"), *options])


def kubernetes(folder: Path) -> dict[str, Any]:
    assert deploy("kubernetes", folder) == 0
    text = (folder / "kubernetes.yaml").read_text(encoding="utf-8")
    return {f"{o['kind']} {o['metadata']['name']}": o for o in yaml.safe_load_all(text)}


@pytest.mark.slow
def test_compose_takes_its_file(folder: Path) -> None:
    assert deploy("compose", folder) == 0
    schemas = resources.files("check_jsonschema") / "builtin_schemas" / "vendor"
    schema = json.loads((schemas / "compose-spec.json").read_text(encoding="utf-8"))
    written = yaml.safe_load((folder / "compose.yaml").read_text(encoding="utf-8"))
    jsonschema.validate(written, schema)
    assert {"Dockerfile", ".dockerignore"} <= {path.name for path in folder.iterdir()}


@pytest.mark.slow
def test_kubernetes_takes_its_file(folder: Path) -> None:
    for written in kubernetes(folder).values():
        group, _, version = written["apiVersion"].rpartition("/")
        name = f"io.k8s.api.{group or 'core'}.{version}.{written['kind']}"
        jsonschema.validate(written, {"$ref": f"#/definitions/{name}", **STRICT})


@pytest.mark.slow
def test_the_schema_rejects_what_kubernetes_does(folder: Path) -> None:
    wrong = kubernetes(folder)["StatefulSet corner-shop"]
    wrong["spec"]["template"]["spec"]["containers"][0]["livenessProb"] = {}
    with pytest.raises(jsonschema.ValidationError, match="livenessProb"):
        jsonschema.validate(
            wrong, {"$ref": "#/definitions/io.k8s.api.apps.v1.StatefulSet", **STRICT}
        )


def test_scale_decides(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text(CLUSTER, encoding="utf-8")
    found = kubernetes(tmp_path)
    assert "PodDisruptionBudget app" in found
    spec = found["StatefulSet app"]["spec"]
    container = spec["template"]["spec"]["containers"][0]
    assert spec["replicas"] == 3
    assert container["resources"] == {
        "requests": {"cpu": 2, "memory": "1Gi"},
        "limits": {"memory": "1Gi"},
    }
    claim = spec["volumeClaimTemplates"][0]["spec"]
    assert claim["resources"]["requests"]["storage"] == "20Gi"
    seeds = next(e["value"] for e in container["env"] if e["name"] == "SOMA_SEEDS")
    assert seeds == "app-0.app-nodes:8080,app-1.app-nodes:8080,app-2.app-nodes:8080"


def test_systemd_takes_its_unit(folder: Path) -> None:
    if shutil.which("systemd-analyze") is None:
        pytest.skip("no systemd-analyze on this machine")
    assert deploy("systemd", folder) == 0
    unit = folder / "corner-shop.service"
    text = unit.read_text(encoding="utf-8")
    python = "/opt/corner-shop/bin/python"  # made by the commands in the file
    assert python in text
    unit.write_text(text.replace(python, sys.executable), encoding="utf-8")
    done = subprocess.run(
        ["systemd-analyze", "verify", str(unit)], capture_output=True, text=True, timeout=60
    )
    complaints = [line for line in done.stderr.splitlines() if unit.name in line]
    assert (done.returncode, complaints) == (0, []), done.stderr


def test_user_edits_are_kept(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "app.cell").write_text(ALONE, encoding="utf-8")
    assert deploy("docker", tmp_path) == 0
    assert deploy("docker", tmp_path) == 0
    file = tmp_path / "Dockerfile"
    written = file.read_text(encoding="utf-8")
    file.write_text(written.replace("python:3.13-slim", "python:3.12"), encoding="utf-8")
    capsys.readouterr()
    assert deploy("docker", tmp_path) == 1
    said = capsys.readouterr()
    assert f"kept      {file}" in said.out
    assert "--force" in said.err
    assert "python:3.12" in file.read_text(encoding="utf-8")
    assert deploy("docker", tmp_path, "--force") == 0
    assert file.read_text(encoding="utf-8") == written


def test_a_file_that_was_not_edited_follows_the_program(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text(CLUSTER, encoding="utf-8")
    kubernetes(tmp_path)
    text = CLUSTER.replace("replicas: 3", "replicas: 5")
    (tmp_path / "app.cell").write_text(text, encoding="utf-8")
    assert kubernetes(tmp_path)["StatefulSet app"]["spec"]["replicas"] == 5


@pytest.mark.parametrize(
    ("text", "name"),
    [("Café 24/7", "caf-24-7"), ("7up", "soma-7up"), ("_", "soma"), ("a" * 80, "a" * 40)],
)
def test_names_are_those_of_hosts(text: str, name: str) -> None:
    assert host_name(text) == name


def test_another_platform_is_a_usage_error(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text(ALONE, encoding="utf-8")
    assert deploy("nomad", tmp_path) == 2
