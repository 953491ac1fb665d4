"""The OpenAPI document and its page.

Read `openapi` first, then `api_docs`.
"""
