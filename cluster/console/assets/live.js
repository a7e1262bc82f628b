// Keeps a page current, and adds keys. Every page also works without this script.

const byId = (id) => document.getElementById(id);
let isFrozen = false;
let isGoing = false;

// Changes only what differs, so that the focus, the scroll position and typed text stay.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (old.nodeType === Node.TEXT_NODE) return void (old.data = fresh.data);
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const [before, after] = [[...old.childNodes], [...fresh.childNodes]];
  after.forEach((child, at) => (before[at] ? patch(before[at], child) : old.append(child)));
  before.slice(after.length).forEach((child) => child.remove());
}

// Returns the reason why the page must not change now, if there is one.
function hold() {
  if (isFrozen) return "Frozen. Press f to continue.";
  if (document.querySelector("details[open]")) return "Frozen while a change waits for its confirmation.";
  return getSelection().isCollapsed ? "" : "Frozen while text is selected.";
}

const rows = () => [...document.querySelectorAll("td:first-child a")];

async function refresh() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(15000) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!page.getElementById("main")) throw new Error("not a page");
  if (hold()) return;
  const selected = document.activeElement.href;
  for (const part of page.querySelectorAll("[data-live]")) patch(byId(part.id), part);
  // The selection follows its row if the order changes.
  if (document.activeElement.href !== selected) rows().find((row) => row.href === selected)?.focus({ preventScroll: true });
}

async function run() {
  for (let wait = Number(byId("main").dataset.refresh); wait > 0; ) {
    await new Promise((resolve) => setTimeout(resolve, wait));
    let notice = hold();
    wait = 1000;
    if (!notice && !document.hidden) {
      try {
        await refresh();
        wait = Number(byId("main").dataset.refresh);
      } catch {
        notice = "This page is out of date: its dashboard has ended. Start it again, and open the new URL.";
      }
    }
    if (byId("notice").textContent !== notice) byId("notice").textContent = notice;
  }
}

function move(by) {
  const all = rows();
  all[Math.max(0, Math.min(all.length - 1, all.indexOf(document.activeElement) + by))]?.focus();
}

function explain() {
  const row = rows().find((row) => row === document.activeElement);
  const query = new URLSearchParams(row?.search);
  location.assign(`./why?${new URLSearchParams({ name: query.get("name") ?? query.get("node") ?? "" })}`);
}

const keys = {
  g: () => (isGoing = true),
  j: () => move(1),
  k: () => move(-1),
  w: explain,
  f: () => (isFrozen = !isFrozen),
  "/": () => byId("find").focus(),
  "?": () => byId("keys").showModal(),
};

addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.matches("input")) return void (event.key === "Escape" && event.target.blur());
  const view = isGoing && [...byId("views").children].find((link) => link.dataset.key === event.key);
  isGoing = false;
  if (view) return view.click();
  if (!keys[event.key]) return;
  event.preventDefault();
  keys[event.key]();
});

run();
