// The counter of ../counter.rs as a virtual object of Restate. It prints its URL.
const http2 = require("node:http2");
const restate = require("@restatedev/restate-sdk");

const counter = restate.object({
  name: "counter",
  handlers: {
    add: async (context) => {
      const count = ((await context.get("count")) ?? 0) + 1;
      context.set("count", count);
      return count;
    },
  },
});

const server = http2.createServer(restate.createEndpointHandler({ services: [counter] }));
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
