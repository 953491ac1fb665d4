"""The look that the dashboard, the support page and `/docs` share."""

from functools import cache
from pathlib import Path


@cache
def theme_style() -> str:
    """Return the CSS for colors, text, cards, tables and controls."""
    return Path(__file__).with_suffix(".css").read_text("utf-8")
