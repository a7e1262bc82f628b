// `process.stdin`. A read blocks the worker, so timers wait while the input is open and empty.
(core) => {
  const { Object, Symbol } = core.builtins;
  const { Buffer, TextDecoder } = core.load("buffer");
  const EventEmitter = core.load("events");
  let [isFlowing, isScheduled, hasEnded, decoder, unread] = [undefined, false, false, undefined, null];

  // Returns the next piece, or null at the end.
  const next = () => {
    const bytes = Buffer.from(core.host.readBase64(), "base64");
    const text = decoder?.decode(bytes, { stream: bytes.length > 0 });
    return decoder ? text || (bytes.length ? next() : null) : bytes.length ? bytes : null;
  };
  const end = () => {
    hasEnded = true;
    stdin.emit("end");
    stdin.emit("close");
  };
  const pump = () => {
    if (isScheduled || hasEnded) return;
    isScheduled = true;
    core.timers.setImmediate(() => {
      isScheduled = false;
      const isPulled = stdin.listenerCount("readable") > 0;
      if (hasEnded || !(isFlowing || isPulled)) return;
      const piece = next();
      if (isPulled) {
        if (piece !== null)
          unread = unread === null ? piece : decoder ? unread + piece : Buffer.concat([unread, piece]);
        stdin.emit("readable");
      } else if (piece !== null) stdin.emit("data", piece);
      if (piece === null) end();
      else pump();
    });
  };

  const stdin = Object.assign(new EventEmitter(), {
    fd: 0,
    setEncoding(encoding) {
      // Text in ASCII is the same in UTF-8.
      decoder = new TextDecoder(encoding === "ascii" ? "utf8" : encoding, { ignoreBOM: true });
      return stdin;
    },
    resume: () => ((isFlowing = true), pump(), stdin),
    pause: () => ((isFlowing = false), stdin),
    destroy: () => ((hasEnded = true), stdin),
    read(size) {
      if (size !== undefined) core.unsupported("read with a size");
      const piece = unread;
      unread = null;
      if (piece !== null) stdin.emit("data", piece);
      return piece;
    },
    pipe: (to) => (stdin.on("data", (piece) => to.write(piece)), to),
    async *[Symbol.asyncIterator]() {
      for (let piece; (piece = next()) !== null;) yield piece;
      end();
    },
  });
  for (const name of ["on", "addListener", "once", "prependListener", "prependOnceListener"]) {
    stdin[name] = (event, listener) => {
      if (event === "data") isFlowing ??= true;
      pump();
      return EventEmitter.prototype[name].call(stdin, event, listener);
    };
  }
  return stdin;
};
