// The rarer methods of `console`.
(core) => {
  const { Array, Error, Map, Math, Object, Set, performance } = core.builtins;
  const { inspect, format, width } = core.load("inspect");
  const [counts, clocks] = [new Map(), new Map()];
  const log = (...values) => core.print(1, format(...values));

  const group = (...label) => {
    if (label.length) log(...label);
    core.indent += "  ";
  };

  const timeLog = (label = "default", ...values) => {
    if (!clocks.has(label)) return core.print(2, `Warning: No such label '${label}'`);
    const millis = performance.now() - clocks.get(label);
    log("%s: %s", label, millis < 1000 ? `${+millis.toFixed(3)}ms` : `${(millis / 1000).toFixed(3)}s`, ...values);
  };

  const cell = (value) => {
    const isLarge = typeof value === "object" && value && !Array.isArray(value) && Object.keys(value).length > 2;
    return inspect(value, { depth: isLarge ? -1 : 0, maxArrayLength: 3, breakLength: 1 / 0 });
  };

  // Returns the rows of a table, with its heading first.
  const cells = (data, wanted) => {
    if (data instanceof Map)
      return [["(iteration index)", "Key", "Values"], ...[...data].map((pair, at) => [`${at}`, ...pair.map(cell)])];
    if (data instanceof Set)
      return [["(iteration index)", "Values"], ...[...data].map((item, at) => [`${at}`, cell(item)])];
    const rows = Object.entries(data);
    const isPlain = (row) => Object(row) !== row;
    const names = wanted ?? rows.flatMap(([, row]) => (isPlain(row) ? [] : Object.keys(row)));
    const keys = Object.keys(Object.fromEntries(names.map((name) => [name])));
    const values = !wanted && rows.some(([, row]) => isPlain(row)) ? ["Values"] : [];
    const fields = (row) => keys.map((key) => (!isPlain(row) && Object.hasOwn(row, key) ? cell(row[key]) : ""));
    return [
      ["(index)", ...keys, ...values],
      ...rows.map(([index, row]) => [index, ...fields(row), ...values.map(() => (isPlain(row) ? cell(row) : ""))]),
    ];
  };

  return {
    assert: (holds, ...values) =>
      holds ||
      core.print(2, values.length ? format(`Assertion failed: ${values.shift()}`, ...values) : "Assertion failed"),
    // Node clears only a terminal.
    clear() {},
    count: (label = "default") => log(`${label}: ${counts.set(label, (counts.get(label) ?? 0) + 1).get(label)}`),
    countReset: (label = "default") => counts.delete(label),
    dir: (value, options) => log(inspect(value, options)),
    group,
    groupCollapsed: group,
    groupEnd: () => (core.indent = core.indent.slice(2)),
    table(data, wanted) {
      if (typeof data !== "object" || !data) return log(data);
      const rows = cells(data, wanted);
      const sizes = rows[0].map((_, at) => rows.reduce((size, row) => Math.max(size, width(row[at])), 0));
      const rule = ([left, middle, right]) => left + sizes.map((size) => "─".repeat(size + 2)).join(middle) + right;
      const [heading, ...lines] = rows.map(
        (row) => `│ ${row.map((text, at) => text + " ".repeat(sizes[at] - width(text))).join(" │ ")} │`,
      );
      log([rule("┌┬┐"), heading, rule("├┼┤"), ...lines, rule("└┴┘")].join("\n"));
    },
    time: (label = "default") => clocks.has(label) || clocks.set(label, performance.now()),
    timeLog,
    timeEnd: (label = "default") => (timeLog(label), clocks.delete(label)),
    trace: (...values) => core.print(2, inspect(Object.assign(new Error(format(...values)), { name: "Trace" }))),
  };
};
