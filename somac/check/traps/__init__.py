"""Code that silently does something else than it reads."""
