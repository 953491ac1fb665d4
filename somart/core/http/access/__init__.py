"""Decides who may call, how often, and what a stream may show.

Read `admission` first, then `authenticator` and `rate_limiter`.
"""
