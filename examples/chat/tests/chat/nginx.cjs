// Follows the board in two browsers, while nginx.rs kills and starts the nodes.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const net = require("node:net");
const { setTimeout: pause } = require("node:timers/promises");
const { order, run } = require("./chromium.cjs");

const NGINX = 8443;
const LASTS_MS = 12_000;
const HISTORY = 5;
const NAMES = ["Ada", "Bo"];
// The committed events of each name, in their order.
const wanted = Object.fromEntries(NAMES.map((name) => [name, { message: [], inbox: [] }]));
let number = 0;

// Starts a relay to nginx. While it sleeps, it loses all bytes and closes nothing, so nginx sees no change.
async function startLaptop() {
  const laptop = { isAsleep: false, toNginx: new Set(), wake };
  const sockets = [];
  const server = net.createServer((browser) => {
    const nginx = net.connect(NGINX, "127.0.0.1");
    laptop.toNginx.add(nginx.on("close", () => laptop.toNginx.delete(nginx)));
    for (const [from, to] of [[browser, nginx], [nginx, browser]]) {
      sockets.push(from);
      from.on("data", (bytes) => laptop.isAsleep || to.write(bytes));
      from.on("close", () => laptop.isAsleep || to.end());
      from.on("error", () => {});
    }
  });
  function wake() {
    laptop.isAsleep = false;
    for (const socket of sockets.splice(0)) socket.destroy();
  }
  await once(server.listen(0, "127.0.0.1"), "listening");
  return Object.assign(laptop, { port: server.address().port });
}

// Opens a page that notes in `seen` all that feed.js passes to it.
async function open(browser, name, port) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  page.setDefaultTimeout(120_000);
  page.on("pageerror", assert.ifError);
  await page.goto(`https://127.0.0.1:${port}/`);
  await page.evaluate(async (name) => {
    const { follow, members } = await import("/feed.js");
    const seen = (window.seen = { message: [], inbox: [], nodes: [], lists: [], errors: 0, losses: [], refusals: [] });
    const on = {
      message: (line) => seen.message.push(line.text),
      inbox: (line) => seen.inbox.push(line.text),
      presence: members((names) => seen.lists.push(names.sort().join())),
      open: (response) => seen.nodes.push(response.headers.get("x-chat-node")),
      error: () => seen.errors++,
      refused: (status) => seen.refusals.push(status),
    };
    for (const loss of ["reset", "skipped", "failed", "end"]) on[loss] = () => seen.losses.push(loss);
    window.feed = follow(`/rooms/tea?name=${name}`, on);
  }, name);
  // Both feeds have begun once the id has two positions.
  await until(page, () => /.,\w+:./.test(feed.position));
  return Object.assign(page, { name });
}

const until = (page, holds, argument, options) => page.waitForFunction(holds, argument, { polling: 50, ...options });
const seenBy = (page) => page.evaluate(() => seen);
const lists = (page, names, options) => until(page, (names) => seen.lists.at(-1) === names, names.join(), options);

// Waits for the next response, which has most of its time left. Returns all that the page has seen.
async function reconnected(page) {
  await until(page, (count) => seen.nodes.length > count, (await seenBy(page)).nodes.length);
  return seenBy(page);
}

// Repeats a request until its outcome is known.
async function send(page, url, request) {
  const attempt = ([url, request]) => fetch(url, request).then((it) => it.status, () => 502);
  let status;
  while ((status = await page.evaluate(attempt, [url, request])) >= 500) await pause(200);
  assert.equal(status, 200);
}

async function say(page, room, readers) {
  const text = `${++number} ${readers}`;
  const headers = { "Content-Type": "application/json", "Idempotency-Key": `${number}` };
  await send(page, `/rooms/${room}`, { method: "POST", headers, body: JSON.stringify({ text }) });
  return text;
}

// Says a line for each name in both feeds, and then more than a new reader's history for none.
async function round(page) {
  for (const name of NAMES) {
    wanted[name].message.push(await say(page, "tea", name));
    wanted[name].inbox.push(await say(page, name, "private"));
  }
  for (let count = 0; count <= HISTORY; count++) await say(page, "tea", "none");
}

// Expects exactly these events on a page.
async function expect(page, events = wanted[page.name]) {
  await until(page, (events) => Object.entries(events).every(([feed, texts]) => seen[feed].includes(texts.at(-1))), events);
  const { message, inbox, losses } = await seenBy(page);
  assert.deepEqual({ message, inbox, losses }, { ...events, losses: [] }, `the events of ${page.name}`);
}

async function agree(pages) {
  for (const page of pages) {
    await expect(page);
    await lists(page, NAMES);
  }
}

async function routine(ada, bo) {
  await round(ada);
  await agree([ada, bo]);
  const before = await seenBy(ada);
  while ((await reconnected(ada)).nodes.length < before.nodes.length + 2) await round(ada);
  const after = await seenBy(ada);
  assert.equal(after.errors, before.errors, "a routine reconnection is no error");
  assert.deepEqual(after.lists.slice(before.lists.length).filter((it) => it !== NAMES.join()), [], "the members flicker");
  await agree([ada, bo]);
}

async function kill(ada, bo) {
  const victim = (await reconnected(ada)).nodes.at(-1);
  await Promise.all([round(bo), order("kill", victim.slice(1))]);
  await until(ada, (victim) => seen.nodes.at(-1) !== victim, victim);
  // Some of these requests go to the dead node first.
  const statuses = await ada.evaluate(() => Promise.all([1, 2, 3, 4, 5, 6].map(async (it) => (await fetch(`/?${it}`)).status)));
  assert.deepEqual(statuses, Array(6).fill(200), "nginx tries the next node");
  await Promise.all([round(bo), order("start", victim.slice(1))]);
  await agree([ada, bo]);
}

async function sleep(ada, bo, laptop) {
  await reconnected(bo);
  laptop.isAsleep = true;
  // The member stays for 5 s after its response. The rest is for a busy machine, and is below each timeout of nginx.
  await lists(ada, ["Ada"], { timeout: LASTS_MS + 30_000 });
  assert(laptop.toNginx.size > 0, "nginx is still connected");
  for (let count = 0; count <= HISTORY; count++) await round(ada);
  laptop.wake();
  await agree([bo, ada]);
}

async function logOut(ada, bo) {
  const [events, before] = [structuredClone(wanted.Bo), await reconnected(bo)];
  await send(ada, "/logins/Bo", { method: "DELETE" });
  // Bo's node learns of the logout a moment after its commit. Unlike the end of `age_max`, that of `until` is an `error`.
  await until(bo, (errors) => seen.errors > errors || seen.refusals.length > 0, before.errors);
  await round(ada);
  await until(bo, () => seen.refusals.length > 0);
  await lists(ada, ["Ada"]);
  await round(ada);
  await reconnected(ada);
  await expect(ada);
  await expect(bo, events);
  const after = await seenBy(bo);
  assert(after.errors > before.errors, "the response has outlasted the logout");
  assert.deepEqual(after.refusals, [401]);
}

// Returns the first message of a WebSocket, which the node allows only if nginx passes the host with its port.
function greeting() {
  return new Promise((resolve) => {
    const socket = new WebSocket(`wss://${location.host}/socket`);
    socket.onmessage = ({ data }) => resolve(JSON.parse(data).data);
    socket.onclose = ({ code }) => resolve(`closed with ${code}`);
  });
}

run(async (browser) => {
  const laptop = await startLaptop();
  const [ada, bo] = [await open(browser, "Ada", NGINX), await open(browser, "Bo", laptop.port)];
  assert.equal(await ada.evaluate(greeting), "hello");
  for (const step of [routine, kill, sleep, logOut]) {
    await step(ada, bo, laptop);
    console.error(`${step.name}: ${number} lines; Ada has read from ${(await seenBy(ada)).nodes.join(" ")}`);
  }
});
