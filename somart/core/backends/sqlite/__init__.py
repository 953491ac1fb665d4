"""The single-node backend: tables stored in one SQLite file."""
