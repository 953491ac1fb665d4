"""Runs handlers as transactions on a backend."""
