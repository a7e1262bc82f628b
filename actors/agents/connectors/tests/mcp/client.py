"""Uses an endpoint by the official SDK. The arguments are its URL, and the program and name of its test."""
import sys

import anyio
from mcp import Client, StdioServerParameters
from mcp.client.oauth import BearerAuth

url, program, test = sys.argv[1:]
# The test harness writes lines of its own.
child = StdioServerParameters(
    command="sh",
    args=["-c", '"$0" "$1" --exact --nocapture | grep --line-buffered "^{"', program, test],
    env={"TEST_CHILD": "1"},
)


async def use(client):
    async def call(name, **arguments):
        return (await client.call_tool(name, arguments)).content[0].text

    assert client.instructions == "Pay in cents."
    tools = {it.name: it for it in (await client.list_tools()).tools}
    assert sorted(tools) == ["ask_desk", "echo", "pay"]
    assert tools["pay"].description == "Pays money." and tools["pay"].input_schema["required"] == ["cents"]
    assert tools["echo"].annotations.idempotent_hint
    assert await call("pay", cents=5) == "paid 5"
    assert await call("ask_desk", message='pay {"cents": 6}') == "paid 6"
    assert len(await call("echo", text='"', times=1 << 20)) > 256 << 10
    failed = await client.call_tool("echo", {"text": "fail", "times": 1})
    assert failed.is_error and failed.meta["umbel/executed"] == "yes"

    async with anyio.create_task_group() as group:

        async def progress(count, total, message):
            if message == "waiting for an approval of pay":
                group.cancel_scope.cancel()

        arguments = {"message": 'pay {"cents": 9000}', "conversation": "one"}
        await client.call_tool("ask_desk", arguments, progress_callback=progress)
        raise AssertionError("the call has ended without an approval")
    # Turns run in order, so this one ends only if the cancellation has arrived.
    assert await call("ask_desk", message="next", conversation="one") == "next"


async def main():
    for mode in ["legacy", "auto"]:
        for client in [Client(url, auth=BearerAuth("sesame"), mode=mode), Client(child, mode=mode)]:
            async with client:
                assert (client.protocol_version >= "2026") == (mode == "auto")
                with anyio.fail_after(60):
                    await use(client)


anyio.run(main)
