"""Serving a program over HTTP, server-sent events and WebSocket, with static files.

Parsing, routing and the building of responses perform no I/O.

Reading order, from the lowest layer up:

1. `messages/`: requests and responses, to and from bytes.
2. `auth/`: passwords, keys, sessions and signatures.
3. `routes/`: from a request to a handler, and from its result to a response.
4. `access/`: decides who may call, how often, and what a stream may show.
5. `api_description/`: the OpenAPI document and its page.
6. `servers/`: the application, and the servers that do its I/O on trio.
"""
