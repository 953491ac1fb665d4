"""The checks that fill the report.

Read `graph_checks` first, then `temporal` and `replica_safety`.
"""
