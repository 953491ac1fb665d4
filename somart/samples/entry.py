"""What the `soma` command uses to draw arguments and settings."""

from .constrained_values import constrained_file, constrained_scalar
from .random_arguments import ArgumentGenerator, IdentifierPool
from .sample_settings import with_sample_settings

__all__ = [
    "ArgumentGenerator",
    "IdentifierPool",
    "constrained_file",
    "constrained_scalar",
    "with_sample_settings",
]
