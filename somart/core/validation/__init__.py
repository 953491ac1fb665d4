"""Validation of external input against the types that the program declares."""
