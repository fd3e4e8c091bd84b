// Prints the headers and bodies that the official JavaScript driver sends for some templates.
// The arguments are a secret and a JSON array of templates, which alternate text and values.
const http2 = require("node:http2");
const { Client, fql } = require("fauna");

const [secret, templates] = process.argv.slice(2);
const captured = { headers: [], bodies: [] };
const server = http2.createServer(async (request, response) => {
  const raw = request.rawHeaders;
  captured.headers = raw.flatMap((name, n) => (n % 2 ? [] : [[name, raw[n + 1]]]));
  captured.bodies.push(Buffer.concat(await request.toArray()).toString());
  response.end('{"data": null, "txn_ts": 1, "stats": {}}');
});

server.listen(0, "127.0.0.1", async () => {
  const endpoint = new URL(`http://127.0.0.1:${server.address().port}`);
  const client = new Client({ endpoint, secret });
  for (const parts of JSON.parse(templates)) {
    await client.query(fql(parts.filter((_, n) => n % 2 === 0), ...parts.filter((_, n) => n % 2)));
  }
  process.stdout.write(JSON.stringify(captured), () => process.exit(0));
});
