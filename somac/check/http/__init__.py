"""Checks of routes, authentication and HTML."""
