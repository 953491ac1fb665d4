"""Checks of declared and inferred types."""
