// `structuredClone`.
(core) => {
  const { Array, ArrayBuffer, BigInt, Boolean, DOMException, DataView, Date, Error, Map, Number, Object, Promise } =
    core.builtins;
  const { RegExp, Set, String, Symbol, WeakMap, WeakRef, WeakSet } = core.builtins;
  const ERRORS = ["EvalError", "RangeError", "ReferenceError", "SyntaxError", "TypeError", "URIError"];
  const define = (owner, key, value, enumerable) =>
    Object.defineProperty(owner, key, { value, enumerable, writable: true, configurable: true });

  // Returns the copy of an object that contains no other values, or nothing.
  const leaf = (value, copy) => {
    if (value instanceof Date) return new Date(value);
    if (value instanceof RegExp) return new RegExp(value);
    if (value instanceof ArrayBuffer) return value.slice();
    if (ArrayBuffer.isView(value)) {
      return new core.builtins[value[Symbol.toStringTag]](
        copy(value.buffer),
        value.byteOffset,
        value instanceof DataView ? value.byteLength : value.length,
      );
    }
    if ([Number, String, Boolean, BigInt].some((kind) => value instanceof kind)) return Object(value.valueOf());
  };

  return (root, options) => {
    core.only("structuredClone", options);
    const copies = new Map();
    const remember = (value, made) => (copies.set(value, made), made);
    const copy = (value) => {
      const isOpaque = [Promise, WeakMap, WeakRef, WeakSet, core.builtins.Iterator].some(
        (kind) => value instanceof kind,
      );
      if (typeof value === "function" || typeof value === "symbol" || isOpaque) {
        throw new DOMException(`${String(value)} could not be cloned.`, "DataCloneError");
      }
      if (typeof value !== "object" || !value) return value;
      let made = copies.get(value) ?? leaf(value, copy);
      if (made) return remember(value, made);
      if (value instanceof Map) {
        made = remember(value, new Map());
        for (const [key, item] of value) made.set(copy(key), copy(item));
      } else if (value instanceof Set) {
        made = remember(value, new Set());
        for (const item of value) made.add(copy(item));
      } else if (value instanceof Error) {
        made = remember(value, new core.builtins[ERRORS.includes(value.name) ? value.name : "Error"](value.message));
        for (const key of ["stack", "cause"]) if (key in value) define(made, key, copy(value[key]), false);
      } else {
        made = remember(value, Array.isArray(value) ? new Array(value.length) : {});
        for (const key of Object.keys(value)) define(made, key, copy(value[key]), true);
      }
      return made;
    };
    return copy(root);
  };
};
