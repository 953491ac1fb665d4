"""What the core uses to check a password."""

from .verification import verify_password

__all__ = ["verify_password"]
