"""Checks of names, calls and annotations."""
