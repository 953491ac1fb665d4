"""What a compiled program declares: cells, schedules, queries and retry policies."""
