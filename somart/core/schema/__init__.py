"""The schema that is stored with the data, and its comparison with a program.

See design/schemas.md.
"""
