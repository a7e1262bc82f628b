// The locale methods, for American English and UTC. No locale, option or character makes them throw.
(core) => {
  const { Array, BigInt, Map, Math, Number, Object, RangeError } = core.builtins;
  const english = (what, locales, options, ...names) => {
    const [first = "en"] = [locales].flat();
    if (!/^(en(-US)?|default)$/i.test(first)) core.unsupported(`the locale ${first} in ${what}`);
    return core.only(what, options, ...names);
  };
  const choose = (table, name, key) =>
    Object.hasOwn(table, key) ? table[key] : core.unsupported(`the value ${key} of the option ${name}`);
  // Makes a method return nothing if it refuses its arguments, so that the engine's own method runs.
  const optional =
    (method) =>
    (...values) => {
      try {
        return method(...values);
      } catch {
        return undefined;
      }
    };

  // The order of Unicode's root collation, for letters and for accents.
  const ORDER = "\t\n\v\f\r _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$0123456789abcdefghijklmnopqrstuvwxyz";
  const ACCENTS = "\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0327\u0328\u0304";
  const WEIGHTS = new Map(
    [...ORDER].flatMap((letter, at) => [
      [letter.toUpperCase(), [at, 1]],
      [letter, [at, 0]],
    ]),
  );
  const [ZERO] = WEIGHTS.get("0");
  const LEVELS = new Map(Object.entries({ base: [0], accent: [0, 1], case: [0, 2] }));

  // Other characters sort by their code points: symbols just before the digits, and letters after "z".
  // Returns nothing for an accent.
  const weighOther = (character) => {
    if (/[\u0300-\u036f]/.test(character)) return undefined;
    const [code, lower] = [character.codePointAt(0), character.toLowerCase().codePointAt(0)];
    if (!/[\p{L}\p{M}\p{N}]/u.test(character)) return [ZERO - 1 / (code + 2), 0];
    return [lower, code === lower ? 0 : code];
  };

  // Returns the weights of a text at three levels: its letters, their accents, and their cases.
  const weigh = (text, isNumeric) => {
    const [letters, accents, cases] = [[], [], []];
    // The Cyrillic short I is a letter of its own.
    const decomposed = text.normalize("NFD").replace(/[иИ]\u0306/g, (letter) => letter.normalize());
    for (const unit of isNumeric ? (decomposed.match(/\d+|[^]/gu) ?? []) : decomposed) {
      const weights = WEIGHTS.get(unit[0]) ?? weighOther(unit);
      accents.push(weights ? 0 : 1 + ACCENTS.indexOf(unit) || unit.codePointAt(0));
      if (!weights) continue;
      if (isNumeric && /\d/.test(unit)) letters.push(ZERO, BigInt(unit));
      else letters.push(weights[0]);
      cases.push(weights[1]);
    }
    return [letters, accents, cases];
  };

  // Most languages use the root collation, so it is closer to each than the engine's order of code points.
  const localeCompare = (left, right, _locales, options) => {
    const { numeric, sensitivity } = options ?? {};
    const levels = LEVELS.get(sensitivity) ?? [0, 1, 2];
    if (`${left}` === `${right}`) return 0;
    const [a, b] = [weigh(`${left}`, numeric), weigh(`${right}`, numeric)];
    for (const level of levels) {
      for (let at = 0; at < a[level].length || at < b[level].length; at++) {
        if (a[level][at] !== b[level][at]) return (a[level][at] ?? -1) < (b[level][at] ?? -1) ? -1 : 1;
      }
    }
    return 0;
  };

  const number = (boxed, locales, options) => {
    const names = ["style", "currency", "minimumFractionDigits", "maximumFractionDigits", "useGrouping"];
    const {
      style = "decimal",
      currency,
      useGrouping = true,
      ...digits
    } = english("toLocaleString", locales, options, ...names);
    const money = () =>
      choose({ USD: ["$", 2, 2], EUR: ["€", 2, 2], GBP: ["£", 2, 2], JPY: ["¥", 0, 0] }, "currency", currency);
    const [symbol, least, most] =
      style === "currency" ? money() : choose({ decimal: ["", 0, 3], percent: ["", 0, 0] }, "style", style);
    const min = Math.floor(digits.minimumFractionDigits ?? Math.min(least, digits.maximumFractionDigits ?? least));
    const max = Math.floor(digits.maximumFractionDigits ?? Math.max(most, min));
    if (!(min >= 0 && min <= max && max <= 20)) throw new RangeError("the number of fraction digits is out of range");
    const value = boxed.valueOf();
    const dress = (text) =>
      `${value < 0 || Object.is(value, -0) ? "-" : ""}${symbol}${text}${style === "percent" ? "%" : ""}`;
    if (typeof value === "number" && !Number.isFinite(value)) return dress(Number.isNaN(value) ? "NaN" : "∞");
    // The shortest decimal form is rounded, not the binary one, so 1.005 becomes 1.01.
    const [, whole, fraction = "", exponent = 0] = `${value}`.match(/(\d+)(?:\.(\d+))?(?:e(.+))?/);
    const shift = +exponent - fraction.length + max + (style === "percent" ? 2 : 0);
    const [exact, unit] = [BigInt(whole + fraction), 10n ** BigInt(Math.abs(shift))];
    const text = `${shift >= 0 ? exact * unit : (exact + unit / 2n) / unit}`.padStart(max + 1, "0");
    const [front, back] = [
      text.slice(0, text.length - max),
      text
        .slice(text.length - max)
        .replace(/0+$/, "")
        .padEnd(min, "0"),
    ];
    const separator = choose({ true: ",", false: "" }, "useGrouping", useGrouping);
    return dress(front.replace(/\B(?=(\d{3})+$)/g, separator) + (back && `.${back}`));
  };

  const MONTHS = "January February March April May June July August September October November December".split(" ");
  const DAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
  const style = (month, more) => ({ year: "numeric", month, day: "numeric", ...more });
  const STYLES = {
    full: style("long", { weekday: "long" }),
    long: style("long"),
    medium: style("short"),
    short: style("numeric", { year: "2-digit" }),
  };
  const two = (value) => `${value}`.padStart(2, "0").slice(-2);

  const day = (date, fields) => {
    const field = (name, value, text) => {
      const forms = {
        ...(value && { numeric: `${value}`, "2-digit": two(value) }),
        ...(text && { long: text, short: text.slice(0, 3) }),
      };
      return fields[name] && choose(forms, name, fields[name]);
    };
    const [year, day] = [field("year", date.getUTCFullYear()), field("day", date.getUTCDate())];
    const [month, weekday] = [
      field("month", date.getUTCMonth() + 1, MONTHS[date.getUTCMonth()]),
      field("weekday", 0, DAYS[date.getUTCDay()]),
    ];
    if ((weekday && (year || month || day) && !(month && day)) || (year && day && !month))
      core.unsupported("this combination of a date's fields");
    const join = (separator, ...parts) => parts.filter((part) => part).join(separator);
    return join(
      ", ",
      weekday,
      /\d/.test(month) ? join("/", month, day, year) : join(day ? ", " : " ", join(" ", month, day), year),
    );
  };
  const time = (date) =>
    `${date.getUTCHours() % 12 || 12}:${two(date.getUTCMinutes())}:${two(date.getUTCSeconds())} ${date.getUTCHours() < 12 ? "AM" : "PM"}`;

  const dated = (what, plain, ...names) =>
    optional((date, locales, options) => {
      const { timeZone = "UTC", dateStyle, ...fields } = english(what, locales, options, "timeZone", ...names);
      choose({ UTC: 0 }, "timeZone", timeZone);
      if (Number.isNaN(date.getTime())) return "Invalid Date";
      if (date.getUTCFullYear() < 1) core.unsupported(`${what} before the year 1`);
      const hasFields = Object.values(fields).some((it) => it);
      if (dateStyle && hasFields) core.unsupported("dateStyle together with a date's fields");
      return dateStyle
        ? day(date, choose(STYLES, "dateStyle", dateStyle))
        : hasFields
          ? day(date, fields)
          : plain(date);
    });
  const FIELDS = ["dateStyle", "weekday", "year", "month", "day"];

  const list = {
    toLocaleString: (items, ...rest) => Array.from(items, (item) => item?.toLocaleString(...rest) ?? "").join(),
  };
  return {
    String: { localeCompare },
    Number: { toLocaleString: optional(number) },
    BigInt: { toLocaleString: optional(number) },
    Array: list,
    TypedArray: list,
    Date: {
      toLocaleString: dated("toLocaleString", (date) => `${day(date, style("numeric"))}, ${time(date)}`, ...FIELDS),
      toLocaleDateString: dated("toLocaleDateString", (date) => day(date, style("numeric")), ...FIELDS),
      toLocaleTimeString: dated("toLocaleTimeString", time),
    },
  };
};
