"""Checks of special handlers and of misleading statements."""
