// The modules `readline` and `readline/promises`, for an input that is not a terminal.
(core) => {
  const { Error, Promise, Symbol } = core.builtins;
  const EventEmitter = core.load("events");

  class Interface extends EventEmitter {
    #rest = "";
    #prompt;
    #answer;
    #hadReturn = false;
    #decoder = new (core.load("buffer").TextDecoder)("utf8", { ignoreBOM: true });

    constructor(input, output) {
      super();
      const options = input.input ? input : { input, output };
      core.only("createInterface", options, "input", "output", "prompt", "terminal", "crlfDelay", "historySize");
      if (options.terminal) core.unsupported("a terminal");
      [this.input, this.output, this.closed, this.#prompt] = [
        options.input,
        options.output,
        false,
        options.prompt ?? "> ",
      ];
      this.input.on("data", this.#take).on("end", this.#end).resume();
    }

    #take = (piece) => {
      let text = typeof piece === "string" ? piece : this.#decoder.decode(piece, { stream: true });
      if (this.#hadReturn && text.startsWith("\n")) text = text.slice(1);
      this.#hadReturn = text.endsWith("\r");
      const lines = text.replaceAll("\r\n", "\n").replaceAll("\r", "\n").split("\n");
      lines[0] = this.#rest + lines[0];
      this.#rest = lines.pop();
      for (const line of lines) this.#deliver(line);
    };

    #end = () => {
      // As in Node, a last line without its end answers no question.
      if (this.#rest) this.emit("line", this.#rest);
      this.close();
    };

    #deliver(line) {
      const answer = this.#answer;
      this.#answer = undefined;
      if (answer) answer(line);
      else this.emit("line", line);
    }

    question(text, answer) {
      if (this.closed) throw new Error("readline was closed");
      if (typeof answer !== "function") core.unsupported("a question with options, or without a callback,");
      this.output?.write(text);
      this.#answer ??= answer;
      this.resume();
    }

    setPrompt(text) {
      this.#prompt = text;
    }
    prompt() {
      this.output?.write(this.#prompt);
    }
    pause() {
      return (this.input.pause(), this);
    }
    resume() {
      return (this.input.resume(), this);
    }

    close() {
      if (this.closed) return;
      this.closed = true;
      this.input.off("data", this.#take).off("end", this.#end).pause();
      this.emit("close");
    }

    [Symbol.asyncIterator]() {
      let [lines, wake] = [[]];
      this.on("line", (line) => (lines.push(line), wake?.())).on("close", () => wake?.());
      return (async function* (source) {
        while (lines.length || !source.closed) {
          if (!lines.length) await new Promise((resolve) => (wake = resolve));
          for (const line of lines.splice(0)) yield line;
        }
      })(this);
    }
  }

  class PromisedInterface extends Interface {
    question(text, options) {
      return new Promise((resolve) => (core.only("question", options), super.question(text, resolve)));
    }
  }

  const module = (Kind) => ({ Interface: Kind, createInterface: (input, output) => new Kind(input, output) });
  return { ...module(Interface), promises: module(PromisedInterface) };
};
