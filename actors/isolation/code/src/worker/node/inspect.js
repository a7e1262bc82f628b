// `util.inspect` and `util.format`: the text that Node 20 prints for a value.
(core) => {
  const { Array, ArrayBuffer, BigInt, Boolean, DataView, Date, Error, JSON, Map, Math, Number, Object, Promise } =
    core.builtins;
  const { Reflect, RegExp, Set, String, Symbol, Uint8Array, WeakMap, WeakRef, WeakSet, parseFloat, parseInt } =
    core.builtins;
  const CUSTOM = Symbol.for("nodejs.util.inspect.custom");
  const ESCAPES = { "\n": "\\n", "\t": "\\t", "\r": "\\r", "\b": "\\b", "\f": "\\f", "\\": "\\\\", "'": "\\'" };
  const DEFAULTS = { depth: 2, breakLength: 80, maxArrayLength: 100, maxStringLength: 10000, compact: 3 };
  const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

  const quote = (text) => {
    const mark = !text.includes("'")
      ? "'"
      : !text.includes('"')
        ? '"'
        : text.includes("`") || text.includes("${")
          ? "'"
          : "`";
    const escape = (letter) => {
      if (letter === "'" && mark !== "'") return letter;
      const code = letter.charCodeAt(0).toString(16);
      return ESCAPES[letter] ?? (code.length > 2 ? `\\u${code}` : `\\x${code.toUpperCase().padStart(2, "0")}`);
    };
    return mark + text.replace(/[\0-\x1f\x7f-\x9f'\\\ud800-\udfff]/gu, escape) + mark;
  };

  // Returns the number of columns that a text takes in a terminal.
  const width = (text) => {
    if (!/[^ -~]/.test(text)) return text.length;
    const visible = text.normalize().replace(/[\p{Mn}\p{Me}\p{Cc}\p{Cf}]/gu, "");
    const wide =
      /[\u1100-\u115f\u2e80-\u303e\u3041-\ua4cf\uac00-\ud7a3\uf900-\ufaff\ufe30-\ufe6b\uff01-\uff60\uffe0-\uffe6\u{20000}-\u{3fffd}\p{Emoji_Presentation}]/gu;
    return [...visible.replace(wide, "..")].length;
  };

  const primitive = (value, state, level) => {
    if (typeof value === "bigint") return `${value}n`;
    if (typeof value !== "string") return Object.is(value, -0) ? "-0" : String(value);
    const [text, more] = [value.slice(0, state.maxStringLength), value.length - state.maxStringLength];
    const isLong = text.length > 16 && text.length > state.breakLength - 2 * level - 4;
    const lines = isLong ? text.match(/[^\n]*\n|[^\n]+/g) : [text];
    return (
      lines.map(quote).join(` +\n${"  ".repeat(level + 1)}`) + (more > 0 ? `... ${plural(more, "more character")}` : "")
    );
  };

  const trace = (error) => {
    const frames = String(error.stack ?? "")
      .split("\n")
      .filter((line) => line.startsWith("    at ") && !line.includes("<prelude>"));
    // The removal of types moves the lines.
    const origin = (_, line, column) => `:${core.locate(+line, +column).join(":")}`;
    const kind = error.constructor?.name;
    const name = error.name === "Error" && kind?.endsWith("Error") ? kind : error.name;
    const title = Error.prototype.toString.call({ name, message: error.message });
    const lines = frames.map((line) => line.replace(/:(\d{1,9}):(\d{1,9})(?=\)?$)/, origin));
    return lines.length ? [title, ...lines].join("\n") : `[${title}]`;
  };

  const className = (value) => {
    for (let owner = value; owner; owner = Object.getPrototypeOf(owner)) {
      const kind = Object.getOwnPropertyDescriptor(owner, "constructor")?.value;
      if (typeof kind === "function" && kind.name && kind.prototype && value instanceof kind) return kind.name;
    }
    return null;
  };

  const functionTitle = (value, kind) => {
    if (!/^class\b[^(]*\{/.test(core.builtins.Function.prototype.toString.call(value))) {
      return `[${kind ?? "Function"}${value.name ? `: ${value.name}` : " (anonymous)"}]`;
    }
    const parent = Object.getPrototypeOf(value)?.name;
    return `[class ${value.name || "(anonymous)"}${parent ? ` extends ${parent}` : ""}]`;
  };

  // Returns the elements of an array, with each run of holes as one.
  const elements = (array, max, show) => {
    const items = [];
    let [index, present] = [0];
    while (index < array.length && items.length < max) {
      if (Object.hasOwn(array, index)) {
        items.push(show(array[index++]));
        continue;
      }
      present ??= Object.keys(array).map(Number);
      const next = present.find((at) => at > index) ?? array.length;
      items.push(`<${plural(next - index, "empty item")}>`);
      index = next;
    }
    return [items, array.length - index];
  };

  // Returns the text before the braces of an object, and a function that lists its contents and counts the rest.
  const classify = (value, name, state, show) => {
    const tag = value[Symbol.toStringTag];
    const suffix = typeof tag === "string" && tag && tag !== name ? ` [${tag}]` : "";
    const title = (size = "", fallback = "Object") =>
      (name === null ? `[${fallback}${size}: null prototype]` : name + size) + suffix;
    const max = state.maxArrayLength;
    if (Array.isArray(value) || (ArrayBuffer.isView(value) && !(value instanceof DataView))) {
      const head = name === "Array" ? "" : title(`(${value.length})`, "Array");
      return { head, isList: true, isEmpty: !value.length, list: () => elements(value, max, show) };
    }
    if (value instanceof Set || value instanceof Map) {
      const entry = value instanceof Set ? show : ([key, item]) => `${show(key)} => ${show(item)}`;
      const list = () => [
        value[Symbol.iterator]()
          .take(max)
          .toArray()
          .map((it) => entry(it)),
        value.size - max,
      ];
      return { head: title(`(${value.size})`), isEmpty: !value.size, list };
    }
    const single = (head, item) => ({ head, list: () => [[item()], 0] });
    if (value instanceof WeakSet || value instanceof WeakMap) return single(title(), () => "<items unknown>");
    // The engine cannot show the items of an iterator without consuming them.
    if (tag === "Map Iterator" || tag === "Set Iterator") return single(`[${tag}]`, () => "<items unknown>");
    if (value instanceof WeakRef) return single(title(), () => show(value.deref()));
    if (value instanceof Promise) {
      return single(title(), () => {
        let result;
        try {
          result = core.host.settled(value);
        } catch (reason) {
          return `<rejected> ${show(reason)}`;
        }
        return result.length ? show(result[0]) : "<pending>";
      });
    }
    if (value instanceof ArrayBuffer) {
      const more = value.byteLength > max ? ` ... ${plural(value.byteLength - max, "more byte")}` : "";
      const hex = new Uint8Array(value)
        .subarray(0, max)
        .toHex()
        .replace(/..(?=.)/g, "$& ");
      return {
        head: title(),
        list: () => [[`[Uint8Contents]: <${hex}${more}>`, `byteLength: ${value.byteLength}`], 0],
      };
    }
    if (value instanceof DataView) {
      return {
        head: title(),
        list: () => [["byteLength", "byteOffset", "buffer"].map((key) => `${key}: ${show(value[key])}`), 0],
      };
    }
    const bare = (head) => ({ head, isEmpty: true, isBare: true });
    if (typeof value === "function") return bare(functionTitle(value, name));
    if (value instanceof Error) return bare(trace(value));
    if (value instanceof RegExp) return bare(String(value));
    if (value instanceof Date) return bare((name === "Date" ? "" : `${name} `) + (value.toJSON() ?? "Invalid Date"));
    const box = [Number, String, Boolean, BigInt, Symbol].find((kind) => value instanceof kind);
    if (box) return { ...bare(`[${box.name}: ${primitive(value.valueOf(), state, 0)}]`), skipsIndices: box === String };
    if (Object.prototype.toString.call(value) === "[object Arguments]") return { head: "[Arguments]", isEmpty: true };
    return { head: name === "Object" && !suffix ? "" : title(), isEmpty: true };
  };

  // Arranges more than six short elements in columns, so that the block is roughly a square.
  const columns = (items, extra, value, state, level) => {
    const widths = items.map(width);
    const total = widths.reduce((sum, it) => sum + it + 2, 0);
    const widest = Math.max(...widths) + 2;
    if (widest * 3 + 2 * level >= state.breakLength || (total / widest <= 5 && widest > 8)) return items;
    const cell = Math.max(widest - 3 - Math.sqrt(widest - total / (items.length + extra)), 1);
    const square = Math.round(Math.sqrt(2.5 * cell * items.length) / cell);
    const count = Math.min(square, Math.floor((state.breakLength - 2 * level) / widest), state.compact * 4, 15);
    if (count <= 1) return items;
    const sizes = Array.from({ length: count }, (_, column) =>
      Math.max(...widths.filter((_, at) => at % count === column)),
    );
    const isNumeric = Array.from({ length: items.length + extra }, (_, at) => typeof value[at]).every(
      (it) => it === "number" || it === "bigint",
    );
    return Array.from({ length: Math.ceil(items.length / count) }, (_, row) => {
      const cells = items.slice(row * count, (row + 1) * count);
      return cells
        .map((item, column) => {
          const [gap, comma] = [
            " ".repeat(sizes[column] - widths[row * count + column]),
            column < cells.length - 1 ? ", " : "",
          ];
          return isNumeric ? gap + item + comma : item + comma + (comma && gap);
        })
        .join("");
    });
  };

  const property = (owner, key, show) => {
    const { value, get, set } = Object.getOwnPropertyDescriptor(owner, key);
    const special = typeof key === "symbol" ? String(key) : key === "__proto__" && quote(key);
    const name = special ? `[${special}]` : /^[a-zA-Z_]\w*$/.test(key) ? key : quote(key);
    return `${name}: ${get || set ? `[${[get && "Getter", set && "Setter"].filter(Boolean).join("/")}]` : show(value)}`;
  };

  const render = (value, state, level) => {
    if (Object(value) !== value) return primitive(value, state, level);
    const newline = `\n${"  ".repeat(level)}`;
    if (typeof value[CUSTOM] === "function" && value.constructor?.prototype !== value) {
      const own = value[CUSTOM](
        state.depth - level,
        { ...DEFAULTS, depth: state.depth - level, stylize: (text) => text },
        inspect,
      );
      if (own !== value) return typeof own === "string" ? own.replaceAll("\n", newline) : render(own, state, level);
    }
    if (state.parents.includes(value)) {
      if (!state.cycles.includes(value)) state.cycles.push(value);
      return `[Circular *${state.cycles.indexOf(value) + 1}]`;
    }
    const show = (item) => render(item, state, level + 1);
    const name = /Generator$| Iterator$/.test(value[Symbol.toStringTag]) ? "Object" : className(value);
    const kind = classify(value, name, state, show);
    const head = kind.head.replaceAll("\n", newline);
    // Listing the keys of a huge array would take more memory than the array.
    let keys = kind.isList && value.length > 1e4 ? [] : Reflect.ownKeys(value);
    keys = keys.filter((key) => Object.prototype.propertyIsEnumerable.call(value, key));
    if (kind.isList || kind.skipsIndices)
      keys = keys.filter((key) => typeof key === "symbol" || !/^(0|[1-9]\d*)$/.test(key));
    const hidden =
      value instanceof Error
        ? ["cause", "errors"].filter((key) => Object.hasOwn(value, key) && !keys.includes(key))
        : [];
    if (value instanceof Error) keys = keys.filter((key) => !["name", "message", "stack"].includes(key));
    const [open, close] = kind.isList ? "[]" : "{}";
    if (kind.isEmpty && !keys.length && !hidden.length)
      return kind.isBare ? head : `${head && `${head} `}${open}${close}`;
    if (level > state.depth) return name === null ? head : `[${name}]`;

    state.parents.push(value);
    state.lastLevel = level;
    const [listed, more] = kind.list?.() ?? [[], 0];
    let items = [
      ...listed,
      ...(more > 0 ? [`... ${plural(more, "more item")}`] : []),
      ...keys.map((key) => property(value, key, show)),
    ];
    items.push(...hidden.map((key) => `[${key}]: ${show(value[key])}`));
    state.parents.pop();

    const count = items.length;
    if (kind.isList && count > 6 && state.compact) {
      const rest = count > state.maxArrayLength ? items.splice(-1) : [];
      items = [...columns(items, rest.length, value, state, level), ...rest];
    }
    const label = state.cycles.includes(value) ? `<ref *${state.cycles.indexOf(value) + 1}> ` : "";
    const start = `${label}${head && `${head} `}${open}`;
    // Only the innermost levels share a line.
    if (items.length === count && state.lastLevel - level < state.compact) {
      const line = `${start} ${items.join(", ")} ${close}`;
      const slack = label || kind.isBare ? 8 : 9;
      if (line.length + 2 * level + slack <= state.breakLength && !line.includes("\n")) return line;
    }
    return `${start}${newline}  ${items.join(`,${newline}  `)}${newline}${close}`;
  };

  const inspect = (value, options, ...more) => {
    if (typeof options !== "object") options = { showHidden: options, depth: more[0], colors: more[1] };
    const state = { parents: [], cycles: [], lastLevel: 0 };
    for (const key in options) {
      const isKnown = key in DEFAULTS ? options[key] !== true : !options[key] || key === "stylize";
      if (!isKnown) core.unsupported(`the option ${key} of inspect`);
    }
    for (const key in DEFAULTS) state[key] = options?.[key] === undefined ? DEFAULTS[key] : (options[key] ?? 1 / 0);
    return render(value, state, 0);
  };
  inspect.custom = CUSTOM;

  const numeric = (convert) => (value) =>
    typeof value === "symbol" ? "NaN" : inspect(typeof value === "bigint" ? value : convert(value));
  const isOwn = (method) =>
    typeof method === "function" && method !== Date.prototype.toString && !String(method).includes("[native code]");
  const PLACEHOLDERS = {
    s: (value) =>
      typeof value === "string" || typeof value === "function" || isOwn(value?.toString)
        ? String(value)
        : inspect(value, { depth: 0 }),
    d: numeric(Number),
    i: numeric((value) => parseInt(value)),
    f: (value) => (typeof value === "symbol" ? "NaN" : inspect(parseFloat(value))),
    j: (value) => JSON.stringify(value),
    o: (value) => (Object(value) === value ? core.unsupported("%o with an object") : inspect(value)),
    O: (value) => inspect(value),
    c: () => "",
  };

  const format = (...values) => {
    if (typeof values[0] === "string" && values.length > 1) {
      const fill = (mark, letter) =>
        letter === "%" ? "%" : values.length ? PLACEHOLDERS[letter](values.shift()) : mark;
      values.unshift(values.shift().replace(/%([%sdifjoOc])/g, fill));
    }
    return values.map((value) => (typeof value === "string" ? value : inspect(value))).join(" ");
  };

  return { inspect, format, width };
};
