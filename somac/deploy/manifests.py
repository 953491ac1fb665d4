"""The deployment files for each platform, rendered from templates."""

from __future__ import annotations

from dataclasses import asdict

from somart.protocols.wire.cluster_options import BUS_OFFSET

from ..codegen.templates import render
from .settings import DeploymentSpec

DOCKER, COMPOSE, KUBERNETES, SYSTEMD = "docker", "compose", "kubernetes", "systemd"
KINDS = (DOCKER, COMPOSE, KUBERNETES, SYSTEMD)

_IMAGE = {"Dockerfile": "Dockerfile", ".dockerignore": "dockerignore"}
_FIRST_UNPRIVILEGED_PORT = 1024


def files_for(kind: str, facts: DeploymentSpec) -> dict[str, str]:
    """Return each file's content by name. Compose and Kubernetes include the image's files."""
    if kind == SYSTEMD:
        return {f"{facts.name}.service": _render_template("service", facts, [])}
    first = 1 if kind == COMPOSE else 0  # a StatefulSet counts from 0
    nodes = [f"{facts.name}-{first + index}" for index in range(facts.replicas)]
    wanted = dict(_IMAGE)
    if kind != DOCKER:
        wanted[f"{kind}.yaml"] = f"{kind}-postgres.yaml" if facts.postgres else f"{kind}.yaml"
    return {name: _render_template(template, facts, nodes) for name, template in wanted.items()}


def _render_template(template: str, facts: DeploymentSpec, nodes: list[str]) -> str:
    derived = {
        "backend": facts.backend,
        "stop": facts.stop,
        "workers": facts.workers,
        "nodes": nodes,
        "cache": facts.cache,
        "memory": facts.memory,
        "memory_limit": facts.memory.removesuffix("i"),  # for Docker and systemd, M is 2**20
        "bus_port": facts.port + BUS_OFFSET,
        "websocket_port": facts.port + 1 if facts.has_websocket else None,
        "is_privileged": facts.port < _FIRST_UNPRIVILEGED_PORT,
    }
    return render(f"deploy/{template}.j2", **asdict(facts), **derived)
