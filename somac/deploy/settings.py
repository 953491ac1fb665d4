"""The settings for deployment files, mostly derived from the program's `scale` sections."""

from __future__ import annotations

import re
from dataclasses import dataclass

from ..check.memory_budget import size_in_bytes
from ..codegen.package import package_name, project_name
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.scale_settings import scale_of

GRACE_SECONDS = 30
"""The time that in-flight requests get to finish, unless `[serve] grace` is set."""

HANDOVER_SECONDS = 30
"""Additional time to close connections, leave the cluster and close the database."""

DISK = "10Gi"
"""The disk size if `scale` declares none."""

_NAME_LENGTH = 40  # DNS allows 63 characters, including the suffixes we add


@dataclass(frozen=True, slots=True)
class DeploymentSpec:
    """Deployment settings.

    `name` is valid for hosts and images. Sizes are in Kubernetes notation (`512Mi`) or empty.
    """

    name: str
    package: str
    source: str
    description: str
    replicas: int
    cpu: int
    memory: str
    disk: str
    grace: int

    @property
    def stop(self) -> int:
        """The seconds between asking a node to stop and killing it."""
        return self.grace + HANDOVER_SECONDS


def deployment_spec(program: Program, manifest: Manifest, stem: str, source: str) -> DeploymentSpec:
    """Return a program's settings. Its cells share a process, so memory and disk are summed."""
    scales = [scale for cell in program.all_cells if (scale := scale_of(cell)) is not None]
    about = manifest.package
    name = about.name if about.declared else stem
    return DeploymentSpec(
        name=host_name(name),
        package=package_name(stem),
        source=source,
        description=(about.description or f"{project_name(name)}, a Soma program").split("\n")[0],
        replicas=max((int(scale.get("replicas", 1)) for scale in scales), default=1),
        cpu=max((int(scale.get("cpu", 0)) for scale in scales), default=0),
        memory=_size(sum(_bytes(scale.get("memory")) for scale in scales)),
        disk=_size(sum(_bytes(scale.get("disk")) for scale in scales)) or DISK,
        grace=round(manifest.serve.grace or GRACE_SECONDS),
    )


def host_name(text: str) -> str:
    """Convert `text` to a name that is valid for hosts, images and systemd units."""
    plain = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:_NAME_LENGTH].strip("-")
    return plain if plain[:1].isalpha() else f"soma-{plain}".strip("-")


def _bytes(value: int | str | None) -> int:
    return 0 if value is None else size_in_bytes(value) or 0


def _size(size: int) -> str:
    for unit, power in (("Gi", 3), ("Mi", 2), ("Ki", 1)):
        if size and size % 1024**power == 0:
            return f"{size // 1024**power}{unit}"
    return str(size) if size else ""
