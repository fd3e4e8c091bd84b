// Event feeds (`/feed/1`) and event streams (`/stream/1`).

import { Cancelled, EventError, Unavailable, type ErrorBody } from "./errors.js";
import { follow, type Line, type Subscription } from "./follow.js";
import { execute } from "./retry.js";
import type { SecretSource } from "./secret.js";
import type { Session } from "./session.js";
import { positive } from "./settings.js";

const SILENCE_MAX_MS = 330_000; // A member sends a status event after 5 minutes without events.
const CATCH_UP_PAGE_SIZE = 1000;
const FALLEN_BEHIND_CODES = ["stream_replay_volume_exceeded", "stream_overflow"];
const CHANGE_TYPES = ["add", "update", "remove"];

export interface ChangeEvent<T = unknown> {
  type: "add" | "update" | "remove";
  data: T;
  /** The time of the transaction, in microseconds since the Unix epoch. */
  txnTs: number;
  /** The position from which a feed or a stream resumes after this event. */
  cursor: string;
}

export interface FeedPage<T = unknown> {
  events: ChangeEvent<T>[];
  cursor: string;
  hasNext: boolean;
}

/** Without `cursor` and `startTs`, the events begin when the event source was created. */
interface StartOptions {
  cursor?: string | undefined;
  /** Begin after this time, in microseconds since the Unix epoch. */
  startTs?: number | undefined;
  signal?: AbortSignal | undefined;
}

export interface FeedOptions extends StartOptions {
  pageSize?: number | undefined;
  /** The time for each page, including its retries. */
  timeoutMs?: number | undefined;
}

export interface StreamOptions extends StartOptions {
  /** Called when the stream has opened, and whenever it loses or regains its connection. */
  onConnection?: ((isConnected: boolean) => void) | undefined;
}

/** An event source, with the secret that reads it. */
export interface Source {
  session: Session;
  secret: SecretSource;
  token: string;
}

interface WireEvent extends Line, ErrorBody {
  data: unknown;
  txn_ts: number;
  cursor: string;
}

interface WirePage {
  events: WireEvent[];
  cursor: string;
  has_next: boolean;
}

/** Yield pages until one has no successor. An error event is thrown after its page. */
export async function* feed<T>(source: Source, options: FeedOptions): AsyncGenerator<FeedPage<T>> {
  const { session, secret, token } = source;
  const timeoutMs = positive("timeoutMs", options.timeoutMs ?? session.settings.queryTimeoutMs);
  for (let cursor = options.cursor, hasNext = true; hasNext;) {
    const { body: page } = await execute<WirePage>(session, {
      kind: "read",
      path: "feed/1",
      secret,
      headers: {},
      body: JSON.stringify({ token, ...position(cursor, options), page_size: options.pageSize }),
      timeoutMs,
      signal: options.signal,
    });
    cursor = page.cursor;
    hasNext = page.has_next;
    const events = page.events.filter(isChange).map((event) => changeOf<T>(session, event));
    yield { events, cursor, hasNext };
    const failure = page.events.find((event) => event.type === "error");
    if (failure) throw new EventError(failure, session.settings.codec, cursor);
  }
}

/** Yield each event once and in order, until the signal aborts or the client is closed. */
export async function* stream<T>(
  source: Source,
  options: StreamOptions,
): AsyncGenerator<ChangeEvent<T>> {
  const { session, secret, token } = source;
  const { signal } = options;
  let { cursor } = options;
  let [isConnected, sentSecret] = [false, ""];
  function report(connected: boolean): void {
    if (connected !== isConnected) options.onConnection?.((isConnected = connected));
  }
  const subscription: Subscription = {
    secret,
    request: (value) => ({
      path: "stream/1",
      headers: session.headers((sentSecret = value)),
      body: JSON.stringify({ token, ...position(cursor, options) }),
    }),
    silenceMaxMs: () => SILENCE_MAX_MS,
    onInterrupted: () => report(false),
  };
  const isOver = () => signal?.aborted || session.isClosed;

  /** Return whether the secret of the last response has a successor for the same user. */
  async function isRenewed(): Promise<boolean> {
    const renewed = await secret.renew(sentSecret, session.settings.connectTimeoutMs, signal);
    return renewed !== undefined && secret.userOf(renewed) === secret.userOf(sentSecret);
  }

  while (!isOver()) {
    for await (const event of follow<WireEvent>(session, subscription, signal)) {
      if (event.type === "error") {
        const error = new EventError(event, session.settings.codec);
        if (FALLEN_BEHIND_CODES.includes(error.code)) break;
        if (error.code === "permission_loss" && (await isRenewed())) break;
        throw error;
      }
      cursor = event.cursor ?? cursor;
      report(true);
      if (isChange(event)) yield changeOf<T>(session, event);
    }
    if (isOver()) return;
    // The stream may be too far behind, after a long disconnection or because its consumer is slow.
    try {
      for await (const page of feed<T>(source, { cursor, signal, pageSize: CATCH_UP_PAGE_SIZE })) {
        for (const event of page.events) if (!isOver()) yield event;
        if (isOver()) return;
        cursor = page.cursor;
      }
    } catch (error) {
      if (!(error instanceof Unavailable || error instanceof Cancelled)) throw error;
    }
  }
}

function position(cursor: string | undefined, { startTs }: StartOptions): object {
  return cursor === undefined ? { start_ts: startTs } : { cursor };
}

function isChange(event: WireEvent): boolean {
  return CHANGE_TYPES.includes(event.type);
}

function changeOf<T>(session: Session, event: WireEvent): ChangeEvent<T> {
  session.observe(event.txn_ts);
  return {
    type: event.type as ChangeEvent["type"],
    data: session.settings.codec.decode(event.data) as T,
    txnTs: event.txn_ts,
    cursor: event.cursor,
  };
}
