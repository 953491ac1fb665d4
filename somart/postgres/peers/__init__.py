"""Links between the nodes of one database, for contended calls and commit hints.

See design/postgres.md.
"""
