"""The settings for deployment files, mostly derived from the program's `scale` sections."""

import math
import re
import shlex
from dataclasses import dataclass, replace

from somart.core.base.limits import CACHE_LEAST, GRACE_SECONDS
from somart.core.base.units import SIZE_UNITS, format_exactly
from somart.core.http.auth.secrets import variables_in
from somart.core.protocols.wire.cluster_options import BUS_OFFSET, MAX_PORT

from ..codegen.package import package_name, project_name
from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.settings import setting_text
from ..frontend.program import Program, handlers_of, sections
from ..manifest import Manifest
from ..resolve.annotations.scale_settings import (
    is_shared,
    is_shared_slot,
    program_entries,
    scale_of,
    size_in_bytes,
)
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.code.bodies import all_bodies
from ..resolve.code.effects import effects_of

PRE_STOP_SECONDS = 5
"""How long a pod serves before it gets SIGTERM. Kubernetes counts this towards the grace period."""

READY_SECONDS = 600
"""How long a rollout waits for a node. A container that keeps restarting never fails by itself."""

HANDOVER_SECONDS = 30
"""Additional time to close connections, leave the cluster and close the database."""

DISK = "10Gi"
"""The disk size if `scale` declares none."""

PORT = 8080
"""The HTTP port, unless `[serve] port` names one."""

PROCESS_BYTES = 80 << 20
"""The memory that a node or a supervisor needs besides its cache."""

_SESSION_SECRET = "SOMA_SESSION_SECRET: String (required: 32 random characters, alike on all nodes)"
_NAME_LENGTH = 40  # DNS allows 63 characters, including the suffixes we add


@dataclass(frozen=True, slots=True)
class DeploymentSpec:
    """Deployment settings.

    `name` is valid for hosts and images. `source` is a shell word. `disk` is in Kubernetes
    notation (`10Gi`). `memory_bytes` is the limit for all processes together, or 0.
    """

    name: str
    package: str
    source: str
    description: str
    replicas: int
    cpu: int
    memory_bytes: int
    disk: str
    grace: int
    port: int
    has_websocket: bool
    declared_cache: int | None
    can_cluster: bool = False
    has_seeds: bool = False
    """Whether `soma.toml` names the seeds."""
    spare_nodes: int = 0
    """How many nodes of an embedded cluster can be down while all data stays available."""
    first_volume: str = ""
    """The Compose volume that an earlier deployment gave its first node, which has its data."""
    postgres: bool = False
    encrypted: bool = False
    """Whether nodes on PostgreSQL need a key file."""
    settings: tuple[str, ...] = ()
    """A description of each `setting` of the program."""
    generates_secret: bool = False
    """Whether the program starts sessions, and soma.toml names no secret for them."""
    proxies: tuple[str, ...] = ()
    """`[serve] trusted_proxies`."""

    @property
    def backend(self) -> str:
        """The `--backend` to build with. A single replica may still have a cluster's data."""
        if self.postgres:
            return "postgres"
        return "cluster" if self.can_cluster else "single"

    @property
    def stop(self) -> int:
        """The seconds between asking a node to stop and killing it."""
        return self.grace + HANDOVER_SECONDS

    @property
    def workers(self) -> int:
        """The processes per machine or pod on PostgreSQL. Each uses one core."""
        return max(1, self.cpu) if self.postgres else 1

    @property
    def memory(self) -> str:
        """The memory limit in Kubernetes notation (`512Mi`), or an empty string."""
        return _size(self.memory_bytes)

    @property
    def cache(self) -> str:
        """Each node's `--cache`, or an empty string if the program's own setting stands.

        Half of the spare memory is left for requests, ephemeral slots and the allocator's overhead.
        A declared cache may take three quarters.
        """
        spare, declared = self._spare_bytes, self.declared_cache
        if not self.memory_bytes or (declared and declared <= max(CACHE_LEAST, spare * 3 // 4)):
            return ""
        return f"{max(CACHE_LEAST, spare // 2) >> 20}MiB"

    @property
    def warnings(self) -> list[str]:
        """The ways in which the program's settings do not fit its memory limit or a rollout."""
        warnings = []
        if self.replicas > 1 and not (self.spare_nodes or self.postgres):
            warnings.append(
                "the service is interrupted while any node is replaced, and Kubernetes will not "
                "drain one: give `strong` cells 3 `replicas`, and sharded ones a `tolerance` of 1"
            )
        if self.memory_bytes and self._spare_bytes < CACHE_LEAST:
            warnings.append(
                f"the memory limit of {self.memory} may get the node killed: each process needs "
                f"about {_size(PROCESS_BYTES)} and a cache; raise `memory` in `scale`"
            )
        if self.declared_cache and self.cache:
            warnings.append(
                f"`[storage] cache` does not fit the memory limit of {self.memory}, so the files "
                f"pass --cache={self.cache}; lower it, or raise `memory` in `scale`"
            )
        return warnings

    @property
    def _spare_bytes(self) -> int:
        supervisor = PROCESS_BYTES if self.workers > 1 else 0
        return (self.memory_bytes - supervisor) // self.workers - PROCESS_BYTES


def deployment_spec(program: Program, manifest: Manifest, stem: str, source: str) -> DeploymentSpec:
    """Return a program's settings. Its cells share a process, so memory and disk are summed.

    Raises ValueError if there is no room for the ports that follow `[serve] port`.
    """
    of_cells = [scale for cell in program.all_cells if (scale := scale_of(cell)) is not None]
    scales = [*of_cells, {key: entry.value for key, entry in program_entries(program).items()}]
    about = manifest.package
    name = about.name if about.declared else stem
    description = about.description.strip() or f"{project_name(name)}, a Soma program"
    grace = manifest.serve.grace
    spec = DeploymentSpec(
        name=host_name(name),
        package=package_name(about.package_of(stem)),
        source=shlex.quote(f"./{source}" if source.startswith("-") else source),
        description=description.splitlines()[0],
        replicas=_replicas(scales),
        cpu=max((int(scale.get("cpu", 0)) for scale in scales), default=0),
        memory_bytes=sum(_bytes(scale.get("memory")) for scale in scales),
        disk=_size(sum(_bytes(scale.get("disk")) for scale in scales)) or DISK,
        grace=math.ceil(GRACE_SECONDS if grace is None else grace),
        port=manifest.serve.port or PORT,  # 0 picks a free port, which no probe would find
        has_websocket=any("ws" in handlers_of(cell) for cell in program.live),
        declared_cache=manifest.cache,
        settings=_settings(program, manifest),
        generates_secret=_starts_sessions(program, manifest) and not manifest.auth.secret,
        proxies=tuple(manifest.serve.proxies),
        can_cluster=backend_conflict(program, manifest, "cluster") is None,
        has_seeds=bool(manifest.cluster.seeds),
        spare_nodes=_spare_nodes(of_cells, manifest),
    )
    highest = MAX_PORT - BUS_OFFSET * spec.replicas  # Compose publishes two ports for each node
    if spec.port > highest:
        raise ValueError(f"nodes also use the ports after `[serve] port`: choose {highest} or less")
    return spec


def _spare_nodes(scales: list[dict[str, int | str]], manifest: Manifest) -> int:
    """Return the smallest reserve: of the nodes, the Raft voters, or the copies of a shard."""
    strong = [scale for scale in scales if scale.get("consistency", "strong") == "strong"]
    reserves = [_replicas(scales) - 1]
    reserves += [int(s.get("tolerance", 0)) for s in scales if "shard" in s and s not in strong]
    if strong:
        reserves.append((_replicas(strong) - 1) // 2)
    return min(reserves)


def _replicas(scales: list[dict[str, int | str]]) -> int:
    return max((int(scale.get("replicas", 1)) for scale in scales), default=1)


def _starts_sessions(program: Program, manifest: Manifest) -> bool:
    bodies = [*all_bodies(cell) for cell in program.live]
    operations = effects_of(program).in_bodies(bodies, Effect.ANY)
    return bool(manifest.login) or any(operation.name == "sign_in" for operation in operations)


def _settings(program: Program, manifest: Manifest) -> tuple[str, ...]:
    providers = (*manifest.oidc, *manifest.login.values())
    parts = filter(None, (manifest.auth, manifest.jwt, *providers, *manifest.webhooks.values()))
    names = variables_in({key: getattr(one, key) for key in type(one).kinds} for one in parts)
    referenced = (f"{name}: String (required by soma.toml)" for name in dict.fromkeys(names))
    return (*map(setting_text, program.settings.values()), *referenced)


def on_postgres(facts: DeploymentSpec, program: Program) -> DeploymentSpec:
    """Return the settings for stateless nodes. Raises ValueError if the program needs a disk."""
    if not any(is_shared(program, cell) for cell in program.all_cells):
        raise ValueError(
            "only cells with a `scale` section store their memory in PostgreSQL: "
            "add `scale { replicas: 2 }` to a cell"
        )
    encrypted = False
    for cell in program.all_cells:
        for slot in (*memory.slots for memory in sections(cell, n.Memory)):
            annotations = slot_annotations(program, slot)
            if is_shared_slot(program, cell, slot):
                encrypted |= annotations.encrypted
            elif annotations.persistent:
                raise ValueError(
                    f"slot '{cell.name}.{slot.name}' is stored on a node's disk, and stateless "
                    "nodes have none: remove `local`, or make it [ephemeral]"
                )
        is_local = cell.kind == "cell" and not is_shared(program, cell)
        if is_local and _has_states_or_jobs(program, cell):
            raise ValueError(
                f"the states and jobs of cell '{cell.name}' are stored on a node's disk, and "
                "stateless nodes have none: remove `local`"
            )
    settings = (*facts.settings, _SESSION_SECRET) if facts.generates_secret else facts.settings
    facts = replace(facts, postgres=True, encrypted=encrypted, settings=settings)
    return replace(facts, memory_bytes=facts.workers * facts.memory_bytes)


def _has_states_or_jobs(program: Program, cell: n.Cell) -> bool:
    enqueues = effects_of(program).in_bodies(all_bodies(cell), Effect.ENQUEUE)
    return bool(sections(cell, n.Machine) or enqueues)


def backend_conflict(program: Program, manifest: Manifest, backend: str) -> str | None:
    """Return why a program cannot run on a backend, or None if it can."""
    scales = [scale for cell in program.all_cells if (scale := scale_of(cell)) is not None]
    if backend == "single" and any(int(scale.get("replicas", 1)) > 1 for scale in scales):
        return "the program declares several replicas; use `--backend cluster` or `postgres`"
    needs_scale = backend == "cluster"
    if needs_scale and not scales:
        return "no cell has a `scale` section; add one, or use `--backend single`"
    return None


def host_name(text: str) -> str:
    """Convert `text` to a name that is valid for hosts, images and systemd units."""
    plain = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")[:_NAME_LENGTH].strip("-")
    return plain if plain[:1].isalpha() else f"soma-{plain}".strip("-")


def _bytes(value: int | str | None) -> int:
    return 0 if value is None else size_in_bytes(value) or 0


def _size(size: int) -> str:
    return format_exactly(size, SIZE_UNITS) if size else ""
