// The module `fs`: the standard streams, and whole files in the worker's memory.
(core) => {
  const { Error, Map, Object, Promise, TypeError, Uint8Array } = core.builtins;
  const { Buffer } = core.load("buffer");
  const { resolve } = core.load("path");
  const OUTPUTS = new Map([
    [1, 1],
    [2, 2],
    ["/dev/stdout", 1],
    ["/dev/stderr", 2],
  ]);
  // The pieces of each file, by its absolute path.
  const files = new Map();

  const settings = (what, options) =>
    core.only(what, typeof options === "string" ? { encoding: options } : options, "encoding");
  const missing = (syscall, path) => {
    const error = new Error(`ENOENT: no such file or directory, ${syscall} '${path}'`);
    throw Object.assign(error, { errno: -2, code: "ENOENT", syscall, path });
  };

  const input = () => {
    const pieces = [];
    for (let piece; (piece = core.host.readBase64());) pieces.push(Uint8Array.fromBase64(piece));
    return pieces;
  };

  const writer = (appends) => (path, data, options) => {
    if (typeof data !== "string" && !(data instanceof Uint8Array))
      throw new TypeError("the data must be a string or a Buffer");
    const bytes = Buffer.from(data, settings("writeFile", options).encoding);
    if (OUTPUTS.has(path)) return core.host.printBase64(OUTPUTS.get(path), bytes.toBase64());
    if (resolve(path).lastIndexOf("/") > 0) core.unsupported(`a file in another directory, such as ${path},`);
    if (appends && files.has(resolve(path))) files.get(resolve(path)).push(bytes);
    else files.set(resolve(path), [bytes]);
  };

  const calls = {
    readFile(path, options) {
      const { encoding } = settings("readFile", options);
      const bytes = Buffer.concat(
        path === 0 || path === "/dev/stdin" ? input() : (files.get(resolve(path)) ?? missing("open", path)),
      );
      return encoding ? bytes.toString(encoding) : bytes;
    },
    writeFile: writer(false),
    appendFile: writer(true),
    unlink: (path) => void (files.delete(resolve(path)) || missing("unlink", path)),
  };

  const module = {
    promises: {},
    existsSync: (path) => files.has(resolve(path)) || resolve(path) === "/",
    writeSync(descriptor, data, ...rest) {
      if (!OUTPUTS.has(descriptor) || rest.length)
        core.unsupported("writeSync with other arguments than 1 or 2 and the data");
      calls.writeFile(descriptor, data);
      return Buffer.byteLength(data);
    },
  };
  for (const [name, call] of Object.entries(calls)) {
    module[`${name}Sync`] = call;
    module.promises[name] = (...values) =>
      new Promise((done) => core.timers.setImmediate(done)).then(() => call(...values));
    module[name] = (...values) => {
      const callback = values.pop();
      if (typeof callback !== "function") throw new TypeError("the callback must be a function");
      module.promises[name](...values).then(
        (result) => core.nextTick(callback, null, result),
        (error) => core.nextTick(callback, error),
      );
    };
  }

  // Sends the files to the application, except the hidden ones.
  const deliver = () => {
    for (const [path, pieces] of files) {
      if (!path.startsWith("/.")) core.host.sendFile(path.slice(1).toWellFormed(), Buffer.concat(pieces).toBase64());
    }
    files.clear();
  };
  return { module, deliver };
};
