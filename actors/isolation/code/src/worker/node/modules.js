// `require` and `import`, and the modules that are too small for a file.
(core) => {
  const { Error, Map, Object, Promise, Symbol, TypeError, performance } = core.builtins;
  const { load, timers } = core;

  const promised = {
    setTimeout: (delay, value, options) => (
      core.only("setTimeout", options),
      new Promise((done) => timers.setTimeout(done, delay, value))
    ),
    setImmediate: (value) => new Promise((done) => timers.setImmediate(done, value)),
  };

  const promisify = (original) => {
    if (typeof original !== "function") throw new TypeError("the argument must be a function");
    const custom = original[promisify.custom] ?? (original === timers[original.name] && promised[original.name]);
    return (
      custom ||
      function (...values) {
        return new Promise((done, fail) =>
          original.call(this, ...values, (error, value) => (error ? fail(error) : done(value))),
        );
      }
    );
  };
  promisify.custom = Symbol.for("nodejs.util.promisify.custom");

  const makers = new Map(
    Object.entries({
      assert: () => load("assert"),
      "assert/strict": () => load("assert").strict,
      buffer: () => ({ Buffer: load("buffer").Buffer }),
      events: () => load("events"),
      fs: () => load("fs").module,
      "fs/promises": () => load("fs").module.promises,
      os: () => ({ EOL: "\n", platform: () => "linux" }),
      path: () => load("path"),
      perf_hooks: () => ({ performance }),
      process: () => load("process"),
      readline: () => load("readline"),
      "readline/promises": () => load("readline").promises,
      timers: () => ({ ...timers, promises: promised }),
      "timers/promises": () => promised,
      util: () => ({
        format: load("inspect").format,
        inspect: load("inspect").inspect,
        inherits: (child, parent) => void Object.setPrototypeOf(child.prototype, parent.prototype),
        isDeepStrictEqual: (a, b) => load("equal")(a, b, true),
        promisify,
        get TextDecoder() {
          return load("buffer").TextDecoder;
        },
        get TextEncoder() {
          return load("buffer").TextEncoder;
        },
      }),
    }),
  );

  const made = new Map();
  const require = (wanted) => {
    const name = wanted.replace(/^node:/, "");
    if (!makers.has(name)) {
      const text = `Cannot find module '${wanted}': this is not Node, and has only ${[...makers.keys()].join(", ")}`;
      throw Object.assign(new Error(text), { code: "MODULE_NOT_FOUND" });
    }
    if (!made.has(name)) made.set(name, makers.get(name)());
    return made.get(name);
  };

  // Returns the name and the text of each module that some code may import.
  const imports = (code) =>
    [...makers.keys()]
      .flatMap((name) => [name, `node:${name}`])
      .filter((name) => [..."\"'`"].some((mark) => code.includes(mark + name + mark)))
      .map((name) => [
        name,
        `const all = globalThis.require("${name}"); export default all; export const { ${Object.keys(require(name))} } = all;`,
      ]);

  return { require, imports };
};
