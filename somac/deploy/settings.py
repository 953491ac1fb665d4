"""The settings for deployment files, mostly derived from the program's `scale` sections."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from ..check.memory_budget import size_in_bytes
from ..check.slot_properties import implied_properties, property_table
from ..codegen.package import package_name, project_name
from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..manifest import Manifest
from ..resolve.scale_settings import is_replicated, scale_of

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
    postgres: bool = False
    encrypted: bool = False
    """Whether nodes on PostgreSQL need a key file."""

    @property
    def stop(self) -> int:
        """The seconds between asking a node to stop and killing it."""
        return self.grace + HANDOVER_SECONDS

    @property
    def workers(self) -> int:
        """The processes per machine or pod on PostgreSQL. Each uses one core."""
        return max(1, self.cpu)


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
        memory=_size(_memory_bytes(program)),
        disk=_size(sum(_bytes(scale.get("disk")) for scale in scales)) or DISK,
        grace=round(manifest.serve.grace or GRACE_SECONDS),
    )


def on_postgres(facts: DeploymentSpec, program: Program) -> DeploymentSpec:
    """Return the settings for stateless nodes. Raises ValueError if the program needs a disk."""
    if all(scale_of(cell) is None for cell in program.all_cells):
        raise ValueError(
            "only cells with a `scale` section store their memory in PostgreSQL: "
            "add `scale { replicas: 2 }` to a cell"
        )
    properties, encrypted = property_table(program), False
    for cell in program.all_cells:
        for slot in (slot for memory in sections(cell, n.Memory) for slot in memory.slots):
            names = {*(p.name for p in slot.properties), *implied_properties(slot, properties)}
            if is_replicated(cell, names):
                encrypted |= "encrypted" in names
            elif "persistent" in names:
                way_out = "remove `local`" if "local" in names else "give its cell `scale`"
                raise ValueError(
                    f"slot '{cell.name}.{slot.name}' is stored on a node's disk, and stateless "
                    f"nodes have none: {way_out}, or make it [ephemeral]"
                )
    memory = _size(facts.workers * _memory_bytes(program))
    return replace(facts, postgres=True, encrypted=encrypted, memory=memory)


def _memory_bytes(program: Program) -> int:
    return sum(_bytes((scale_of(cell) or {}).get("memory")) for cell in program.all_cells)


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
