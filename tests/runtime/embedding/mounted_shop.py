"""A FastAPI application with a middleware and a route of its own, and the shop mounted in it."""

from collections.abc import Awaitable, Callable

from fastapi import FastAPI, Request, Response
from shop import SomaError, asgi  # type: ignore[import-not-found]

application = FastAPI(lifespan=asgi.lifespan)
application.mount("/shop", asgi)


@application.middleware("http")
async def sign(request: Request, proceed: Callable[[Request], Awaitable[Response]]) -> Response:
    """Act as typical host middleware: check the request, then add a response header."""
    if request.headers.get("x-blocked"):
        return Response(status_code=403)
    response = await proceed(request)
    response.headers["x-signed"] = "yes"
    return response


@application.get("/sum")
async def both_levels() -> dict[str, int]:
    """Call handlers of the mounted program."""
    return {"sum": sum([await asgi.app.acall("Shop", "level", n) for n in ("pen", "ink")])}


@application.get("/refused")
def refused() -> dict[str, str]:
    """Call a handler from a thread, where FastAPI runs non-async routes."""
    try:
        asgi.app.Shop.put("pen", -1)
    except SomaError as error:
        return {"error": str(error)}
    return {}
