// Chats in three windows, while browser.rs ends and starts the nodes. TEST_SCREENSHOTS names a directory for pictures.
const assert = require("node:assert/strict");
const axe = require("axe-core");
const { order, run } = require("./chromium.cjs");

const SITE = "http://127.0.0.1:8080/";
const ROOM = "tea/time?";
const NAMES = ["Ada", "Bo", "<i>Cy</i>"];
const said = new Map(NAMES.map((name) => [name, []]));

async function open(browser, name, width, height) {
  return openWindow(await browser.newContext({ viewport: { width, height } }), name);
}

async function openWindow(context, name) {
  const page = await context.newPage();
  page.setDefaultTimeout(120_000);
  page.on("pageerror", assert.ifError);
  page.on("request", (it) => assert(it.url().startsWith(SITE), it.url()));
  page.on("response", (it) => {
    if (it.request().method() === "GET" && it.url().includes("/rooms/") && it.ok()) page.nodes.push(it.headers()["x-node"]);
  });
  Object.assign(page, { name, nodes: [] });
  await page.goto(`${SITE}?room=${encodeURIComponent(ROOM)}`);
  return page;
}

async function enter(page, field, text) {
  await page.getByRole("textbox", { name: field }).fill(text);
  await page.keyboard.press("Enter");
}

async function say(page, text) {
  said.get(page.name).push(text);
  await enter(page, "Message", text);
}

const sent = (page) => page.waitForFunction(() => !document.querySelector("#unsent .line"));
const lines = (page) => page.$$eval("#lines .line", (all) => all.map((it) => [...it.children].map((it) => it.textContent)));

// Expects in each window the names of these windows, and all lines in one order.
async function agree(pages) {
  const wanted = { count: [...said.values()].flat().length, names: pages.map((it) => it.name).sort().join() };
  for (const page of pages) {
    await sent(page);
    await page.waitForFunction(({ count, names }) => {
      const texts = (selector) => [...document.querySelectorAll(selector)].map((it) => it.textContent);
      return texts("#lines .line").length >= count && texts("li").sort().join() === names && !texts("#status")[0];
    }, wanted);
    const shown = await lines(page);
    assert.deepEqual(shown, await lines(pages[0]));
    for (const [name, texts] of said) assert.deepEqual(shown.filter((it) => it[0] === name).map((it) => it[1]), texts);
  }
}

async function chatDuring(pages, what, fault) {
  let isOver = false;
  // The page keeps 1,000 lines. The pauses of a typing user grow, so that a slow machine stays below that.
  const chat = async (page) => {
    for (let round = 1; !isOver; round++) {
      for (const part of "ab") await say(page, `Line ${round}${part} during ${what}`);
      await page.waitForTimeout(100 * 1.3 ** round);
    }
  };
  await Promise.all([...pages.map(chat), pages[0].waitForRequest((it) => it.method() === "POST").then(fault).then(() => (isOver = true))]);
  await agree(pages);
}

async function inspect(page, name) {
  await page.evaluate(axe.source);
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => axe.run({ preload: false, resultTypes: ["violations"] }));
    assert.deepEqual(violations.map((it) => `${name} ${colorScheme} ${it.id} ${it.nodes[0].html}`), []);
    await picture(page, `${name}-${colorScheme}`);
  }
  assert.equal(await page.locator("img, i").count(), 0, "a user's text has become markup");
  assert(await page.$$eval("html, #log", (all) => all.every((it) => it.scrollWidth <= it.clientWidth)), `${name} is too wide`);
}

async function picture(page, name) {
  if (process.env.TEST_SCREENSHOTS) await page.screenshot({ path: `${process.env.TEST_SCREENSHOTS}/chat-${name}.png` });
}

// Answers the next request of a method with a proxy's error, after `before` has run.
function failOnce(page, method, status, before = () => {}) {
  const state = { hasFailed: false };
  const handler = async (route) => {
    if (state.hasFailed || route.request().method() !== method) return route.fallback();
    state.hasFailed = true;
    await before(route);
    await route.fulfill({ status, contentType: "text/html", body: "no server" });
  };
  return page.route("**/rooms/**", handler).then(() => state);
}

async function main(browser) {
  const pages = [await open(browser, NAMES[0], 960, 620), await open(browser, NAMES[1], 360, 680), await open(browser, NAMES[2], 700, 500)];
  const [ada, bo, cy] = pages;
  await inspect(bo, "empty");
  for (const page of pages) await enter(page, "Your name", page.name);
  for (const [page, text] of [
    [ada, "Good morning! Who has the kettle?"],
    [bo, "I do. It is on the third floor, beside the printer, and the water is almost hot."],
    [cy, '<img src="x"> & <i>this</i> stay text'],
    [bo, `S${"o".repeat(70)}n`],
    [ada, "On my way. I will restart the servers first."],
  ]) {
    await say(page, text);
    await agree(pages);
  }
  await inspect(ada, "desktop");
  await inspect(bo, "phone");

  // A stored line loses its answer, another is not stored, and two feeds are not served.
  const failures = [
    await failOnce(ada, "POST", 502, (route) => route.fetch()),
    await failOnce(bo, "POST", 503),
    await failOnce(ada, "GET", 502, () => picture(ada, "reconnecting")),
    await failOnce(bo, "GET", 503),
  ];
  const victim = ada.nodes.at(-1).slice(1);
  await chatDuring(pages, "the kill", () => order("kill", victim).then(() => order("start", victim)));
  for (const node of [0, 1, 2]) {
    await chatDuring(pages, `the restart of n${node}`, () => order("stop", node).then(() => order("start", node)));
  }
  assert(failures.every((it) => it.hasFailed));
  // `nodes` has the names that the proxy reports.
  while ((await ada.locator("#node").textContent()) !== `Node ${ada.nodes.at(-1)}`) await ada.waitForTimeout(100);
  await picture(ada, "after-restarts");

  await enter(cy, "Other room", "coffee");
  await cy.getByText("1 here").waitFor();
  assert.deepEqual(await lines(cy), []);
  await agree([ada, bo]);
  const all = await lines(ada);
  await bo.reload();
  await bo.locator("#lines .line").nth(Math.min(50, all.length) - 1).waitFor();
  assert.deepEqual(await lines(bo), all.slice(-50));
  await bo.close();
  await agree([ada]);

  // A logout in one window reaches the other windows of its browser, and no other browser.
  const twin = await openWindow(ada.context(), "Di");
  await enter(twin, "Your name", twin.name);
  await ada.getByText("2 here").waitFor();
  await ada.getByRole("button", { name: "Log out" }).click();
  for (const page of [ada, twin]) await page.getByRole("textbox", { name: "Your name" }).waitFor();
  await enter(cy, "Other room", ROOM);
  await cy.locator("#lines .line").first().waitFor();
  await cy.getByText("1 here").waitFor();
  await twin.locator("#lines .line").first().waitFor();
  await enter(twin, "Your name", twin.name);
  await cy.getByText("2 here").waitFor();
  console.error(`${all.length} lines; ${pages.map((it) => `${it.name} read from ${it.nodes.join(" ")}`).join("; ")}`);
}

run(main);
