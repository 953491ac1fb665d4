"""What the core uses of bearer tokens."""

from .bearer_tokens import load_issuer, load_tokens

__all__ = ["load_issuer", "load_tokens"]
