"""Reference documentation for every builtin in somac/frontend/catalogue/builtins.py."""
