"""What the core uses of the login through a provider."""

from .code_flow import CodeFlow
from .pages import LoginPages

__all__ = ["CodeFlow", "LoginPages"]
