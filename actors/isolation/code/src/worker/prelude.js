// Defines the globals that the language itself lacks, and returns the hooks for javascript.rs.
//
// Every worker compiles this file, so it has only the event loop and the commonest functions. The rest
// is in the folder `node`. Each file there is a function of `core`, which runs at its first use.
(host) => {
  // The code may declare its own variables with these names, or replace them.
  const { Array, BigInt, Date, Error, JSON, Map, Number, Object, Promise, String, Symbol, TypeError, performance } =
    globalThis;
  const [parts, timers, rejections] = [new Map(), new Map(), new Map()];
  let [ticks, lastTimer, isFirstTurn, isStuck, hasEnded] = [[], 0, true, false, false];
  let turnBegan = 0;

  const core = {
    host,
    builtins: Object.create(null, Object.getOwnPropertyDescriptors(globalThis)),
    indent: "",
    load(name) {
      if (!parts.has(name)) parts.set(name, host.load(name)(core));
      return parts.get(name);
    },
    unsupported(what) {
      throw new Error(`${what} is not supported, because this is not Node`);
    },
    // Refuses each option that would otherwise be ignored.
    only(what, options, ...names) {
      for (const key in options)
        if (options[key] !== undefined && !names.includes(key)) core.unsupported(`the option ${key} of ${what}`);
      return options ?? {};
    },
    nextTick: (callback, ...values) => void ticks.push(() => callback(...values)),
    exit: (status) => host.exit(end(status)),
    // Writes through the stream, which the code may have replaced.
    print(descriptor, text) {
      const stream = parts.get("process")?.[descriptor === 1 ? "stdout" : "stderr"];
      if (core.indent) text = text.replace(/^/gm, core.indent);
      if (stream) stream.write(text + "\n");
      else host.print(descriptor, text.toWellFormed() + "\n");
    },
    format(values) {
      const isPlain = (it) =>
        typeof it === "string"
          ? !it.includes("%")
          : typeof it === "boolean" || (typeof it === "number" && 1 / it !== -1 / 0);
      return values.every(isPlain) ? values.join(" ") : core.load("inspect").format(...values);
    },
  };

  class Timeout {
    #id = ++lastTimer;
    #timer;
    constructor(run, period, repeats) {
      this.#timer = { id: this.#id, run: () => run(this), period, repeats, holds: true };
      this.refresh();
    }
    refresh() {
      // An immediate precedes all timers of its turn, however long that turn takes.
      this.#timer.at = this.#timer.period ? performance.now() + this.#timer.period : turnBegan;
      timers.set(this.#id, this.#timer);
      return this;
    }
    ref() {
      return ((this.#timer.holds = true), this);
    }
    unref() {
      return ((this.#timer.holds = false), this);
    }
    hasRef() {
      return this.#timer.holds;
    }
    [Symbol.toPrimitive]() {
      return this.#id;
    }
    toJSON() {
      return this.#id;
    }
  }
  const schedule = (callback, period, values, repeats) => {
    if (typeof callback !== "function") throw new TypeError("the callback must be a function");
    return new Timeout((timer) => callback.apply(timer, values), period, repeats);
  };
  const period = (delay) => (delay >= 1 && delay < 2 ** 31 ? +delay : 1);
  const cancel = (timer) => void timers.delete(+timer);
  core.timers = {
    setTimeout: (callback, delay, ...values) => schedule(callback, period(delay), values, false),
    setInterval: (callback, delay, ...values) => schedule(callback, period(delay), values, true),
    // Node's start takes so long that the shortest timers of the main program are due first.
    setImmediate: (callback, ...values) => schedule(callback, isFirstTurn ? 1 : 0, values, false),
    clearTimeout: cancel,
    clearInterval: cancel,
    clearImmediate: cancel,
  };

  const return_val = (value) => {
    if (value instanceof Promise) value.then(return_val);
    else host.sendValue((typeof value === "string" ? value : (JSON.stringify(value) ?? "null")).toWellFormed());
  };

  const log =
    (descriptor) =>
    (...values) =>
      core.print(descriptor, core.format(values));
  const console = { log: log(1), info: log(1), debug: log(1), warn: log(2), error: log(2) };
  for (const name of "assert clear count countReset dir group groupCollapsed groupEnd table time timeEnd timeLog trace".split(
    " ",
  )) {
    console[name] = (...values) => void core.load("console")[name](...values);
  }
  const module = { id: ".", exports: {} };
  const require = Object.assign((name) => core.load("modules").require(name), { main: module });
  Object.assign(globalThis, core.timers, {
    console,
    return_val,
    module,
    require,
    exports: module.exports,
    global: globalThis,
  });
  globalThis.readline = () => host.readLine() ?? null;

  const lazy = (name, get) => {
    const set = (value) => Object.defineProperty(globalThis, name, { value, writable: true, configurable: true })[name];
    Object.defineProperty(globalThis, name, { get: () => set(get()), set, configurable: true });
  };
  lazy("process", () => core.load("process"));
  lazy("structuredClone", () => core.load("clone"));
  for (const name of ["Buffer", "TextEncoder", "TextDecoder"]) lazy(name, () => core.load("buffer")[name]);

  // The engine's own versions of these ignore their arguments, or give other results than Node's.
  // They remain for the calls for which `locale.js` has no result.
  for (const [{ name: kind, prototype }, ...names] of [
    [String, "localeCompare"],
    [Number, "toLocaleString"],
    [BigInt, "toLocaleString"],
    [Array, "toLocaleString"],
    [Object.getPrototypeOf(Uint8Array), "toLocaleString"],
    [Date, "toLocaleString", "toLocaleDateString", "toLocaleTimeString"],
  ]) {
    for (const name of names) {
      const own = prototype[name];
      const value = function (...values) {
        return core.load("locale")[kind][name](this, ...values) ?? own.call(this);
      };
      Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
    }
  }
  for (const name of ["toString", "toTimeString"]) {
    const own = Date.prototype[name];
    Date.prototype[name] = function () {
      return own.call(this).replace("GMT+0000", "$& (Coordinated Universal Time)");
    };
  }

  const emit = (event, ...values) => parts.get("process")?.emit(event, ...values);
  // Returns the exit status, after the listeners have had their turn.
  const end = (status) => {
    const process = parts.get("process") ?? {};
    if (status != null) process.exitCode = status;
    if (!hasEnded) ((hasEnded = true), emit("exit", process.exitCode ?? 0));
    if (core.wantsFiles) parts.get("fs")?.deliver();
    return process.exitCode & 255;
  };

  return {
    begin(job, locate) {
      Object.assign(core, job, { locate });
      Object.assign(globalThis, { input_data: JSON.parse(job.input), __filename: job.name, __dirname: "." });
    },
    end,
    imports: (text) => core.load("modules").imports(text),
    // No memory may be left to load the formatter.
    describe: (thrown) =>
      (thrown === null || thrown?.message === "out of memory" ? String(thrown) : core.format([thrown])).toWellFormed(),
    track: (promise, reason, isHandled) =>
      void (isHandled ? rejections.delete(promise) : rejections.set(promise, reason)),
    // Throws an exception again, unless the code has a listener for it.
    recover(thrown) {
      for (const [promise, reason] of rejections) if (reason === thrown) rejections.delete(promise);
      if (isStuck || !emit("uncaughtException", thrown, "uncaughtException")) throw thrown;
    },
    // Runs the callbacks of `nextTick`. In a module, the first promises precede them.
    tick() {
      if (core.isModule) return void (core.isModule = false);
      let done = 0;
      try {
        while (done < ticks.length) ticks[done++]();
      } finally {
        if (done) ticks = ticks.slice(done);
      }
    },
    // Runs a timer that is due. Returns the milliseconds to wait, or nothing at the end.
    step(isPending) {
      if (ticks.length) return 0;
      isFirstTurn = false;
      for (const [promise, reason] of rejections) {
        rejections.delete(promise);
        if (!emit("unhandledRejection", reason, promise)) throw reason;
        return 0;
      }
      let [next, holds] = [undefined, false];
      for (const timer of timers.values()) {
        holds ||= timer.holds;
        if (!next || timer.at < next.at) next = timer;
      }
      // No listener may recover from this error, because it would occur again at once.
      if (!holds && isPending) isStuck = true;
      if (isStuck) throw new Error("the code awaits a promise that can never settle");
      if (!holds) return;
      const now = performance.now();
      if (next.at > now) return next.at - now;
      if (next.repeats) next.at = now + next.period;
      else timers.delete(next.id);
      turnBegan = now;
      next.run();
      return 0;
    },
  };
};
