// Tests of feed.js against a scripted server, without a browser: `node --test feed.cjs`.
const assert = require("node:assert/strict");
const { EventEmitter, on, once } = require("node:events");
const { readFileSync } = require("node:fs");
const { createServer } = require("node:http");
const { test } = require("node:test");

const SOURCE = readFileSync(`${__dirname}/../../src/feed.js`, "base64");
const NAMES = ["message", "inbox", "error", "refused", "reset", "skipped", "failed", "unavailable", "end"];
const load = () => import(`data:text/javascript;base64,${SOURCE}`);
const window = new EventTarget();
globalThis.addEventListener = window.addEventListener.bind(window);
globalThis.removeEventListener = window.removeEventListener.bind(window);

// Runs a test with a feed. `accept` returns its next request, and `expect` checks the next calls of the page's functions.
function scenario(name, check, options, handlers) {
  test(name, { timeout: 60_000 }, async () => {
    const [server, page] = [createServer(), new EventEmitter()];
    const [requests, calls] = [on(server, "request"), on(page, "call")];
    await once(server.listen(0, "127.0.0.1"), "listening");
    globalThis.location = new URL(`http://127.0.0.1:${server.address().port}/`);
    const note = (name) => (data) => page.emit("call", `${name} ${JSON.stringify(data) ?? ""}`.trim());
    globalThis.reportError = (error) => note("reported")(error.message);
    const functions = { ...Object.fromEntries(NAMES.map((it) => [it, note(it)])), ...handlers };
    const feed = (await load()).follow("events?name=Ada", functions, options);
    async function accept(position, status = 200, type = "text/event-stream") {
      const [request, response] = (await requests.next()).value;
      const query = Object.fromEntries(new URL(request.url, location).searchParams);
      assert.deepEqual(query, { name: "Ada", ...(position && { last_event_id: position }) });
      return response.writeHead(status, { "Content-Type": type });
    }
    async function expect(...wanted) {
      for (const call of wanted) assert.equal((await calls.next()).value[0], call);
    }
    // Expects that no request and no call follows. A retry of 1 ms would come first.
    async function expectSilence() {
      const quiet = new Promise((resolve) => setTimeout(resolve, 200, "quiet"));
      assert.equal(await Promise.race([requests.next(), calls.next(), quiet]), "quiet");
    }
    await check({ feed, accept, expect, expectSilence }).finally(() => {
      feed.close();
      server.close().closeAllConnections();
    });
  });
}

scenario("the id of any event resumes the feeds, and a routine end is no error", async ({ accept, expect }) => {
  (await accept()).end("retry: 900\n\n:\n\ndata: 1\nid: a\n\nevent: start\ndata: null\nid: b\nretry: 50\n\n");
  (await accept("b")).end("event: inbox\ndata: 2\nid: b,f:c\n\nevent: skipped\ndata: null\nid: d,f:c\nretry: 50\n\n");
  (await accept("d,f:c")).write("data: 3\n\n");
  await expect("message 1", "inbox 2", "skipped null", "message 3");
});

scenario("an event that is cut off does not count", async ({ accept, expect }) => {
  const response = await accept();
  response.write("retry: 300\n\ndata: 1\nid: a\n\ndata: 2\nid: b\n");
  await expect("message 1");
  response.destroy();
  (await accept("a")).write("data: 2\nid: b\n\n");
  await expect("error", "message 2");
});

scenario("a text that arrives in two pieces stays whole", async ({ accept, expect }) => {
  const [response, text] = [await accept(), JSON.stringify("🌼\u2028id: x")];
  const bytes = Buffer.from(`data: 1\n\ndata: ${text}\n\n`);
  response.write(bytes.subarray(0, 18));
  await expect("message 1");
  response.end(Buffer.concat([bytes.subarray(18), Buffer.from("retry: 1\n\n")]));
  await expect(`message ${text}`);
  await accept();
});

scenario("each request has the headers, and a reset replaces the first position", async ({ accept, expect }) => {
  (await accept("p")).end('event: reset\ndata: {"reason":"expired"}\nid: -\nretry: 1\n\n');
  await expect('reset {"reason":"expired"}');
  assert.equal((await accept("-")).req.headers.authorization, "token");
}, { position: "p", headers: { Authorization: "token" } });

scenario("another attempt follows a temporary status, a failed feed and an unavailable one", async ({ accept, expect }) => {
  for (const status of [502, 408, 429]) (await accept("", status)).end();
  (await accept()).end('event: failed\ndata: {"feed":"inbox"}\nretry: 300\n\n');
  (await accept()).end("event: unavailable\ndata: null\nretry: 300\n\n");
  await accept();
  await expect("error", "error", "error", 'failed {"feed":"inbox"}', "error", "unavailable null", "error");
});

for (const [status, type] of [[401, "application/problem+json"], [403, "text/event-stream"], [200, "text/html"]]) {
  scenario(`status ${status} with ${type} is a refusal`, async ({ accept, expect, expectSilence }) => {
    (await accept("", status, type)).end();
    await expect(`refused ${status}`);
    await expectSilence();
  });
}

scenario("nothing follows the end", async ({ accept, expect, expectSilence }) => {
  (await accept()).end("event: end\ndata: null\nretry: 1\n\ndata: 1\n\n");
  await expect("end null");
  await expectSilence();
});

scenario("a feed that is closed leaves its server and keeps its position", async ({ feed, accept, expect, expectSilence }) => {
  const response = await accept();
  response.write("data: 1\nid: a\nretry: 1\n\n");
  await expect("message 1");
  feed.close();
  await once(response, "close");
  await expectSilence();
  assert.equal(feed.position, "a");
});

scenario("a page that is hidden leaves its server, and resumes when its timers run", async ({ accept, expect }) => {
  const response = await accept();
  response.write("data: 1\nid: a\nretry: 300\n\n");
  await expect("message 1");
  window.dispatchEvent(new Event("pagehide"));
  await once(response, "close");
  await accept("a");
});

scenario("after a sleep a silent connection is replaced", async ({ accept, expect }) => {
  (await accept()).write("data: 1\nid: a\nretry: 300\n\n");
  await expect("message 1");
  const now = Date.now;
  Date.now = () => now() + 3_600_000;
  await expect("error").finally(() => (Date.now = now));
  await accept("a");
});

scenario("an error of the page is reported, and the next event arrives", async ({ accept, expect }) => {
  (await accept()).write("event: inbox\ndata: 1\n\ndata: 2\n\n");
  await expect('reported "a bug"', "message 2");
}, {}, { inbox: () => assert.fail("a bug") });

test("a presence shows each value once, and a whole list replaces the earlier one", async () => {
  const shown = [];
  const apply = (await load()).members((users) => shown.push(users.map((it) => it.name).join()));
  const [ada, bo] = [{ name: "Ada" }, { name: "Bo" }];
  apply({ members: { a: ada } });
  apply({ joined: { id: "b", value: bo } });
  apply({ joined: { id: "c", value: { ...ada } } });
  apply({ left: { id: "unknown" } });
  apply({ left: { id: "b" } });
  apply({ members: { b: bo } });
  assert.deepEqual(shown, ["Ada", "Ada,Bo", "Ada,Bo", "Ada,Bo", "Ada", "Bo"]);
});
