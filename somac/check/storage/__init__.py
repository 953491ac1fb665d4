"""Checks of slots, schemas, migrations and sharding."""
