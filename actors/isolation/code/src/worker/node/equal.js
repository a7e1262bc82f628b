// The deep equality of `assert`, strict or loose.
(core) => {
  const {
    Array,
    ArrayBuffer,
    BigInt,
    Boolean,
    DataView,
    Date,
    Error,
    Map,
    Number,
    Object,
    Reflect,
    RegExp,
    Set,
    String,
    Symbol,
    Uint8Array,
  } = core.builtins;
  const isObject = (value) => typeof value === "object" && value !== null;
  const isEnumerable = (owner, key) => Object.prototype.propertyIsEnumerable.call(owner, key);
  const kind = (value) => Object.prototype.toString.call(value);

  // Returns the state of a built-in object that its properties do not show.
  const hidden = (value) => {
    if (Array.isArray(value)) return [value.length];
    if (value instanceof RegExp) return [value.source, value.flags, value.lastIndex];
    if (value instanceof Error) return [value.name, value.message, value.cause, value.errors];
    if (value instanceof ArrayBuffer) return [new Uint8Array(value).toHex()];
    if (value instanceof DataView) return [new Uint8Array(value.buffer, value.byteOffset, value.byteLength).toHex()];
    if (value instanceof Set || value instanceof Map) return [value.size];
    return [Date, Number, String, Boolean, BigInt, Symbol].some((kind) => value instanceof kind)
      ? [value.valueOf()]
      : [];
  };

  return (left, right, isStrict) => {
    const keys = (value) =>
      isStrict ? Reflect.ownKeys(value).filter((key) => isEnumerable(value, key)) : Object.keys(value);
    // A pair that is being compared counts as equal, which ends cycles.
    const open = [];

    const haveSameEntries = (a, b) => {
      const isFound = (from, key) => from.has(key) && (a instanceof Set || equal(a.get(key), b.get(key)));
      const rest = [...b.entries()].filter(([key]) => !isFound(a, key));
      return [...a.entries()]
        .filter(([key]) => !isFound(b, key))
        .every(([key, item]) => {
          const at = rest.findIndex((other) => equal(key, other[0]) && equal(item, other[1]));
          return at >= 0 && rest.splice(at, 1);
        });
    };

    const equal = (a, b) => {
      if (Object.is(a, b)) return true;
      if (!isObject(a) || !isObject(b)) return !isStrict && !isObject(a) && !isObject(b) && a == b;
      if (kind(a) !== kind(b) || (isStrict && Object.getPrototypeOf(a) !== Object.getPrototypeOf(b))) return false;
      if (open.some(([x, y]) => x === a && y === b)) return true;
      open.push([a, b]);
      const [names, state] = [keys(a), hidden(b)];
      const isEqual =
        hidden(a).every((item, at) => equal(item, state[at])) &&
        names.length === keys(b).length &&
        names.every((key) => isEnumerable(b, key) && equal(a[key], b[key])) &&
        (!(a instanceof Set || a instanceof Map) || haveSameEntries(a, b));
      open.pop();
      return isEqual;
    };
    return equal(left, right);
  };
};
