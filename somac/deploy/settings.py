"""What files for running a program have to know of it: most of that stands in its `scale`."""

from __future__ import annotations

import re
from dataclasses import dataclass

from ..check.memory_budget import size_in_bytes
from ..codegen.package import package_name, project_name
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.scale_settings import scale_of

GRACE_SECONDS = 30
"""What requests have to finish, unless `[serve] grace` says otherwise."""

HANDOVER_SECONDS = 30
"""Beside it: the end of connections, the farewell to other nodes, the database."""

DISK = "10Gi"
"""Where `scale` says nothing of it."""

_NAME_LENGTH = 40  # 63 in DNS, with what is put behind it


@dataclass(frozen=True, slots=True)
class DeploymentSpec:
    """`name` is one for hosts and images; sizes are as Kubernetes has them (`512Mi`), or empty."""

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
        """Seconds between the wish to stop a node and its end by force."""
        return self.grace + HANDOVER_SECONDS


def deployment_spec(program: Program, manifest: Manifest, stem: str, source: str) -> DeploymentSpec:
    """Cells of a program run in one process: it needs what they need together."""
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
    """A name that hosts, images and units may have."""
    plain = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:_NAME_LENGTH].strip("-")
    return plain if plain[:1].isalpha() else f"soma-{plain}".strip("-")


def _bytes(value: int | str | None) -> int:
    return 0 if value is None else size_in_bytes(value) or 0


def _size(size: int) -> str:
    for unit, power in (("Gi", 3), ("Mi", 2), ("Ki", 1)):
        if size and size % 1024**power == 0:
            return f"{size // 1024**power}{unit}"
    return str(size) if size else ""
