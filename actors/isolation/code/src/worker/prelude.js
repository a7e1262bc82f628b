// Defines the globals that the language itself lacks, and returns the hooks for javascript.rs.
(print, readLine, sendValue, exit) => {
  // The code may declare its own variables with these names.
  const { Array, Date, Error, JSON, Map, Object, Promise, RegExp, Set, String, performance } = globalThis;
  const timers = new Map();
  const rejections = new Map();
  let lastTimer = 0;
  let locate;

  const trace = (error) => {
    const frames = String(error.stack ?? "").split("\n").filter((line) => line && !line.includes("<prelude>"));
    // The removal of types moves the lines.
    const origin = (_, line, column) => `:${locate(+line, +column).join(":")}`;
    const lines = frames.map((line) => line.replace(/:(\d{1,9}):(\d{1,9})(?=\)?$)/, origin));
    if (error.message === "require is not defined") lines.push("There are no modules; readline() reads the input.");
    return [error, ...lines].join("\n");
  };

  const show = (value, parents = []) => {
    if (typeof value === "string") return parents.length ? `'${value}'` : value;
    if (typeof value === "bigint") return `${value}n`;
    if (typeof value === "function") return `[Function: ${value.name || "anonymous"}]`;
    if (value === null || typeof value !== "object" || value instanceof RegExp) return String(value);
    if (value instanceof Error) return trace(value);
    if (value instanceof Date) return value.toJSON() ?? "Invalid Date";
    if (parents.includes(value)) return "[Circular]";
    if (parents.length > 8) return "[Object]";
    const inner = (item) => show(item, [...parents, value]);
    const list = (open, items, close) => (items.length ? `${open} ${items.join(", ")} ${close}` : open + close);
    if (Array.isArray(value)) return list("[", value.map(inner), "]");
    if (value instanceof Set) return list(`Set(${value.size}) {`, [...value].map(inner), "}");
    if (value instanceof Map) {
      return list(`Map(${value.size}) {`, [...value].map((pair) => pair.map(inner).join(" => ")), "}");
    }
    return list("{", Object.entries(value).map(([key, item]) => `${key}: ${inner(item)}`), "}");
  };

  const write = (descriptor) => (text) => print(descriptor, String(text).toWellFormed());
  const log = (descriptor) => (...values) => {
    if (typeof values[0] === "string" && values.length > 1) {
      const fill = (mark) => (mark === "%%" ? "%" : values.length ? show(values.shift()) : mark);
      values.unshift(values.shift().replace(/%[%sdifoO]/g, fill));
    }
    write(descriptor)(values.map((value) => show(value)).join(" ") + "\n");
  };

  const schedule = (repeats) => (callback, delay, ...values) => {
    const period = delay > 0 ? +delay : 0;
    timers.set(++lastTimer, { id: lastTimer, at: performance.now() + period, period, repeats, callback, values });
    return lastTimer;
  };
  const cancel = (id) => void timers.delete(id);

  const return_val = (value) => {
    if (value instanceof Promise) value.then(return_val);
    else sendValue((typeof value === "string" ? value : JSON.stringify(value) ?? "null").toWellFormed());
  };

  Object.assign(globalThis, {
    console: {
      log: log(1), info: log(1), debug: log(1), warn: log(2), error: log(2), trace: log(2),
      dir: (value) => log(1)(value),
      table: (rows) => log(1)(rows),
      assert: (holds, ...values) => void (holds || log(2)("Assertion failed" + (values.length ? ":" : ""), ...values)),
    },
    process: { env: {}, exit: (status) => exit(status & 255), stdout: { write: write(1) }, stderr: { write: write(2) } },
    readline: () => readLine() ?? null,
    setTimeout: schedule(false),
    setInterval: schedule(true),
    clearTimeout: cancel,
    clearInterval: cancel,
    return_val,
  });

  return {
    begin(input, locator) {
      globalThis.input_data = JSON.parse(input);
      locate = locator;
    },
    describe: (thrown) => show(thrown).toWellFormed(),
    track: (promise, reason, isHandled) => void (isHandled ? rejections.delete(promise) : rejections.set(promise, reason)),
    // Runs a timer that is due. Returns the milliseconds to wait, or nothing at the end.
    step(isPending) {
      for (const reason of rejections.values()) throw reason;
      let next;
      for (const timer of timers.values()) if (!next || timer.at < next.at) next = timer;
      if (!next && isPending) throw new Error("the code awaits a promise that can never settle");
      if (!next) return;
      const now = performance.now();
      if (next.at > now) return next.at - now;
      if (next.repeats) next.at = now + next.period;
      else timers.delete(next.id);
      (0, next.callback)(...next.values);
      return 0;
    },
  };
}
