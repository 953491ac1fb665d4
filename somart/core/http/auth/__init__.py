"""Authentication primitives, independent of HTTP: passwords, API keys, sessions and signatures.

Read `credentials` first, then `sessions` and `api_keys`.
"""
