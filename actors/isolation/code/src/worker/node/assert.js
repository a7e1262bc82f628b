// The modules `assert` and `assert/strict`. Their generated messages have no diffs.
(core) => {
  const { Error, Object, RegExp, String, TypeError } = core.builtins;
  const show = (value) => core.load("inspect").inspect(value, { depth: 10 });
  const isDeep = (a, b, isStrict) => core.load("equal")(a, b, isStrict);

  class AssertionError extends Error {
    constructor({ message, actual, expected, operator }) {
      super(message ?? `${show(actual)} ${operator} ${show(expected)}`);
      Object.assign(this, { code: "ERR_ASSERTION", actual, expected, operator });
    }
  }
  AssertionError.prototype.name = "AssertionError";

  const raise = (message, generated, details) => {
    if (message instanceof Error) throw message;
    throw Object.assign(new AssertionError({ ...details, message: message ?? generated }), {
      generatedMessage: message == null,
    });
  };

  const comparison =
    (operator, holds, describe) =>
    (...values) => {
      const [actual, expected, message] = values;
      if (values.length < 2) throw new TypeError('The "actual" and "expected" arguments must be specified');
      if (!holds(actual, expected))
        raise(message, describe?.(show(actual), show(expected)), { actual, expected, operator });
    };
  const isLoose = (a, b) => a == b || Object.is(a, b);
  const matches = (wanted) => (text, pattern) =>
    typeof text === "string" && (RegExp.prototype.exec.call(pattern, text) !== null) === wanted;

  const fits = (error, wanted) => {
    if (wanted instanceof RegExp) return wanted.test(String(error));
    if (typeof wanted === "function") {
      if (wanted.prototype && error instanceof wanted) return true;
      return wanted !== Error && !Error.isPrototypeOf(wanted) && wanted.call({}, error) === true;
    }
    const keys = [...Object.keys(wanted), ...(wanted instanceof Error ? ["name", "message"] : [])];
    const fitsAt = (key) =>
      wanted[key] instanceof RegExp && typeof error[key] === "string"
        ? wanted[key].test(error[key])
        : key in error && isDeep(error[key], wanted[key], true);
    return Object(error) === error && keys.every(fitsAt);
  };

  // Each of these judges a list that has the exception of a call, or is empty.
  const expectFailure = (operator, noun) => (thrown, wanted, message) => {
    if (typeof wanted === "string") [wanted, message] = [undefined, wanted];
    const details = { actual: thrown[0], expected: wanted, operator };
    if (!thrown.length)
      raise(
        undefined,
        `Missing expected ${noun}${wanted?.name ? ` (${wanted.name})` : ""}${message ? `: ${message}` : "."}`,
        details,
      );
    if (wanted != null && !fits(thrown[0], wanted))
      raise(message, `The error does not match ${show(wanted)}:\n\n${show(thrown[0])}`, details);
  };
  const expectSuccess = (operator, noun) => (thrown, wanted, message) => {
    if (!thrown.length) return;
    if (typeof wanted === "string") [wanted, message] = [undefined, wanted];
    if (wanted != null && !fits(thrown[0], wanted)) throw thrown[0];
    raise(undefined, `Got unwanted ${noun}${message ? `: ${message}` : "."}\nActual message: "${thrown[0]?.message}"`, {
      actual: thrown[0],
      operator,
    });
  };
  const calling =
    (judge) =>
    (call, ...rest) => {
      if (typeof call !== "function") throw new TypeError("the first argument must be a function");
      const thrown = [];
      try {
        call();
      } catch (error) {
        thrown.push(error);
      }
      judge(thrown, ...rest);
    };
  const awaiting =
    (judge) =>
    async (call, ...rest) => {
      const promise = typeof call === "function" ? call() : call;
      if (typeof promise?.then !== "function")
        throw new TypeError("the first argument must be a promise, or return one");
      judge(
        await promise.then(
          () => [],
          (error) => [error],
        ),
        ...rest,
      );
    };

  const ok = (actual, message) =>
    void (
      actual || raise(message, "The expression evaluated to a falsy value", { actual, expected: true, operator: "==" })
    );
  const all = {
    AssertionError,
    ok,
    fail: (message) => raise(message, "Failed", { operator: "fail" }),
    ifError: (actual) =>
      void (
        actual == null ||
        raise(undefined, `ifError got unwanted exception: ${actual.message ?? show(actual)}`, {
          actual,
          operator: "ifError",
        })
      ),
    equal: comparison("==", isLoose),
    notEqual: comparison("!=", (a, b) => !isLoose(a, b)),
    strictEqual: comparison(
      "strictEqual",
      Object.is,
      (a, b) => `Expected values to be strictly equal:\n\n${a} !== ${b}\n`,
    ),
    notStrictEqual: comparison(
      "notStrictEqual",
      (a, b) => !Object.is(a, b),
      (a) => `Expected "actual" to be strictly unequal to: ${a}`,
    ),
    deepEqual: comparison("deepEqual", (a, b) => isDeep(a, b, false)),
    notDeepEqual: comparison("notDeepEqual", (a, b) => !isDeep(a, b, false)),
    deepStrictEqual: comparison(
      "deepStrictEqual",
      (a, b) => isDeep(a, b, true),
      (a, b) => `Expected values to be strictly deep-equal:\n\n${a} !== ${b}\n`,
    ),
    notDeepStrictEqual: comparison("notDeepStrictEqual", (a, b) => !isDeep(a, b, true)),
    match: comparison("match", matches(true)),
    doesNotMatch: comparison("doesNotMatch", matches(false)),
    throws: calling(expectFailure("throws", "exception")),
    doesNotThrow: calling(expectSuccess("doesNotThrow", "exception")),
    rejects: awaiting(expectFailure("rejects", "rejection")),
    doesNotReject: awaiting(expectSuccess("doesNotReject", "rejection")),
  };
  const strict = Object.assign((...values) => ok(...values), all, {
    equal: all.strictEqual,
    notEqual: all.notStrictEqual,
    deepEqual: all.deepStrictEqual,
    notDeepEqual: all.notDeepStrictEqual,
  });
  strict.strict = strict;
  return Object.assign(ok, all, { strict });
};
