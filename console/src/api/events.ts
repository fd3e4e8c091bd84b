// An event stream that resumes from its last cursor when its connection is lost.

import { decode, textOf, type Value } from "../values/value";
import { ApiError, sleep, type Client } from "./client";

const RECONNECT_MS = 1000;

export interface Change {
  type: "add" | "update" | "remove";
  timeUs: number;
  document: Value;
}

export interface Subscriber {
  onChange(change: Change): void;
  onConnected(isConnected: boolean): void;
}

/** Report the changes to a collection until `signal` aborts. Throws if it cannot resume. */
export async function watch(
  client: Client,
  collection: string,
  subscriber: Subscriber,
  signal: AbortSignal,
): Promise<void> {
  const source = await client.read("Collection(collection).all().eventSource()", { collection });
  let cursor: string | undefined;
  while (!signal.aborted) {
    try {
      const body = JSON.stringify({ token: textOf(source), cursor });
      for await (const line of lines(await client.open("stream/1", { body, signal }))) {
        const event = JSON.parse(line);
        if (event.type === "error") throw new ApiError(400, event);
        cursor = event.cursor ?? cursor;
        subscriber.onConnected(true);
        if (event.type !== "status") {
          subscriber.onChange({
            type: event.type,
            timeUs: event.txn_ts,
            document: decode(event.data),
          });
        }
      }
    } catch (error) {
      if (!(error instanceof ApiError && error.isTransient)) throw error;
    }
    subscriber.onConnected(false);
    await sleep(RECONNECT_MS);
  }
}

/** Yield the complete lines of a response until it ends or its connection breaks. */
async function* lines(response: Response): AsyncGenerator<string> {
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const chunk = await reader.read().catch(() => undefined);
    if (!chunk || chunk.done) return;
    const parts = (rest + chunk.value).split("\n");
    rest = parts.pop()!;
    yield* parts.filter((part) => part.trim());
  }
}
