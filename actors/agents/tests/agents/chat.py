"""Uses the chat routes by OpenAI's SDK. The argument is the URL of the test's server."""
import sys
import urllib.request

import openai

url = sys.argv[1]
client = openai.OpenAI(base_url=f"{url}/v1", api_key="sesame")


def chat(content, model="desk", client=client, **options):
    return client.chat.completions.create(model=model, messages=[{"role": "user", "content": content}], **options)


def fails(error, call):
    try:
        call()
    except error:
        return
    raise AssertionError(f"no {error}")


assert [it.id for it in client.models.list()] == ["desk"]
assert [client.models.retrieve(it).id for it in ["desk", "desk/ada"]] == ["desk", "desk/ada"]
fails(openai.NotFoundError, lambda: client.models.retrieve("dsek"))
fails(openai.BadRequestError, lambda: chat("hi", temperature=3))

plain = chat("hello")
usage = plain.usage
assert plain.choices[0].message.content == "hello"
assert usage.total_tokens == usage.prompt_tokens + usage.completion_tokens > usage.prompt_tokens > 0

*chunks, last = chat("hello", stream=True, stream_options={"include_usage": True})
assert "".join(it.choices[0].delta.content or "" for it in chunks) == "hello"
assert (last.choices, last.usage) == ([], usage)

image = {"type": "image_url", "image_url": {"url": "data:image/png;base64,AQ=="}}
assert chat([{"type": "text", "text": "look"}, image]).choices[0].message.content == "look"

text = ""
for chunk in chat('pay {"cents": 9000}', stream=True):
    if getattr(chunk, "waits_for", None) == "approval":
        urllib.request.urlopen(f"{url}/grant")
    text += chunk.choices[0].delta.content or ""
assert text == "paid 9000"

# The payment ends only when the first attempt has timed out, and the SDK has repeated it.
for cents, model in enumerate(["desk/ada", "desk"], start=1):
    urllib.request.urlopen(f"{url}/hold")

    def release(request):
        if request.headers["x-stainless-retry-count"] != "0":
            urllib.request.urlopen(f"{url}/release")
            request.extensions["timeout"]["read"] = 60

    hooked = openai.DefaultHttpxClient(event_hooks={"request": [release]})
    impatient = client.with_options(timeout=openai.Timeout(60, read=1), http_client=hooked)
    raw = impatient.chat.completions.with_raw_response.create(
        model=model, messages=[{"role": "user", "content": f'pay {{"cents": {cents}}}'}]
    )
    assert (raw.retries_taken, raw.parse().choices[0].message.content) == (1, f"paid {cents}")
