// Follows a response of Umbel's `sse` in a browser. This file has no dependencies: copy it beside your page.
// It reads by `fetch`, because an `EventSource` can neither send headers, nor see a status or a dead connection.

// The server sends a comment every 15 s, so a connection that misses two is dead.
const SILENCE_MS_MAX = 35_000;
// The server asks for a shorter delay only at the routine end of `age_max`.
const ROUTINE_MS_MAX = 200;

/**
 * Passes each event of `url` to the function of its name in `on`, and resumes after each interruption.
 *
 * The main feed's events are named `message`. Each function is optional, and these names have a fixed meaning:
 *
 *   open(response)   A connection has begun. It may be a routine one, so keep what the page shows.
 *   error()          The connection is lost or has failed. Another attempt follows.
 *   refused(status)  The server has refused the request, as with 401 after a logout. No attempt follows.
 *   reset()          All feeds begin again. Discard their earlier events.
 *   skipped(data)    The server has left out an event that it cannot decode.
 *   failed(data)     The feed `data.feed` has stopped until the next connection.
 *   unavailable()    The server cannot serve the feeds now. Another attempt follows.
 *   end()            The main feed is complete. No attempt follows.
 *
 * `position` is the id after which the feeds begin. All other options, such as `headers`, go to `fetch`.
 * Returns an object with the current `position`, and with `close()`, after which no function is called.
 */
export function follow(url, on, { position = "", ...options } = {}) {
  const target = new URL(url, location.href);
  const feed = { position, close };
  let isClosed = false;
  let connection, heardAt, delay;

  const disconnect = () => connection.abort();
  // Timers may stand still while a computer sleeps, but the date does not.
  const watchdog = setInterval(() => Date.now() - heardAt > SILENCE_MS_MAX && disconnect(), 1000);
  // A browser may keep a page and its connection for the back button. The page's timers wait for its return.
  addEventListener("pagehide", disconnect);

  function close() {
    isClosed = true;
    clearInterval(watchdog);
    removeEventListener("pagehide", disconnect);
    disconnect();
  }

  function notify(name, value) {
    try {
      if (!isClosed) on[name]?.(value);
    } catch (error) {
      // A bug of the page must not look like a lost connection.
      reportError(error);
    }
  }

  function receive(text) {
    const fields = {};
    for (const [, name, value] of text.matchAll(/(?:^|\n)(\w+): ?([^\n]*)/g)) fields[name] = value;
    // An event of any name can have an id, which has the positions of all feeds.
    if (fields.id) feed.position = fields.id;
    if (fields.retry) delay = Number(fields.retry);
    if (fields.data) notify(fields.event ?? "message", JSON.parse(fields.data));
    if (fields.event === "end") close();
  }

  async function read() {
    // As a header, the position would cost a page of another origin a preflight.
    if (feed.position) target.searchParams.set("last_event_id", feed.position);
    const response = await fetch(target, { cache: "no-store", ...options, signal: connection.signal });
    if (response.status >= 500 || [408, 429].includes(response.status)) {
      delay += 1000 * (Number(response.headers.get("Retry-After")) || 0);
      return;
    }
    if (!response.ok || !response.headers.get("Content-Type")?.startsWith("text/event-stream")) {
      notify("refused", response.status);
      return close();
    }
    notify("open", response);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let unread = "";
    for (let piece; !(piece = await reader.read()).done; ) {
      heardAt = Date.now();
      const events = (unread + piece.value).split("\n\n");
      // An event counts only when it is whole. If it is cut off, the next connection brings it again.
      unread = events.pop();
      for (const event of events) if (!isClosed) receive(event);
    }
  }

  async function run() {
    while (!isClosed) {
      connection = new AbortController();
      heardAt = Date.now();
      // The delay is random, so that the clients of a failed node do not all return at once.
      delay = 500 + Math.random() * 2500;
      // Each failure has the same remedy, and the browser logs those of the network.
      await read().catch(() => {});
      disconnect();
      if (delay > ROUTINE_MS_MAX) notify("error");
      if (!isClosed) await new Promise((resolve) => setTimeout(resolve, delay));
    }
  }

  run();
  return feed;
}

/**
 * Returns a function for the events of a presence, which calls `show` with the values of all members.
 *
 * Equal values appear once. A user is a member twice with two windows, and for some seconds after a reconnection.
 */
export function members(show) {
  let all = {};
  return (change) => {
    all = change.members ?? all;
    if (change.joined) all[change.joined.id] = change.joined.value;
    if (change.left) delete all[change.left.id];
    const distinct = new Map(Object.values(all).map((value) => [JSON.stringify(value), value]));
    show([...distinct.values()]);
  };
}
