"""What the core uses of regular expressions: three builtins."""

from .patterns import regex_count, regex_match, regex_replace

__all__ = ["regex_count", "regex_match", "regex_replace"]
