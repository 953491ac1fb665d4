"""Serving a program over HTTP, server-sent events and WebSocket, with static files.

The logic is sans-I/O: `request_parser` (bytes to requests, with limits), `routing` (request to
handler and arguments), `response_builder` (value to response) and `message` (response to bytes).
`server`, `connection`, `websocket` and `sse` do the I/O on trio, and `application` joins the two.
"""
