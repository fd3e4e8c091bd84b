// Sends queries with the unmodified official JavaScript driver until a file exists.
// Arguments: ENDPOINT SECRET QUERY STOP_FILE PAUSE_MS..., with one sender for each pause.
// Prints the number of successes and the errors.
const fs = require("node:fs");
const { Client, fql } = require("fauna");

const [endpoint, secret, text, stopFile, ...pauses] = process.argv.slice(2);
const client = new Client({ endpoint: new URL(endpoint), secret, query_timeout_ms: 30000 });
const result = { succeeded: 0, errors: [] };

async function send(pauseMs) {
  while (!fs.existsSync(stopFile)) {
    try {
      await client.query(fql([text]));
      result.succeeded += 1;
    } catch (error) {
      result.errors.push(`${error} (${error.cause})`);
    }
    if (pauseMs) await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

let finished = false;
Promise.all(pauses.map(Number).map(send)).then(() => {
  finished = true;
  client.close();
});

// The driver never settles a query whose connection closes without a response or an error.
process.once("beforeExit", () => {
  if (!finished) result.errors.push("a query received neither a response nor an error");
  console.log(JSON.stringify(result));
});
