"""Prepares, maintains, backs up and restores a database.

Read `catalog` first, then `maintenance` and `backup`.
"""
