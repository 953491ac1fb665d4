"""Conversion on read and write, and the fence against older versions (decision 067)."""
