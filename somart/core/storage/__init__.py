"""The storage interface between transactions and backends, and the data that crosses it."""
