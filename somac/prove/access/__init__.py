"""Decides the access table: who can read and write each slot (design/access-proofs.md).

Read `table` first. `traced_memory`, `scans`, `tracer` and `traces` find the accesses of a
route. `standing` says who the caller is, `row_lemmas` and `queries` what is known about the data,
and `conditions` and `requirements` what an access requires.
"""
