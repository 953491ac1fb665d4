"""Decides who may call, how often, and what a stream may show.

Read `admission` first, with `exchange`, then `credential_check`, `session_confirmation` and
`authenticator`.
"""
