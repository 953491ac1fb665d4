"""A node that stores its data in its own directory: its server backend, backup and restore."""
