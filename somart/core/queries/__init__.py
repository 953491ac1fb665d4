"""The execution of queries: ranges, joins, read policies, sorts and aggregates."""
