"""Soma's tests. The Tests section of docs/architecture.md describes the folders."""
