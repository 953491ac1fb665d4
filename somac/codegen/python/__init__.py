"""Writes Python: lines, expressions, literals, annotations and source maps.

Read `code_writer` first, then `py_expr`, `literals` and `templates`.
"""
