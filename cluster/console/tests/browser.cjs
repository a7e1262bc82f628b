// Uses the dashboard of tests/cli/shop.rs, of durable actors or of agents, in Chromium. TEST_SCREENSHOTS names a directory for pictures.
const assert = require("node:assert/strict");
const { execSync } = require("node:child_process");
const { connect } = require("node:net");
const { createServer } = require("node:http");
const axe = require("axe-core");
const { chromium } = require("playwright-core");

const [url, part, socket] = process.argv.slice(2);
const VIEWS = { t: "tree", a: "actors", r: "registry", p: "topics", d: "letters", m: "modules", o: "owned", e: "events", u: "durable", v: "approvals", c: "cluster" };

async function inspect(page, view, name = view) {
  await page.goto(new URL(view, page.url()).href);
  await page.locator("section, h1:has-text('No durable actors'), h1:has-text(' approvals')").first().waitFor();
  await page.evaluate(axe.source);
  const bytes = await page.evaluate(() => performance.getEntries().reduce((sum, it) => sum + (it.initiatorType === "fetch" ? 0 : it.encodedBodySize || 0), 0));
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate(() => axe.run({ preload: false, resultTypes: ["violations"] }));
    const serious = violations.filter((it) => ["serious", "critical"].includes(it.impact));
    assert.deepEqual(serious.map((it) => `${view} ${colorScheme} ${it.id} ${it.nodes[0].html}`), []);
    const pictures = process.env.TEST_SCREENSHOTS;
    if (pictures) await page.screenshot({ path: `${pictures}/${part}-${name.replace(/\W/g, "-")}-${colorScheme}.png`, caret: "initial" });
  }
  assert.equal(await page.locator("img").count(), 0, `${view} has markup from a name`);
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${view} is too wide`);
  assert(bytes < 100_000, `${view} has ${bytes} bytes`);
  if (view === "cluster") console.log(`first page with all assets: ${bytes} bytes`);
}

async function readMap(page) {
  await page.goto(new URL("cluster", page.url()).href);
  for (const width of [1100, 1280, 1400, 1440]) {
    await page.setViewportSize({ width, height: 800 });
    const pixels = await page.evaluate(() => {
      const label = document.querySelector(".map text");
      return parseFloat(getComputedStyle(label).fontSize) * label.getScreenCTM().a;
    });
    assert(pixels >= 10, `at a width of ${width}, the labels of the map have ${pixels} pixels`);
  }
}

async function useKeys(page) {
  const type = async (keys, target) => {
    await page.keyboard.type(keys);
    await page.waitForURL(target);
  };
  const reach = async (key, selector) => {
    const target = page.locator(selector).first();
    for (let presses = 0; !(await target.evaluate((it) => it === document.activeElement)); presses++) {
      assert(presses < 100, `${key} does not reach ${selector}`);
      await page.keyboard.press(key);
    }
  };
  for (const [key, view] of Object.entries(VIEWS)) await type(`g${key}`, `**/${view}`);
  await reach("Tab", ".strip a");
  await type("\n", /history\?at=/);
  await type("gc", "**/cluster");
  await type("jjjkw", /why\?name=b$/);
  await type("/invoices\n", /why\?name=invoices/);
  await page.locator("h1", { hasText: "in one message" }).waitFor();
  await page.keyboard.type("?");
  await page.locator("dialog[open]").waitFor();
  await page.keyboard.press("Escape");
  await type("gt", "**/tree");
  await reach("j", "td a:text-is('mail')");
  await type("\n", /mail/);
  await reach("Tab", "summary");
  await page.keyboard.press("Enter");
  await reach("Tab", "[name=confirm]");
  await type("shop/mail\n", "**/cluster");
  await page.getByText("shop/mail was asked to restart").waitFor();
}

// Causes events on another node than the dashboard's, and waits for their texts.
async function followEvents(page) {
  const delays = [];
  for (let number = 0; number < Number(process.env.TEST_EVENTS ?? 3); number++) {
    const [name, began] = [`probe-${number}`, Date.now()];
    connect(socket).end(`${JSON.stringify({ v: 1, change: "restart", node: "b", name, confirm: name })}\n`).resume();
    await page.evaluate((name) => new Promise((resolve, reject) => {
      const look = () => document.body.textContent.includes(name) && resolve();
      new MutationObserver(look).observe(document.body, { subtree: true, childList: true, characterData: true });
      setTimeout(reject, 120_000, `${name} did not appear`);
      look();
    }), name);
    delays.push(Date.now() - began);
  }
  delays.sort((a, b) => a - b);
  console.log(`from an event to its text, p95: ${delays[Math.ceil(delays.length * 0.95) - 1]} ms`);
}

async function discardOne(page) {
  await page.getByText("Next page").click();
  await page.waitForURL(/page=/);
  await page.locator("summary:text-is('Discard…')").first().click();
  await page.locator("details[open] [name=confirm]").fill("order");
  await page.keyboard.press("Enter");
  await page.getByText("order was asked to discard its dead letter").waitFor();
}

async function refuseOne(page) {
  await page.locator("td a", { hasText: "desk/ada/" }).click();
  await page.waitForURL(/name=/);
  await inspect(page, page.url().split("/").pop(), "approval");
  await page.locator("summary:text-is('Refuse…')").click();
  await page.locator("[name=reason]").fill("Offer a voucher.");
  await page.locator("details[open] [name=confirm]").fill(await page.locator("details[open] code").textContent());
  if (process.env.TEST_SCREENSHOTS) await page.screenshot({ path: `${process.env.TEST_SCREENSHOTS}/${part}-refusal.png` });
  await page.keyboard.press("Enter");
  await page.waitForURL("**/approvals");
}

// A page on another port links to the dashboard. As `localhost`, it is also of another site.
async function comeFromElsewhere(browser) {
  const headers = [];
  const other = createServer((request, response) => {
    headers.push(request.headers.cookie, request.headers.referer?.match(/[0-9a-f]{32}/)?.[0]);
    response.writeHead(200, { "content-type": "text/html" }).end(`<a href="${url}">Dashboard</a>`);
  });
  await new Promise((resolve) => other.listen(0, "127.0.0.1", resolve));
  const page = await browser.newPage();
  await page.goto(`http://localhost:${other.address().port}/`);
  await page.getByText("Dashboard").click();
  await page.locator("#views").waitFor();
  const sameHost = `http://127.0.0.1:${other.address().port}${new URL(url).pathname}cluster`;
  await page.evaluate((to) => location.assign(to), sameHost);
  await page.waitForURL(sameHost);
  await page.close();
  other.close();
  assert.deepEqual(headers.filter(Boolean), []);
}

(async () => {
  const browser = await chromium.launch({ executablePath: process.env.TEST_CHROMIUM ?? execSync("command -v chromium").toString().trim() });
  try {
    const page = await browser.newPage({ viewport: { width: 1440, height: 800 } });
    page.setDefaultTimeout(120_000);
    const faults = [];
    page.on("request", (request) => request.url().startsWith(url.split("?")[0]) || faults.push(request.url()));
    page.on("pageerror", (error) => faults.push(error.message));
    page.on("console", (message) => message.text().includes("Content Security Policy") && faults.push(message.text()));
    await page.goto(url);
    const others = ["why?name=b", "why?name=%3Cimg", "status", "members", "links", "history"];
    const views = { small: [...Object.values(VIEWS), ...others], large: ["cluster"], durable: ["durable", "dead?name=order"], agents: ["approvals"] };
    for (const view of views[part]) await inspect(page, view);
    if (part === "small") {
      await readMap(page);
      await useKeys(page);
      await followEvents(page);
      await comeFromElsewhere(browser);
    } else if (part === "durable") {
      await discardOne(page);
    } else if (part === "agents") {
      await refuseOne(page);
    } else {
      await page.locator(".matrix").waitFor();
    }
    assert.deepEqual(faults, []);
  } finally {
    await browser.close();
  }
})();
