"""Code that silently does something else than it reads, and what edition 2028 does about it."""
