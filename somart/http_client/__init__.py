"""The builtins `http_get`, `http_post` and `http_request`, on httpx."""
