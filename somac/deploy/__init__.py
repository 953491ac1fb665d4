"""Generation of deployment files for Docker, Compose, Kubernetes and systemd."""

from .manifests import KINDS, WriteOutcome, files_for, with_existing_volume, write_generated
from .settings import DeploymentSpec, deployment_spec, on_postgres

__all__ = [
    "KINDS",
    "DeploymentSpec",
    "WriteOutcome",
    "deployment_spec",
    "files_for",
    "on_postgres",
    "with_existing_volume",
    "write_generated",
]
