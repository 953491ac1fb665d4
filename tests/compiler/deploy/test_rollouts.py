"""The generated rollouts stop at a broken node, and their grace periods and budgets add up."""

import json
import os
import re
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import yaml

from somac.cli import run_command
from somart.cluster import decommission
from somart.core.base import limits
from somart.core.bus import channel
from somart.postgres.workers import supervisor

STRONG = "replicas: 3, consistency: strong, tolerance: 1"

DOCKER = """#!/bin/sh
echo "$@" >> calls
case "$*" in *--wait*) ;; *) exit 0 ;; esac
for last; do :; done
case "$*" in *--no-recreate*) test -z "$UNREADY" ;; *) test "$last" != "$BROKEN" ;; esac
"""
"""A stand-in for `docker`, which fails if it is told to wait for a node that is not ready."""


def generate(folder: Path, kind: str, *scales: str, flags=(), manifest="") -> str:
    """Return the platform's main file for a program that has a cell for each `scale` section."""
    cells = (
        f"cell C{n} {{ memory {{ m: Map<Int, Int> [persistent] }}  scale {{ {scale} }}"
        f"  on f{n}() {{ m.set(1, 1) }} }}\n"
        for n, scale in enumerate(scales)
    )
    (folder / "app.cell").write_text("".join(cells))
    (folder / "soma.toml").write_text(f'[package]\nname = "app"\n{manifest}')
    assert run_command(["deploy", kind, str(folder / "app.cell"), *flags]) == 0
    name = {"docker": "Dockerfile", "systemd": "app.service"}.get(kind, f"{kind}.yaml")
    return (folder / name).read_text()


def specs_of(manifest: str) -> dict:
    return {item["kind"]: item["spec"] for item in yaml.safe_load_all(manifest)}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variables", "replaced"),
    [
        ({}, ["app-1", "app-2", "app-3"]),
        ({"BROKEN": "app-1"}, ["app-1"]),
        ({"BROKEN": "app-2"}, ["app-1", "app-2"]),
        ({"UNREADY": "app-3"}, []),
    ],
)
def test_the_compose_rollout_stops_at_the_first_broken_node(tmp_path, variables, replaced):
    (comment,) = re.findall(
        r"^#   \(.*?^#   \)$", generate(tmp_path, "compose", STRONG), re.M | re.S
    )
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)
    done = subprocess.run(
        ["/bin/sh", "-c", comment.replace("#", "")],
        cwd=tmp_path,
        env={"PATH": str(tmp_path), **variables},
        timeout=60,
    )
    calls = (tmp_path / "calls").read_text().splitlines()
    assert [call.split()[-1] for call in calls if "--build" in call] == replaced
    assert all("--wait-timeout" in call for call in calls)
    assert (done.returncode != 0) == bool(variables)


@pytest.mark.slow
@pytest.mark.parametrize("status", [200, 503])
def test_a_container_is_healthy_only_if_its_node_is_ready(tmp_path, status):
    class LiveNode(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status if self.path == "/__soma/ready" else 200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), LiveNode) as server:
        server.timeout, port = 60, server.server_port - 1000  # it stands for the metrics port
        image = generate(tmp_path, "docker", STRONG, manifest=f"[serve]\nport = {port}\n")
        (command,) = re.findall(r"^HEALTHCHECK .* CMD (.*)$", image, re.M)
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        proxied = {**os.environ, "http_proxy": "http://127.0.0.1:1", "no_proxy": ""}
        done = subprocess.run([sys.executable, *json.loads(command)[1:]], env=proxied, timeout=60)
        thread.join()
    assert done.returncode == (status != 200)


@pytest.mark.parametrize("flags", [(), ("--postgres",)])
@pytest.mark.parametrize("grace", [None, 90.5])
def test_no_platform_kills_a_node_that_is_shutting_down(tmp_path, flags, grace):
    member = 2 * limits.STOP_PURGE_SECONDS + decommission.TRANSFER_SECONDS
    member += decommission.FINAL_SEND_SECONDS + channel.FAREWELL_SECONDS
    handover = max(limits.RELEASE_SECONDS + member, supervisor.STOP_SECONDS)
    needed = (grace or limits.GRACE_SECONDS) + handover
    options = {"flags": flags, "manifest": f"[serve]\ngrace = {grace}\n" if grace else ""}

    unit = generate(tmp_path, "systemd", STRONG, **options)
    allowed = int(re.findall(r"^TimeoutStopSec=(\d+)$", unit, re.M)[0])
    assert allowed >= needed
    services = yaml.safe_load(generate(tmp_path, "compose", STRONG, **options))["services"]
    nodes = [service for service in services.values() if "build" in service]
    assert {node["stop_grace_period"] for node in nodes} == {f"{allowed}s"}
    specs = specs_of(generate(tmp_path, "kubernetes", STRONG, **options))
    pod = specs["Deployment" if flags else "StatefulSet"]["template"]["spec"]
    _, pre_stop = pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
    assert pod["terminationGracePeriodSeconds"] == int(pre_stop) + allowed


@pytest.mark.parametrize(
    ("scales", "budget"),
    [
        ([STRONG], 1),
        (["replicas: 2, consistency: strong"], 0),
        (["replicas: 2, consistency: eventual"], 1),
        (["replicas: 3, consistency: eventual, shard: m"], 0),
        (["replicas: 3, consistency: eventual, shard: m, tolerance: 1"], 1),
        (["replicas: 5, consistency: eventual", "replicas: 2, consistency: strong"], 0),
    ],
)
def test_a_drain_leaves_a_quorum_and_a_copy_of_each_key(tmp_path, capsys, scales, budget):
    specs = specs_of(generate(tmp_path, "kubernetes", *scales))
    assert specs["PodDisruptionBudget"]["maxUnavailable"] == budget
    assert ("will not drain" in capsys.readouterr().err) == (budget == 0)


@pytest.mark.parametrize("replicas", [1, 2, 3])
def test_a_drain_leaves_a_pod_on_postgres(tmp_path, replicas):
    specs = specs_of(
        generate(tmp_path, "kubernetes", f"replicas: {replicas}", flags=["--postgres"])
    )
    scaler, budget = specs["HorizontalPodAutoscaler"], specs["PodDisruptionBudget"]
    assert 0 < budget["maxUnavailable"] < scaler["minReplicas"] < scaler["maxReplicas"]


def test_a_first_start_does_not_wait_for_one_node_before_it_starts_the_next(tmp_path):
    manifest = generate(tmp_path, "kubernetes", STRONG)
    assert specs_of(manifest)["StatefulSet"]["podManagementPolicy"] == "Parallel"
    assert specs_of(manifest)["Service"]["publishNotReadyAddresses"] is True
    services = yaml.safe_load(generate(tmp_path, "compose", STRONG))["services"]
    assert not any("depends_on" in service for service in services.values())


def test_a_unit_of_a_cluster_requires_seeds(tmp_path):
    required = "${SOMA_SEEDS:?"
    assert required in generate(tmp_path, "systemd", STRONG)
    assert required not in generate(tmp_path, "systemd", "replicas: 1")
    declared = '[cluster]\nseeds = ["127.0.0.1:8080"]\n'
    assert required not in generate(tmp_path, "systemd", STRONG, manifest=declared)


@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1), (3, 5)])
def test_the_first_compose_node_keeps_its_volume_when_replicas_change(tmp_path, before, after):
    def volumes(replicas):
        file = yaml.safe_load(generate(tmp_path, "compose", f"replicas: {replicas}"))
        mounts = [service["volumes"][0].partition(":")[0] for service in file["services"].values()]
        assert mounts == list(file["volumes"])
        assert len(mounts) == replicas
        return mounts

    old = volumes(before)
    assert volumes(after)[: len(old)] == old[:after]


@pytest.mark.slow
@pytest.mark.parametrize(("ready", "is_applied"), [(3, True), (2, False)])
def test_the_kubernetes_rollout_begins_only_if_all_pods_are_ready(tmp_path, ready, is_applied):
    lines = generate(tmp_path, "kubernetes", STRONG).splitlines()
    first = next(at for at, line in enumerate(lines) if "kubectl wait" in line)
    kubectl = f"""kubectl() {{
        case "$*" in wait*readyReplicas}}={ready}\\ *) ;; wait*) return 1 ;; *) echo "$1" ;; esac
    }}"""
    script = "\n".join([kubectl, *(line.removeprefix("#") for line in lines[first : first + 2])])
    done = subprocess.run(["sh", "-c", script], capture_output=True, text=True)
    assert done.stdout.split() == (["apply", "rollout"] if is_applied else [])
    assert (done.returncode == 0) == is_applied
