"""Functions that handlers name, and calls of the built package."""

import asyncio
import sys


def total(cents: list[int]) -> str:
    return f"{sum(cents) / 100:.2f} €"


def packed(text: str) -> bytes:
    return text.encode("utf-16")


def broken() -> int:
    raise KeyError("on purpose")


async def tasks(address: str) -> None:
    import httpx
    from shop import asgi, open_app
    from shop.client import AsyncClient

    async with open_app("own") as app:
        print(await asyncio.gather(*(app.acall("Shop", "level", name) for name in ("pen", "ink"))))
    async with AsyncClient(address) as client:
        print(await client.level("cup"))
    async with (
        asgi.lifespan(),
        httpx.AsyncClient(transport=httpx.ASGITransport(asgi), base_url="http://localhost") as web,
    ):
        print((await web.post("/put/pot/9")).json(), (await web.post("/put/pot/x")).status_code)
        print(await asgi.app.acall("Shop", "level", "pot"))


def main(address: str) -> None:
    from shop import SomaError, open_app
    from shop.client import AuditClient, Client, ServiceError

    with open_app("own") as app:
        print(app.Shop.put("pen", 3), app.Shop.level(item="pen"), app.call("Shop", "level", "ink"))
        print(app.Shop.total([1, 2]), app.Shop.page("<"))
        for level in (-1, "many"):
            try:
                app.Shop.put("pen", level)
            except SomaError as error:
                print("refused", error.definite)
    with open_app(None) as app:
        print(app.Shop.level("pen"))
    with Client(address, timeout=30) as client, AuditClient(address) as audit:
        print(client.put("cup", 5), client.level("cup"), audit.size())
        try:
            client.put("cup", -1)
        except ServiceError as error:
            print(error.status, error.body)
    asyncio.run(tasks(address))


if __name__ == "__main__":
    main(sys.argv[1])
