// Takes the picture of the README: the dashboard of `umbel demo accounts`, just after a kill. `make picture` runs it.
// Usage: node picture.cjs PROGRAM FILE.png
const assert = require("node:assert/strict");
const { execSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { chromium } = require("playwright-core");

const [program, file] = process.argv.slice(2);
const BYTES_MAX = 200_000;
const WIDTH = 1400;

// The demo serves its dashboard only in a terminal, which `script` of util-linux provides.
function startDemo() {
  const env = { ...process.env, PROGRAM: program, SHELL: "/bin/sh", TERM: "xterm", NO_COLOR: "1" };
  const line = 'stty rows 50 cols 160; "$PROGRAM" demo accounts --kill none';
  const demo = spawn("script", ["-qec", line, "/dev/null"], { env, stdio: ["pipe", "pipe", "inherit"] });
  const url = new Promise((resolve, reject) => {
    let shown = "";
    demo.stdout.on("data", (text) => {
      shown = shown.slice(-10_000) + text;
      const found = shown.match(/http:\S+token=[0-9a-f]{32}/);
      if (found) resolve(found[0]);
    });
    demo.on("exit", () => reject(new Error(`the demo has ended: ${shown}`)));
  });
  return { demo, url };
}

// Waits until the figure before `words` has reached `least`.
const reaches = (page, words, least) =>
  page.waitForFunction(
    ([words, least]) => Number(document.body.textContent.match(`([\\d,]+) ${words}`)?.[1].replaceAll(",", "")) >= least,
    [words, least],
  );

async function photograph(browser, url) {
  const page = await browser.newPage({ viewport: { width: WIDTH, height: 1000 }, deviceScaleFactor: 1.15, colorScheme: "light" });
  page.setDefaultTimeout(180_000);
  await page.goto(url);
  // The charts need some history.
  await reaches(page, "transfers are acknowledged", 1200);
  await page.getByRole("button", { name: "Kill a node" }).click();
  await page.getByText("replaced it after").first().waitFor();
  await page.keyboard.press("f");
  await page.locator("h1", { hasText: "ago, and the sum is still $100,000" }).waitFor({ timeout: 1000 });
  // The picture ends below the accounts, and cuts no event in half.
  const accounts = page.locator("section", { has: page.locator("h2", { hasText: "Accounts" }) });
  const height = await accounts.evaluate((it) => Math.floor(it.getBoundingClientRect().bottom) - 4);
  const cut = (events, height) => events.filter((it) => it.getBoundingClientRect().bottom > height - 16).forEach((it) => it.remove());
  await page.locator(".feed li").evaluateAll(cut, height);
  return page.screenshot({ clip: { x: 0, y: 0, width: WIDTH, height } });
}

(async () => {
  const executablePath = process.env.TEST_CHROMIUM ?? execSync("command -v chromium").toString().trim();
  // Text with coloured edges looks wrong once it is scaled, and takes more bytes.
  const browser = await chromium.launch({ executablePath, args: ["--disable-lcd-text"] });
  const { demo, url } = startDemo();
  try {
    const picture = await photograph(browser, await url);
    demo.stdin.write("q");
    assert.deepEqual(await once(demo, "exit"), [0, null], "the demo's final check has failed");
    assert(picture.length < BYTES_MAX, `the picture has ${picture.length} bytes`);
    writeFileSync(file, picture);
    console.log(`${file}: ${picture.length} bytes`);
  } finally {
    demo.kill();
    await browser.close();
  }
})();
