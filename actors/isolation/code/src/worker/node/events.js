// The module `events`.
(core) => {
  const { Error, Map, Object, Promise, TypeError, WeakMap } = core.builtins;
  const tables = new WeakMap();
  const table = (emitter) => tables.get(emitter) ?? tables.set(emitter, new Map()).get(emitter);
  // A change replaces the list, so that an `emit` in progress keeps its own.
  const entries = (emitter, event) => table(emitter).get(event) ?? [];
  const keep = (emitter, event, list) => (
    list.length ? table(emitter).set(event, list) : table(emitter).delete(event),
    emitter
  );

  const adder = (isOnce, isFirst) =>
    function (event, listener) {
      if (typeof listener !== "function") throw new TypeError("the listener must be a function");
      if (entries(this, "newListener").length) this.emit("newListener", event, listener);
      const list = entries(this, event);
      return keep(this, event, list.toSpliced(isFirst ? 0 : list.length, 0, { listener, isOnce }));
    };
  const remove = (emitter, event, entry) => {
    if (!entry) return emitter;
    keep(
      emitter,
      event,
      entries(emitter, event).filter((it) => it !== entry),
    );
    if (entries(emitter, "removeListener").length) emitter.emit("removeListener", event, entry.listener);
    return emitter;
  };
  function off(event, listener) {
    return remove(
      this,
      event,
      entries(this, event).findLast((it) => it.listener === listener),
    );
  }

  // Older code calls this as a function, which a class would refuse.
  function EventEmitter(options) {
    core.only("EventEmitter", options);
  }
  Object.assign(EventEmitter.prototype, {
    on: adder(false, false),
    addListener: adder(false, false),
    once: adder(true, false),
    prependListener: adder(false, true),
    prependOnceListener: adder(true, true),
    off,
    removeListener: off,
    removeAllListeners(event) {
      for (const name of event === undefined ? this.eventNames() : [event])
        for (const entry of entries(this, name).toReversed()) remove(this, name, entry);
      return this;
    },
    emit(event, ...values) {
      const list = entries(this, event);
      if (event === "error" && !list.length)
        throw values[0] instanceof Error
          ? values[0]
          : new Error(`Unhandled error. (${core.load("inspect").inspect(values[0])})`);
      for (const entry of list) {
        if (entry.hasFired) continue;
        if (entry.isOnce) remove(this, event, Object.assign(entry, { hasFired: true }));
        entry.listener.apply(this, values);
      }
      return list.length > 0;
    },
    listeners(event) {
      return entries(this, event).map((it) => it.listener);
    },
    listenerCount(event, listener) {
      return entries(this, event).filter((it) => !listener || it.listener === listener).length;
    },
    eventNames() {
      return [...table(this).keys()];
    },
    // The maximum only controls a warning.
    setMaxListeners() {
      return this;
    },
  });

  const once = (emitter, event, options) =>
    new Promise((resolve, reject) => {
      core.only("once", options);
      const done = (...values) => (emitter.off("error", fail), resolve(values));
      const fail = (error) => (emitter.off(event, done), reject(error));
      emitter.once(event, done);
      if (event !== "error") emitter.once("error", fail);
    });
  return Object.assign(EventEmitter, { EventEmitter, once });
};
