"""Memory that is sharded over several PostgreSQL databases (design/postgres.md)."""
