"""Reads an existing SQL database, and writes a program for it (design/bulk.md)."""
