// `process`, with its two output streams.
(core) => {
  const { BigInt, Math, Number, Object, TypeError, Uint8Array, performance } = core.builtins;
  const EventEmitter = core.load("events");

  const output = (fd) =>
    Object.assign(new EventEmitter(), {
      fd,
      write(data, ...rest) {
        if (typeof data === "string" && typeof rest[0] === "string")
          data = core.load("buffer").Buffer.from(data, rest[0]);
        if (data instanceof Uint8Array) core.host.printBase64(fd, data.toBase64());
        else core.host.print(fd, `${data}`.toWellFormed());
        if (typeof rest.at(-1) === "function") core.nextTick(rest.at(-1));
        return true;
      },
    });

  const nanos = () => Math.round(performance.now() * 1e6);
  const hrtime = ([seconds, rest] = [0, 0]) => {
    const passed = nanos() - seconds * 1e9 - rest;
    return [Math.floor(passed / 1e9), passed % 1e9];
  };

  let argv, exitCode;
  const process = Object.assign(new EventEmitter(), {
    env: {},
    platform: "linux",
    versions: {},
    stdout: output(1),
    stderr: output(2),
    cwd: () => "/",
    exit: core.exit,
    nextTick: core.nextTick,
    hrtime: Object.assign(hrtime, { bigint: () => BigInt(nanos()) }),
    uptime: () => performance.now() / 1e3,
    on(event, listener) {
      if (event === "beforeExit") core.unsupported("the event beforeExit");
      return EventEmitter.prototype.on.call(this, event, listener);
    },
  });
  for (const name of ["arch", "execPath", "pid", "ppid", "title", "version"]) {
    Object.defineProperty(process, name, { get: () => core.unsupported(`process.${name}`) });
  }
  return Object.defineProperties(process, {
    argv: { get: () => (argv ??= ["node", core.name]), set: (list) => (argv = list), enumerable: true },
    stdin: { get: () => core.load("stdin"), enumerable: true },
    exitCode: {
      get: () => exitCode,
      set(status) {
        if (status != null && !Number.isInteger(+status)) throw new TypeError("the exit code must be an integer");
        exitCode = status == null ? undefined : +status;
      },
    },
  });
};
