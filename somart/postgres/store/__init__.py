"""The PostgreSQL backend (design/postgres.md).

Reading order, from the lowest layer up:

1. `connections/`: connections to the server, and how calls share them.
2. `layout/`: the tables and functions in the database, and the stored form of rows.
3. `sql_views/`: the read-only views for other tools.
4. `cached/`: ranges of rows, and what a node knows of them without a round trip.
5. `batches/`: finished transactions, merged into the arguments of one commit.
6. `reads/`: the reads of running handlers.
7. `statements/`: one statement for all reads of a handler.
8. `administration/`: prepares, maintains, backs up and restores a database.
9. `commits/`: sends batches to the database, and tells the other nodes.
10. `database` and `store`: the `Store` of a node.
"""
