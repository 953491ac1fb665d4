"""Shared fixtures for the frontend tests."""

import pytest

from tests.compiler.frontend.frontend_snippets import body_of, expr_of, parse_text

__all__ = ["body_of", "expr_of", "parse_text"]


@pytest.fixture(scope="session", autouse=True)
def _grammar_is_built() -> None:
    """Build the grammar up front, so that its cost is not charged to one test."""
    parse_text("cell A { }")
