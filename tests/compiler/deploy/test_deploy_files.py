"""The files of `soma deploy` are valid for their platforms, follow `scale` and can be edited."""

import json
import os
import re
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml

from somac.cli import run_command
from somac.deploy.settings import host_name
from somac.resolve.annotations.scale_settings import size_in_bytes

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


def validate(written: dict[str, Any], name: str) -> None:
    """Unlike `jsonschema.validate`, this does not spend a second on checking the schema itself."""
    schema = {"$ref": f"#/definitions/{name}", **STRICT}
    jsonschema.validators.validator_for(schema)(schema).validate(written)


def pod_of(objects: dict[str, Any]) -> dict[str, Any]:
    (template,) = (one["spec"]["template"] for one in objects.values() if "template" in one["spec"])
    return template["spec"]


@cache
def compose_command() -> list[str]:
    for command in (["docker", "compose"], ["docker-compose"]):
        asked = [*command, "version"]
        if shutil.which(command[0]) and not subprocess.run(asked, capture_output=True).returncode:
            return command
    pytest.skip("needs the command `docker compose` or `docker-compose`")


def compose(folder: Path, *options: str) -> dict[str, Any]:
    """Return the services as Compose understands them. It needs no engine for that."""
    assert deploy("compose", folder, *options) == 0
    done = subprocess.run(
        [*compose_command(), "config", "--format=json"],
        cwd=folder,
        env={**os.environ, "POSTGRES_PASSWORD": "tea"},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (done.returncode, done.stderr) == (0, "")
    return json.loads(done.stdout)["services"]


def systemd(folder: Path, *options: str) -> dict[str, str]:
    """Return the settings of the unit, once systemd has accepted it."""
    if shutil.which("systemd-analyze") is None:
        pytest.skip("needs the command `systemd-analyze`")
    assert deploy("systemd", folder, *options) == 0
    (unit,) = (file for file in folder.glob("*.service") if not file.stem.endswith("-backup"))
    text = unit.read_text(encoding="utf-8")
    python = f"/opt/{unit.stem}/bin/python"  # made by the commands in the file
    assert python in text
    unit.write_text(text.replace(python, sys.executable), encoding="utf-8")
    done = subprocess.run(
        ["systemd-analyze", "verify", str(unit)],
        env={**os.environ, "SYSTEMD_LOG_LEVEL": "debug"},  # which prints the unit as it was read
        capture_output=True,
        text=True,
        timeout=60,
    )
    complaints = [line for line in done.stderr.splitlines() if line.startswith(f"{unit}:")]
    assert (done.returncode, complaints) == (0, [])
    settings: dict[str, str] = {}
    for name, value in re.findall(r"^\s+([\w ]+): (.*)$", done.stdout, re.M):
        settings[name] = f"{settings[name]}\n{value}" if name in settings else value
    return settings


@pytest.mark.slow
def test_compose_file_is_valid(folder: Path, flags: tuple[str, ...]) -> None:
    nodes = [service for service in compose(folder, *flags).values() if "build" in service]
    assert {node["image"] for node in nodes} == {"corner-shop"}
    assert {port["target"] for node in nodes for port in node["ports"]} == {8080}
    assert {"Dockerfile", ".dockerignore"} <= {path.name for path in folder.iterdir()}


@pytest.mark.slow
def test_kubernetes_manifest_is_valid(folder: Path, flags: tuple[str, ...]) -> None:
    for written in kubernetes(folder, *flags).values():
        group, _, version = written["apiVersion"].rpartition("/")
        name = f"io.k8s.api.{group or 'core'}.{version}.{written['kind']}"
        validate(written, name)


@pytest.mark.slow
def test_backup_pod_is_valid_and_gets_no_requests(folder: Path, flags: tuple[str, ...]) -> None:
    nodes = kubernetes(folder, *flags)
    claim, job = yaml.safe_load_all((folder / "kubernetes-backup.yaml").read_text())
    template = job["spec"]["jobTemplate"]["spec"]["template"]
    validate(claim, "io.k8s.api.core.v1.PersistentVolumeClaim")
    validate(template, "io.k8s.api.core.v1.PodTemplateSpec")
    assert template["metadata"]["labels"] != nodes["Service corner-shop"]["spec"]["selector"]
    assert template["spec"]["enableServiceLinks"] is pod_of(nodes)["enableServiceLinks"] is False


@pytest.mark.slow
def test_systemd_backup_units_are_valid(folder: Path, flags: tuple[str, ...]) -> None:
    systemd(folder, "--extras", *flags)
    units = [str(file) for file in folder.glob("*-backup.*")]
    assert len(units) == 2
    command = ["systemd-analyze", "verify", *units]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    complaints = [line for line in done.stderr.splitlines() if "-backup." in line]
    assert (len(units), done.returncode, complaints) == (2, 0, [])


@pytest.mark.slow
def test_schema_rejects_invalid_manifests(folder: Path) -> None:
    wrong = kubernetes(folder)["StatefulSet corner-shop"]
    wrong["spec"]["template"]["spec"]["containers"][0]["livenessProb"] = {}
    with pytest.raises(jsonschema.ValidationError, match="livenessProb"):
        validate(wrong, "io.k8s.api.apps.v1.StatefulSet")


def test_scale_section_determines_resources(tmp_path: Path) -> None:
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
    assert (scaler["minReplicas"], scaler["maxReplicas"]) == (3, 4)
    spec = found["{kind} {name}".format(**scaler["scaleTargetRef"])]["spec"]
    assert "replicas" not in spec
    assert spec["template"]["spec"]["volumes"] == [{"name": "tmp", "emptyDir": {}}]
    (container,) = spec["template"]["spec"]["containers"]
    assert [port["name"] for port in container["ports"]] == ["http", "metrics"]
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
        assert deploy(kind, tmp_path, "--postgres", "--extras", "-o", str(tmp_path / "out")) == 0
    texts = {file.name: file.read_text(encoding="utf-8") for file in (tmp_path / "out").iterdir()}
    assert not [name for name, text in texts.items() if "hunter2" in text]
    without_key = {name for name, text in texts.items() if "SOMA_KEY_FILE" not in text}
    assert without_key == {".dockerignore", "app-backup.timer", "prometheus-rules.yaml"}
    node, database = yaml.safe_load(texts["compose.yaml"])["services"].values()
    assert node["environment"]["PGPASSWORD"] == database["environment"]["POSTGRES_PASSWORD"]
    assert node["depends_on"] == {"app-database": {"condition": "service_healthy"}}


@pytest.mark.parametrize(
    ("source", "remedy"),
    [
        (
            ALONE.replace("Notes", "Notes [local]") + CLUSTER,
            "'Notes.notes' is stored on a node's disk",
        ),
        (CLUSTER.replace("[persistent]", "[persistent, local]"), "remove `local`"),
    ],
)
def test_stateless_nodes_cannot_have_a_disk(
    source: str, remedy: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "app.cell").write_text(source, encoding="utf-8")
    assert deploy("kubernetes", tmp_path, "--postgres") == 1
    assert remedy in capsys.readouterr().err
    assert not (tmp_path / "Dockerfile").exists()


@pytest.mark.slow
def test_systemd_unit_is_valid(folder: Path, flags: tuple[str, ...]) -> None:
    unit = systemd(folder, *flags)
    assert (unit["KillMode"], unit["KillSignal"]) == ("mixed", "SIGTERM")
    assert unit["TimeoutStopSec"] == "1min"


@pytest.mark.slow
@pytest.mark.parametrize("port", [9000, pytest.param(80, marks=pytest.mark.soak)])
def test_all_files_use_the_programs_port(folder: Path, flags: tuple[str, ...], port: int) -> None:
    source = folder / "app.cell"
    source.write_text(source.read_text().replace("on add", "on ws(text: String) { text } on add"))
    (folder / "soma.toml").write_text(f'[package]\nname = "shop"\n[serve]\nport = {port}\n')
    mapped = [one for node in compose(folder, *flags).values() for one in node.get("ports", ())]
    assert {one["target"] for one in mapped} == {port, port + 1}
    assert len({one["published"] for one in mapped}) == len(mapped)
    pod = pod_of(kubernetes(folder, *flags))
    ports = {one["name"]: one["containerPort"] for one in pod["containers"][0]["ports"]}
    bus = {} if flags else {"bus": port + 2}
    assert ports == {"http": port, "websocket": port + 1, "metrics": port + 1000, **bus}
    unit = systemd(folder, *flags)
    assert f"--port {port} " in unit["Command Line"]
    assert ("sysctls" in pod["securityContext"]) == ("AmbientCapabilities" in unit) == (port == 80)
    assert re.search(rf"ENTRYPOINT .*--port\W+{port}\b", (folder / "Dockerfile").read_text())
    assert not [file.name for file in folder.iterdir() if re.search(r"\b808\d", file.read_text())]


def test_port_too_high_for_the_bus_is_rejected(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "app.cell").write_text(ALONE)
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n[serve]\nport = 65535\n')
    assert deploy("docker", tmp_path) == 1
    assert "choose 65533 or less" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scale", "options", "limit", "cache"),
    [
        ('replicas: 1, memory: "256Mi"', (), 256 << 20, "88MiB"),
        ('replicas: 3, memory: "500M"', (), 500_000_000, "198MiB"),
        ('replicas: 3, cpu: 4, memory: "1Gi"', ("--postgres",), 4 << 30, "462MiB"),
    ],
)
def test_the_cache_fits_the_memory_limit(scale, options, limit, cache, tmp_path) -> None:
    (tmp_path / "app.cell").write_text(f"cell A {{ scale {{ {scale} }} on f() {{ 1 }} }}")
    for node in (one for one in compose(tmp_path, *options).values() if "build" in one):
        assert (int(node["mem_limit"]), node["command"][-1]) == (limit, f"--cache={cache}")
    (container,) = pod_of(kubernetes(tmp_path, *options))["containers"]
    assert size_in_bytes(container["resources"]["limits"]["memory"]) == limit
    assert f"--cache={cache}" in container["args"]
    unit = systemd(tmp_path, *options)
    assert int(unit["MemoryMax"]) == limit
    assert f"--cache {cache} " in unit["Command Line"]


@pytest.mark.parametrize(
    ("memory", "declared", "passed", "warning"),
    [
        ("256Mi", "100MiB", [], ""),
        ("256Mi", "1GiB", ["--cache=88MiB"], "`[storage] cache` does not fit"),
        ("64Mi", "2MiB", ["--cache=1MiB"], "may get the node killed"),
    ],
)
def test_declared_cache_is_used_if_it_fits(memory, declared, passed, warning, tmp_path, capsys):
    (tmp_path / "app.cell").write_text(CLUSTER.replace("1Gi", memory))
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "a"\n[storage]\ncache = "{declared}"\n')
    (container,) = pod_of(kubernetes(tmp_path))["containers"]
    assert [word for word in container["args"] if word.startswith("--cache")] == passed
    said = capsys.readouterr().err
    assert warning in said if warning else not said


@pytest.mark.slow
@pytest.mark.parametrize("name", ["no", pytest.param("x-ray", marks=pytest.mark.soak)])
def test_names_and_descriptions_are_escaped(
    name: str, folder: Path, flags: tuple[str, ...]
) -> None:
    description = "100% of $HOME\tin D:\\"
    about = f"name = '{name}'\ndescription = {json.dumps(description)}"
    (folder / "soma.toml").write_text(f"[package]\n{about}\n")
    assert {one["image"] for one in compose(folder, *flags).values() if "build" in one} == {name}
    for written in kubernetes(folder, *flags).values():
        assert written["metadata"]["labels"] == {"app": name}
        assert not re.search(r'"(app|name)": false', json.dumps(written))
    unit = systemd(folder, *flags)
    assert unit["Description"] == "100% of $HOME in D:\\\\"
    assert "network-online.target" in unit["Wants"]


def test_the_build_command_in_a_comment_finds_the_source(tmp_path: Path) -> None:
    for name, word in (("my $app.cell", "'../my $app.cell'"), ("a\nUSER 0.cell", "'../a USER")):
        (tmp_path / name).write_text(ALONE)
        out = tmp_path / "out"
        assert run_command(["deploy", "docker", str(tmp_path / name), "-o", str(out)]) == 0
        assert f"#   soma build {word}" in (out / "Dockerfile").read_text()


def test_user_edits_are_kept(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "app.cell").write_text(ALONE, encoding="utf-8")
    assert deploy("docker", tmp_path) == 0
    assert deploy("docker", tmp_path) == 0
    file = tmp_path / "Dockerfile"
    written = file.read_text(encoding="utf-8")
    file.write_text(written.replace("python:3.15-slim", "python:3.15-alpine"), encoding="utf-8")
    capsys.readouterr()
    assert deploy("docker", tmp_path) == 1
    said = capsys.readouterr()
    assert f"kept      {file}" in said.out
    assert "--force" in said.err
    assert "python:3.15-alpine" in file.read_text(encoding="utf-8")
    assert deploy("docker", tmp_path, "--force") == 0
    assert file.read_text(encoding="utf-8") == written


def test_unedited_file_is_regenerated(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text(CLUSTER, encoding="utf-8")
    kubernetes(tmp_path)
    text = CLUSTER.replace("replicas: 3", "replicas: 5")
    (tmp_path / "app.cell").write_text(text, encoding="utf-8")
    assert kubernetes(tmp_path)["StatefulSet app"]["spec"]["replicas"] == 5


@pytest.mark.parametrize(
    ("text", "name"),
    [("Café 24/7", "caf-24-7"), ("7up", "soma-7up"), ("_", "soma"), ("a" * 80, "a" * 40)],
)
def test_names_are_valid_hostnames(text: str, name: str) -> None:
    assert host_name(text) == name


def test_unknown_platform_is_a_usage_error(tmp_path: Path) -> None:
    (tmp_path / "app.cell").write_text(ALONE, encoding="utf-8")
    assert deploy("nomad", tmp_path) == 2


@pytest.mark.parametrize(
    ("declared", "in_container", "on_machine"),
    [
        ("", "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16", "127.0.0.1,::1"),
        ('"127.0.0.1"', "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16", "127.0.0.1"),
        ('"10.1.2.3"', "10.1.2.3", "10.1.2.3"),
    ],
)
def test_the_files_trust_their_proxy(folder, flags, declared, in_container, on_machine) -> None:
    with (folder / "soma.toml").open("a") as manifest:
        manifest.write(f"[serve]\ntrusted_proxies = [{declared}]\n")
    (container,) = pod_of(kubernetes(folder, *flags))["containers"]
    lists = [entry["value"] for entry in container["env"] if "PROXIES" in entry["name"]]
    assert deploy("compose", folder, *flags) == 0
    services = yaml.safe_load((folder / "compose.yaml").read_text())["services"].values()
    lists += [node["environment"]["SOMA_TRUSTED_PROXIES"] for node in services if "build" in node]
    assert set(lists) == {in_container}
    assert deploy("systemd", folder, *flags) == 0
    (unit,) = folder.glob("*.service")
    assert f"\nEnvironment=SOMA_TRUSTED_PROXIES={on_machine}\n" in unit.read_text()
