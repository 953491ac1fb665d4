"""The deployment files for each platform, rendered from templates."""

import re
from dataclasses import asdict, replace
from enum import Enum
from hashlib import sha256
from ipaddress import ip_network
from pathlib import Path

from somart.core.node.options import MAX_PORT
from somart.core.protocols.wire.cluster_options import BUS_OFFSET

from ..codegen.python.templates import render
from .settings import PRE_STOP_SECONDS, READY_SECONDS, DeploymentSpec

DOCKER, COMPOSE, KUBERNETES, SYSTEMD = "docker", "compose", "kubernetes", "systemd"
KINDS = (DOCKER, COMPOSE, KUBERNETES, SYSTEMD)

_IMAGE = {"Dockerfile": "Dockerfile", ".dockerignore": "dockerignore"}
_ALERTS = "prometheus-rules.yaml"
_FIRST_UNPRIVILEGED_PORT = 1024
_PRIVATE_NETWORKS = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")
_METRICS_OFFSET = 1000
"""The ports right after the HTTP port are those of WebSocket, the bus and each worker."""


def files_for(kind: str, facts: DeploymentSpec, extras: bool = False) -> dict[str, str]:
    """Return each file's content by name. Compose and Kubernetes include the image's files.

    Except on Kubernetes, the files for alerts and backups are `extras`, because scripts install
    all that the other platforms' folders have.
    """
    first = 1 if kind == COMPOSE else 0  # a StatefulSet counts from 0
    nodes = [f"{facts.name}-{first + index}" for index in range(facts.replicas)]
    wanted = {f"{facts.name}.service": "service"} if kind == SYSTEMD else dict(_IMAGE)
    if kind in (COMPOSE, KUBERNETES):
        wanted[f"{kind}.yaml"] = f"{kind}-postgres.yaml" if facts.postgres else f"{kind}.yaml"
    if kind == KUBERNETES:
        wanted["kubernetes-backup.yaml"] = "kubernetes-backup.yaml"
    if kind == SYSTEMD and extras:
        wanted |= {f"{facts.name}-{unit}": unit for unit in ("backup.service", "backup.timer")}
    if kind == KUBERNETES or extras:
        wanted[_ALERTS] = _ALERTS
    return {name: _render_template(template, facts, nodes) for name, template in wanted.items()}


def _render_template(template: str, facts: DeploymentSpec, nodes: list[str]) -> str:
    derived = {
        "backend": facts.backend,
        "stop": facts.stop,
        "pre_stop": PRE_STOP_SECONDS,
        "ready_seconds": READY_SECONDS,
        "wait": f"--wait --wait-timeout {READY_SECONDS}",
        "workers": facts.workers,
        "nodes": nodes,
        "cache": facts.cache,
        "memory": facts.memory,
        "memory_limit": facts.memory.removesuffix("i"),  # for Docker and systemd, M is 2**20
        "metrics_port": _metrics_port(facts.port),
        "bus_port": facts.port + BUS_OFFSET,
        "websocket_port": facts.port + 1 if facts.has_websocket else None,
        "local_proxies": ",".join(facts.proxies or ("127.0.0.1", "::1")),
        "private_proxies": ",".join(_proxies_of_containers(facts.proxies)),
        "is_privileged": facts.port < _FIRST_UNPRIVILEGED_PORT,
    }
    return render(f"deploy/{template}.j2", **asdict(facts), **derived)


def _proxies_of_containers(declared: tuple[str, ...]) -> tuple[str, ...]:
    """Return the declared proxies, unless they are all on loopback, which no container sees."""
    is_visible = any(not ip_network(proxy, strict=False).is_loopback for proxy in declared)
    return declared if is_visible else _PRIVATE_NETWORKS


def _metrics_port(port: int) -> int:
    above = port + _METRICS_OFFSET
    return above if above <= MAX_PORT else port - _METRICS_OFFSET


# --- Writing without overwriting a user's edits ---------------------------------------------------
# The last line of each file is a comment with a digest of the content above it.

_MARK = re.compile(r"# soma deploy ([0-9a-f]{16}): [^\n]*\n\Z")
_ADVICE = "checksum; edited files are not overwritten"


class WriteOutcome(Enum):
    """The result of writing a generated file."""

    WRITTEN = "written"
    SAME = "unchanged"
    KEPT = "kept"


def write_generated(path: Path, text: str, force: bool) -> WriteOutcome:
    """Write a file unless a user created or edited it and `force` is false. Raises OSError."""
    wanted = f"{text}# soma deploy {_digest(text)}: {_ADVICE}\n"
    try:
        found = path.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        found = None
    if found == wanted:
        return WriteOutcome.SAME
    if found is not None and not force and not is_unmodified(found):
        return WriteOutcome.KEPT
    path.write_text(wanted, encoding="utf-8", newline="\n")
    return WriteOutcome.WRITTEN


def is_unmodified(text: str) -> bool:
    """Return whether `text` is unchanged since `write_generated` wrote it."""
    mark = _MARK.search(text)
    return mark is not None and mark[1] == _digest(text[: mark.start()])


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:16]


def with_existing_volume(facts: DeploymentSpec, folder: Path) -> DeploymentSpec:
    """Keep the first volume of the `compose.yaml` in `folder`, whatever `replicas` is now."""
    try:
        text = (folder / "compose.yaml").read_text("utf-8", "replace")
    except FileNotFoundError, NotADirectoryError:
        return facts
    mounted = re.search(r'^ +volumes: \["([\w.-]+):/data"\]', text, re.MULTILINE)
    return replace(facts, first_volume=mounted[1]) if mounted else facts
