"""Memory that is sharded over several PostgreSQL databases (decision 065)."""
