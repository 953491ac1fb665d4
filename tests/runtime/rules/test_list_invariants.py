"""An invariant reads a List together with the record that is being appended."""

import pytest
import trio

from tests.runtime.rules.rule_backends import BACKENDS

SHOP = """cell Shop {
    memory {
        tags: List<String> [persistent]
        invariant tags.list |> all(tag => tag != "")
    }
    SCALE()
    on add(first: String, second: String) { tags.append(first)  tags.append(second) }
    on listed() { tags.list }
}"""


@pytest.mark.parametrize("backend", BACKENDS[:3], indirect=True)
def test_an_append_is_checked_against_the_whole_list(backend):
    async def main():
        async with backend.deploy(SHOP) as shop:
            with trio.fail_after(60):  # a read that depends on the record's key would never end
                assert await shop.accepts("add", "a", "b")
                assert not await shop.accepts("add", "c", "")
                assert await shop.accepts("add", "d", "e")
            assert await shop("listed") == ["a", "b", "d", "e"]

    trio.run(main)
