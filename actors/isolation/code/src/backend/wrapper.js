// Runs one job on a foreign server, under Deno or Node. wrapper.rs appends the call.
(async (encoded) => {
  const { default: process } = await import("node:process");
  const { Buffer } = await import("node:buffer");
  const { writeSync } = await import("node:fs");
  const job = JSON.parse(Buffer.from(encoded, "base64").toString());
  const lines = job.stdin ? job.stdin.replace(/\r?\n$/, "").split(/\r?\n/) : [];
  const [outcome, began] = [{}, Date.now()];
  const wellFormed = (text) => Buffer.from(text).toString();
  let [isPending, hasEnded] = [true, false];

  // The server has replaced these two, and has already printed what they have collected.
  Object.assign(console, { log: console.info, error: console.warn });

  const end = (status) => {
    if (hasEnded) return;
    hasEnded = true;
    const json = JSON.stringify({ ...outcome, status: status & 255, millis: Math.max(Date.now() - began, 0) });
    let rest = Buffer.from(`@umbel:${Buffer.from(json).toString("base64")};`);
    while (rest.length) rest = rest.subarray(writeSync(1, rest));
    // After any other status than 0, the server passes on the output unchanged.
    process.exit(1);
  };
  const fail = (error) => {
    console.error("Uncaught", error);
    end(1);
  };
  const exit = process.exit;
  process.exit = (status) => (hasEnded ? exit(1) : end(status ?? process.exitCode));
  process.on("uncaughtException", fail).on("unhandledRejection", fail);
  process.on("exit", (status) => {
    if (isPending && !hasEnded) fail("the code has exited early, or awaits a promise that can never settle");
    end(status || globalThis.Deno?.exitCode);
  });

  const return_val = (value) => {
    if (value instanceof Promise) value.then(return_val);
    else outcome.value = wellFormed(typeof value === "string" ? value : JSON.stringify(value) ?? "null");
  };
  const readline = () => lines.shift() ?? null;
  Object.assign(globalThis, { process, return_val, readline, input_data: JSON.parse(job.input) });
  Object.defineProperty(process, "stdin", {
    get() {
      throw new Error("this server has no process.stdin: use readline()");
    },
  });

  let program;
  try {
    program = (async () => {}).constructor(job.code.replace(/^#!/, "//"));
  } catch (error) {
    outcome.syntax = { line: 1, column: 1, message: wellFormed(error.message) };
    end(1);
  }
  if (job.executes) await program().catch(fail);
  isPending = false;
})
