"""The static verifier for a program's state machines, handlers and declarations."""

from .verify import verify

__all__ = ["verify"]
