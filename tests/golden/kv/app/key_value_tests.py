"""Cell KeyValueTests of app.cell."""

from ._key_value_tests_base import _KeyValueTestsBase
from ._somart import Value, ops, test_assert


class KeyValueTests(_KeyValueTestsBase):
    """cell KeyValueTests — app.cell"""

    @test_assert("... == 1", op="==")
    async def _assert_1(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("PUT", "/kv/a", "one", ops.typed({})), "version"
            ),
            1,
        )

    @test_assert('... == "one"', op="==")
    async def _assert_2(self) -> tuple[Value, Value]:
        return (
            ops.entry(await self.app.KeyValue.request("GET", "/kv/a", "", ops.typed({})), "value"),
            "one",
        )

    @test_assert("... == 409", op="==")
    async def _assert_3(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("PUT", "/kv/a", "two", ops.typed({"version": "0"})),
                "_status",
            ),
            409,
        )

    @test_assert("... == 2", op="==")
    async def _assert_4(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("PUT", "/kv/a", "two", ops.typed({"version": "1"})),
                "version",
            ),
            2,
        )

    @test_assert('... == list("a")', op="==")
    async def _assert_5(self) -> tuple[Value, Value]:
        return ops.entry(
            await self.app.KeyValue.request("GET", "/kv", "", ops.typed({})), "entries"
        ), ["a"]

    @test_assert("... == true", op="==")
    async def _assert_6(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("DELETE", "/kv/a", "", ops.typed({})), "deleted"
            ),
            True,
        )

    @test_assert("... == 404", op="==")
    async def _assert_7(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("GET", "/kv/a", "", ops.typed({})), "_status"
            ),
            404,
        )

    @test_assert("... == 405", op="==")
    async def _assert_8(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("PATCH", "/kv/a", "", ops.typed({})), "_status"
            ),
            405,
        )

    @test_assert("... == 404", op="==")
    async def _assert_9(self) -> tuple[Value, Value]:
        return (
            ops.entry(
                await self.app.KeyValue.request("GET", "/elsewhere", "", ops.typed({})), "_status"
            ),
            404,
        )
