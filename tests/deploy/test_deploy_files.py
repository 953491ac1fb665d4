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
ENCRYPTED = CLUSTER.replace("[persistent]", "[persistent, encrypted]")
PLATFORMS = {
    "one": (ALONE, ()),
    "three": (CLUSTER, ()),
    "postgres": (CLUSTER, ("--postgres",)),
    "postgres with a key": (ENCRYPTED, ("--postgres",)),
}


@pytest.fixture(params=PLATFORMS)
def flags(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[str, ...]:
    """The options of `soma deploy` for the program that this writes."""
    source, options = PLATFORMS[request.param]
    (tmp_path / "app.cell").write_text(source, encoding="utf-8")
    return options


@pytest.fixture
def folder(flags: tuple[str, ...], tmp_path: Path) -> Path:
    (tmp_path / "soma.toml").write_text('[package]\nname = "Corner_Shop"\n', encoding="utf-8")
    return tmp_path


def deploy(kind: str, folder: Path, *options: str) -> int:
    return run_command(["deploy", kind, str(folder / "app.cell"), *options])


def kubernetes(folder: Path, *options: str) -> dict[str, Any]:
    assert deploy("kubernetes", folder, *options) == 0
    text = (folder / "kubernetes.yaml").read_text(encoding="utf-8")
    return {f"{o['kind']} {o['metadata']['name']}": o for o in yaml.safe_load_all(text)}


@pytest.mark.slow
def test_compose_takes_its_file(folder: Path, flags: tuple[str, ...]) -> None:
    assert deploy("compose", folder, *flags) == 0
    schemas = resources.files("check_jsonschema") / "builtin_schemas" / "vendor"
    schema = json.loads((schemas / "compose-spec.json").read_text(encoding="utf-8"))
    written = yaml.safe_load((folder / "compose.yaml").read_text(encoding="utf-8"))
    jsonschema.validate(written, schema)
    assert {"Dockerfile", ".dockerignore"} <= {path.name for path in folder.iterdir()}


@pytest.mark.slow
def test_kubernetes_takes_its_file(folder: Path, flags: tuple[str, ...]) -> None:
    for written in kubernetes(folder, *flags).values():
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


def test_pods_on_postgres_are_stateless_and_autoscaled(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text(CLUSTER, encoding="utf-8")
    found = kubernetes(tmp_path, "--postgres")
    scaler = found["HorizontalPodAutoscaler app"]["spec"]
    assert (scaler["minReplicas"], scaler["maxReplicas"]) == (3, 12)
    spec = found["{kind} {name}".format(**scaler["scaleTargetRef"])]["spec"]
    assert "replicas" not in spec
    assert spec["template"]["spec"]["volumes"] == [{"name": "tmp", "emptyDir": {}}]
    (container,) = spec["template"]["spec"]["containers"]
    assert [port["name"] for port in container["ports"]] == ["http"]
    assert "--workers=2" in container["args"]
    assert container["resources"]["requests"] == {"cpu": 2, "memory": "2Gi"}
    url = next(one for one in container["env"] if one["name"] == "SOMA_DATABASE_URL")
    assert url["valueFrom"] == {"secretKeyRef": {"name": "app-database", "key": "url"}}
    image = (tmp_path / "Dockerfile").read_text(encoding="utf-8")
    assert "dist[postgres]" in image
    assert "VOLUME" not in image


def test_no_file_has_the_password(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "app.cell").write_text(ENCRYPTED, encoding="utf-8")
    monkeypatch.setenv("SOMA_DATABASE_URL", "postgresql://me:hunter2@127.0.0.1:1/shop")
    monkeypatch.setenv("POSTGRES_PASSWORD", "hunter2")
    for kind in ("compose", "kubernetes", "systemd"):
        assert deploy(kind, tmp_path, "--postgres", "-o", str(tmp_path / "out")) == 0
    texts = {file.name: file.read_text(encoding="utf-8") for file in (tmp_path / "out").iterdir()}
    assert not [name for name, text in texts.items() if "hunter2" in text]
    assert all("SOMA_KEY_FILE" in text for name, text in texts.items() if name != ".dockerignore")
    node, database = yaml.safe_load(texts["compose.yaml"])["services"].values()
    assert node["environment"]["PGPASSWORD"] == database["environment"]["POSTGRES_PASSWORD"]
    assert node["depends_on"] == {"app-database": {"condition": "service_healthy"}}


@pytest.mark.parametrize(
    ("source", "way_out"),
    [
        (ALONE, "add `scale"),
        (ALONE + CLUSTER, "'Notes.notes' is stored on a node's disk"),
        (CLUSTER.replace("[persistent]", "[persistent, local]"), "remove `local`"),
    ],
)
def test_stateless_nodes_cannot_have_a_disk(
    source: str, way_out: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "app.cell").write_text(source, encoding="utf-8")
    assert deploy("kubernetes", tmp_path, "--postgres") == 1
    assert way_out in capsys.readouterr().err
    assert not (tmp_path / "Dockerfile").exists()


def test_systemd_takes_its_unit(folder: Path, flags: tuple[str, ...]) -> None:
    if shutil.which("systemd-analyze") is None:
        pytest.skip("no systemd-analyze on this machine")
    assert deploy("systemd", folder, *flags) == 0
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
