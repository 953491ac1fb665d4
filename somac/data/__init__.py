"""Tools for stored data: migration checks, dry runs and export."""
