"""Checks of state machines and their transitions."""
