// The start of Chromium, and the requests to the Rust test that runs a script.
const { execSync } = require("node:child_process");
const { once } = require("node:events");
const { chromium } = require("playwright-core");

// Asks the test to kill, stop or start a node, and waits for that.
async function order(action, node) {
  console.log(`${action} ${node}`);
  await once(process.stdin, "data");
}

async function run(main) {
  const executablePath = process.env.TEST_CHROMIUM ?? execSync("command -v chromium").toString().trim();
  const browser = await chromium.launch({ executablePath });
  await main(browser).finally(() => browser.close());
  process.exit();
}

module.exports = { order, run };
