"""The tables and functions in the database, and the stored form of rows.

Read `schema` first, then `table`.
"""
