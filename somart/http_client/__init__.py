"""The builtin `http_request`, on httpx."""
