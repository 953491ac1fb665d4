"""The declarations of a compiled program: cells, schedules, queries and retry policies."""
