"""The regular expressions of `[native]` handlers, on the `regex` library."""
