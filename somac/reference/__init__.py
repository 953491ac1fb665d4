"""Reference documentation for every builtin in somac/frontend/builtins.py."""
