"""The former name of `effects.describe_effects`."""

from .effects import describe_effects as effects

__all__ = ["effects"]
