"""An ASGI adapter for running a program in Python web servers and frameworks.

Requests go to the same `Site` that a node uses. `messages` converts between ASGI messages and the
site's requests and responses, without I/O. `request_handler` and `websocket_session` pass them
between the server's event loop and the program's.
"""

from .application import AsgiApp

__all__ = ["AsgiApp"]
