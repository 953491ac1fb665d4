"""Handlers implemented as Python functions (design/jobs.md)."""
