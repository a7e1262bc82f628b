// `Buffer`, `TextEncoder` and `TextDecoder`. Bytes cross to the host as Base64, which the engine converts quickly.
(core) => {
  const { ArrayBuffer, DataView, Math, RangeError, String, Symbol, TypeError, Uint8Array, Uint16Array } = core.builtins;
  const units = (text) => Uint16Array.from({ length: text.length }, (_, at) => text.charCodeAt(at));
  const letters = (codes) => core.builtins.Array.from(codes, (code) => String.fromCharCode(code)).join("");
  const plain = (view) =>
    ArrayBuffer.isView(view) ? new Uint8Array(view.buffer, view.byteOffset, view.byteLength) : new Uint8Array(view);
  const fromBase64 = (text) => {
    const digits = text
      .split("=")[0]
      .replaceAll("-", "+")
      .replaceAll("_", "/")
      .replace(/[^A-Za-z0-9+/]+/g, "");
    return Uint8Array.fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits);
  };

  // Each encoding has a function from text to bytes, and one back.
  const utf8 = [
    (text) => Uint8Array.fromBase64(core.host.encode(text.toWellFormed())),
    (bytes) => core.host.decode(bytes.toBase64()),
  ];
  const latin1 = [(text) => new Uint8Array(units(text)), letters];
  const utf16le = [
    (text) => plain(units(text)),
    (bytes) => letters(new Uint16Array(bytes.slice(0, bytes.length & ~1).buffer)),
  ];
  const ENCODINGS = {
    __proto__: null,
    utf8,
    latin1,
    utf16le,
    binary: latin1,
    ucs2: utf16le,
    ascii: [latin1[0], (bytes) => letters(bytes.map((byte) => byte & 127))],
    hex: [(text) => Uint8Array.fromHex(text.slice(0, text.search(/[^0-9a-f]|$/i) & ~1)), (bytes) => bytes.toHex()],
    base64: [fromBase64, (bytes) => bytes.toBase64()],
    base64url: [fromBase64, (bytes) => bytes.toBase64({ alphabet: "base64url", omitPadding: true })],
  };
  const find = (name) => ENCODINGS[name.toLowerCase().replace("-", "")];
  const encoding = (name) => {
    const found = find(name ?? "utf8");
    if (!found) throw new TypeError(`Unknown encoding: ${name}`);
    return found;
  };
  const bytesOf = (value, name) =>
    typeof value === "string"
      ? encoding(name)[0](value)
      : typeof value === "number"
        ? Uint8Array.of(value)
        : plain(value);
  const whole = (what, rest) => rest.length && core.unsupported(`${what} with these arguments`);

  class Buffer extends Uint8Array {
    static from(value, ...rest) {
      if (typeof value === "string") return new Buffer(bytesOf(value, rest[0]).buffer);
      if (typeof value !== "object" || !value)
        throw new TypeError("the argument must be a string, a buffer or an array");
      if (value instanceof ArrayBuffer) return new Buffer(value, ...rest);
      return new Buffer(value.type === "Buffer" ? value.data : value);
    }
    static alloc(size, fill, name) {
      return fill === undefined ? new Buffer(size) : new Buffer(size).fill(fill, 0, size, name);
    }
    static allocUnsafe(size) {
      return new Buffer(size);
    }
    static isBuffer(value) {
      return value instanceof Buffer;
    }
    static isEncoding(name) {
      return typeof name === "string" && !!find(name);
    }
    static byteLength(value, name) {
      return bytesOf(value, name).length;
    }
    static compare(a, b) {
      const at = a.findIndex((byte, at) => byte !== b[at]);
      return Math.sign(at < 0 || at >= b.length ? a.length - b.length : a[at] - b[at]);
    }
    static concat(pieces, size = pieces.reduce((sum, piece) => sum + piece.length, 0)) {
      const all = new Buffer(size);
      pieces.reduce((at, piece) => at + Buffer.prototype.copy.call(piece, all, at), 0);
      return all;
    }

    toString(name, start = 0, end = this.length) {
      return encoding(name)[1](plain(this).subarray(Math.max(start, 0), Math.max(end, 0)));
    }
    toLocaleString(...values) {
      return this.toString(...values);
    }
    toJSON() {
      return { type: "Buffer", data: [...this] };
    }
    slice(start, end) {
      return this.subarray(start, end);
    }
    equals(other) {
      return Buffer.compare(this, other) === 0;
    }
    compare(other, ...rest) {
      return whole("compare", rest) || Buffer.compare(this, other);
    }
    copy(target, at = 0, start = 0, end = this.length) {
      const bytes = plain(this)
        .subarray(start, end)
        .subarray(0, Math.max(target.length - at, 0));
      if (bytes.length) target.set(bytes, at);
      return bytes.length;
    }
    write(text, ...rest) {
      const name = typeof rest.at(-1) === "string" ? rest.pop() : undefined;
      const [bytes, [at = 0, max = 1 / 0]] = [bytesOf(text, name), rest];
      let size = Math.min(bytes.length, max, this.length - at);
      // No part of a character is written.
      while (encoding(name) === utf8 && (bytes[size] & 0xc0) === 0x80) size--;
      this.set(bytes.subarray(0, size), at);
      return size;
    }
    fill(value, ...rest) {
      const name = typeof rest.at(-1) === "string" ? rest.pop() : undefined;
      const [bytes, [start = 0, end = this.length]] = [bytesOf(value, name), rest];
      if (bytes.length < 2) return super.fill(bytes[0] ?? 0, start, end);
      for (let at = start; at < end; at++) this[at] = bytes[(at - start) % bytes.length];
      return this;
    }
    #search(method, value, rest) {
      const name = typeof rest.at(-1) === "string" ? rest.pop() : undefined;
      if (typeof value === "number") return Uint8Array.prototype[method].call(this, value & 255, ...rest);
      return letters(this)[method](letters(bytesOf(value, name)), rest[0] < 0 ? this.length + rest[0] : rest[0]);
    }
    indexOf(value, ...rest) {
      return this.#search("indexOf", value, rest);
    }
    lastIndexOf(value, ...rest) {
      return this.#search("lastIndexOf", value, rest);
    }
    includes(value, ...rest) {
      return this.indexOf(value, ...rest) >= 0;
    }
    [Symbol.for("nodejs.util.inspect.custom")]() {
      const more = this.length > 50 ? ` ... ${this.length - 50} more byte${this.length > 51 ? "s" : ""}` : "";
      return `<Buffer ${this.toString("hex", 0, 50).replace(/..(?=.)/g, "$& ")}${more}>`;
    }
  }

  for (const kind of [
    "Int8",
    "Uint8",
    "Int16",
    "Uint16",
    "Int32",
    "Uint32",
    "BigInt64",
    "BigUint64",
    "Float32",
    "Float64",
  ]) {
    const size = kind.match(/\d+/)[0] / 8;
    const view = (bytes) => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (const name of [{ Float32: "Float", Float64: "Double" }[kind] ?? kind, kind.replace("Uint", "UInt")].filter(
      (name) => !/Float\d/.test(name),
    )) {
      for (const order of size === 1 ? [""] : ["LE", "BE"]) {
        Buffer.prototype[`read${name}${order}`] = function (at = 0) {
          return view(this)[`get${kind}`](at, order === "LE");
        };
        Buffer.prototype[`write${name}${order}`] = function (value, at = 0) {
          const [span, isSigned] = [2 ** (8 * size), kind.includes("Int")];
          if (!kind.includes("Float") && (value < (isSigned ? -span / 2 : 0) || value >= (isSigned ? span / 2 : span)))
            throw new RangeError("the value is out of range");
          return (view(this)[`set${kind}`](at, value, order === "LE"), at + size);
        };
      }
    }
  }

  class TextEncoder {
    get encoding() {
      return "utf-8";
    }
    encode(text = "") {
      return utf8[0](`${text}`);
    }
  }

  class TextDecoder {
    #held = new Uint8Array();
    #hasBegun = false;
    #options;
    constructor(name = "utf8", options = {}) {
      if (find(name) !== utf8) core.unsupported(`decoding ${name}`);
      this.#options = options;
    }
    get encoding() {
      return "utf-8";
    }
    decode(input = [], { stream } = {}) {
      let bytes = plain(Buffer.concat([this.#held, plain(input)]));
      // A stream holds back a character whose last bytes are missing.
      const back = [1, 2, 3].find((back) => (bytes.at(-back) & 0xc0) !== 0x80);
      const cut = bytes.length - (stream && back && bytes.at(-back) >= [0xc0, 0xe0, 0xf0][back - 1] ? back : 0);
      [bytes, this.#held] = [bytes.subarray(0, cut), bytes.slice(cut)];
      const text = utf8[1](bytes);
      if (this.#options.fatal && Buffer.compare(utf8[0](text), bytes))
        throw new TypeError("The encoded data was not valid for encoding utf-8");
      const hasMark = !this.#hasBegun && !this.#options.ignoreBOM && text.startsWith("\ufeff");
      this.#hasBegun = stream && (this.#hasBegun || cut > 0);
      return hasMark ? text.slice(1) : text;
    }
  }

  return { Buffer, TextEncoder, TextDecoder };
};
