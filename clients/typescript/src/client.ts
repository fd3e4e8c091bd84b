// The client, which turns queries into requests and responses into results.

import { Cancelled, OutcomeUnknown, Unauthorized, Unavailable } from "./errors.js";
import { feed, stream } from "./events.js";
import type { ChangeEvent, FeedOptions, FeedPage, Source, StreamOptions } from "./events.js";
import { LiveConnection, type LiveQuery } from "./live.js";
import { execute } from "./retry.js";
import { SecretSource, type Secret } from "./secret.js";
import { Session } from "./session.js";
import { positive, readSettings, type ClientOptions } from "./settings.js";
import { isPlainObject } from "./tagged.js";
import { encodeQuery, fql, type Query } from "./template.js";
import { EventSourceToken, Page, SetCursor } from "./values.js";
import { backoffMs, wait } from "./waiting.js";

export interface QueryOptions {
  /** Cancels the query, also on the server if it has not been committed. */
  signal?: AbortSignal | undefined;
  /** The time for the query, including its retries. */
  timeoutMs?: number | undefined;
  /** Whether to type check the query. The default is the database's setting. */
  typecheck?: boolean | undefined;
  /** Whether to return the plans in `stats.plans`, and performance hints in `summary`. */
  explain?: boolean | undefined;
  /** The age of the data that a read may see, so that a member can answer it alone. */
  maxStalenessMs?: number | undefined;
  /** Labels that the log of slow queries shows. */
  tags?: Record<string, string> | undefined;
}

export interface RequestOptions extends Pick<QueryOptions, "signal" | "timeoutMs"> {
  /** The method is POST if there is a body, and otherwise GET. */
  body?: string | FormData | undefined;
  /** Whether the request changes nothing, so that it may be repeated. True without a body. */
  isReadOnly?: boolean | undefined;
  attemptsMax?: number | undefined;
}

/** One kind of read that a query made. */
export interface Plan {
  operation: string;
  collection?: string;
  index?: string;
  times: number;
  documents?: number;
  /** Why the read was planned with its values. It is absent for a prepared plan. */
  unprepared?: string;
  /** Why a part of the query did not run in batches, if `operation` is "by row". */
  reason?: string;
}

export interface Stats {
  compute_ops: number;
  read_ops: number;
  write_ops: number;
  query_time_ms: number;
  contention_retries: number;
  storage_bytes_read: number;
  storage_bytes_write: number;
  plans?: Plan[];
}

/** The value of a query together with the response's metadata. */
export interface Result<T> {
  data: T;
  /** The time of the transaction, in microseconds since the Unix epoch. */
  txnTs: number;
  summary: string;
  schemaVersion: number;
  stats: Stats;
  attempts: number;
  /** False only if this attempt wrote nothing, and an earlier one may still write. */
  certain: boolean;
}

interface QueryBody {
  data: unknown;
  txn_ts: number;
  summary: string;
  schema_version: number;
  stats: Stats;
}

/** A query that returns a set, a page to continue from, or the cursor of a set. */
type Pageable<T> = Query<Page<T>> | Query | Page<T> | SetCursor;

/** An event source, or a query that returns one. */
type Watchable<T> = Query<EventSourceToken<T>> | Query | EventSourceToken<T> | EventSourceToken;

/** A connection to one cluster. Create one and share it. It connects on its first use. */
export class Client {
  #session: Session;
  #secret: SecretSource;
  #live: LiveConnection | undefined;

  /** Throws `TypeError` or `RangeError` for an invalid option. */
  constructor(options: ClientOptions = {}) {
    this.#session = new Session(readSettings(options));
    this.#secret = new SecretSource(this.#session.settings.secret);
  }

  /** The latest transaction time seen, in microseconds. No later query reads older data. */
  get lastTxnTs(): number {
    return this.#session.lastTxnTs;
  }

  /** Return a client with another secret. It shares the connections, `lastTxnTs` and `close`. */
  withSecret(secret: Secret): Client {
    const client = new Client({ ...this.#session.settings, secret });
    client.#session = this.#session;
    return client;
  }

  /**
   * Wait until the members have been discovered. This is optional, and reports a wrong setting early.
   *
   * Throws `Unauthorized`, or `Unavailable` if no member responds within `connectTimeoutMs`.
   */
  connect({ signal }: Pick<QueryOptions, "signal"> = {}): Promise<void> {
    const { discovery, settings } = this.#session;
    const deadline = performance.now() + settings.connectTimeoutMs;
    return this.#session.run(async () => {
      for (let pauses = 0; performance.now() < deadline; pauses++) {
        await wait(deadline - performance.now(), signal, discovery.refresh().ended);
        if (signal?.aborted) throw new Cancelled(true, signal.reason);
        if (discovery.hasResponse) return;
        if (discovery.lastError instanceof Unauthorized) throw discovery.lastError;
        await wait(Math.min(backoffMs(pauses), deadline - performance.now()), signal);
      }
      const reason = discovery.lastError.message;
      throw new Unavailable(`No member responded in ${settings.connectTimeoutMs} ms (${reason}).`);
    });
  }

  /** Run a query and return its value. Throws a `FaunaError` if it fails. */
  async query<T>(query: Query<T>, options: QueryOptions = {}): Promise<T> {
    return (await this.run(query, options)).data;
  }

  /** Run a query like `query`, and return its value together with the response's metadata. */
  async run<T>(query: Query<T>, options: QueryOptions = {}): Promise<Result<T>> {
    const session = this.#session;
    const { body, attempts, maybeApplied } = await execute<QueryBody>(session, {
      kind: "query",
      path: "query/1",
      secret: this.#secretFor(options),
      headers: headersOf(options),
      body: JSON.stringify(encodeQuery(query, session.settings.codec)),
      timeoutMs: this.#timeoutMs(options),
      signal: options.signal,
    });
    try {
      if (body.data === undefined) throw new TypeError("It has no field data.");
      session.observe(body.txn_ts);
      return {
        data: session.settings.codec.decode(body.data) as T,
        txnTs: body.txn_ts,
        summary: body.summary,
        schemaVersion: body.schema_version,
        stats: body.stats,
        attempts,
        certain: !maybeApplied || body.stats.write_ops > 0,
      };
    } catch (cause) {
      const text = `The query returned status 200, but the response cannot be read. ${cause}`;
      throw new OutcomeUnknown(text, { cause });
    }
  }

  /** Yield the pages of a set. Throws `TypeError` if the query does not return a set. */
  async *pages<T = unknown>(set: Pageable<T>, options?: QueryOptions): AsyncGenerator<Page<T>> {
    const read = (cursor: string) => this.query(fql`Set.paginate(${cursor})`, options);
    const isResult = set instanceof Page || set instanceof SetCursor;
    const first = isResult ? set : await this.query(set, options);
    let page = pageOf<T>(first instanceof SetCursor ? await read(first.cursor) : first);
    yield page;
    while (page.after !== undefined) yield (page = pageOf<T>(await read(page.after)));
  }

  /** Yield the elements of all pages of a set. */
  async *items<T = unknown>(set: Pageable<T>, options?: QueryOptions): AsyncGenerator<T> {
    for await (const page of this.pages(set, options)) yield* page.data;
  }

  /** Yield the pages of events that have happened so far. Store the last cursor to resume. */
  async *feed<T = unknown>(
    source: Watchable<T>,
    options: FeedOptions = {},
  ): AsyncGenerator<FeedPage<T>> {
    yield* feed<T>(await this.#source(source, options), options);
  }

  /** Yield events as they happen, until the signal aborts or the client is closed. */
  async *stream<T = unknown>(
    source: Watchable<T>,
    options: StreamOptions = {},
  ): AsyncGenerator<ChangeEvent<T>> {
    try {
      yield* stream<T>(await this.#source(source, options), options);
    } catch (error) {
      if (!(error instanceof Cancelled)) throw error;
    }
  }

  /**
   * Return a read-only query whose result stays current. It starts when it is subscribed to.
   *
   * `placeholder` is the data of its state until the first result arrives.
   */
  live<T>(query: Query<T>, { placeholder }: { placeholder?: T | undefined } = {}): LiveQuery<T> {
    this.#live ??= new LiveConnection(this.#session, this.#secret);
    return this.#live.create(encodeQuery(query, this.#session.settings.codec), placeholder);
  }

  /**
   * Wait until the states of this client's live queries include every acknowledged write.
   *
   * Throws `Unavailable` after the timeout, `Cancelled`, or the error that ends all live queries.
   */
  async catchUp(options: Pick<QueryOptions, "signal" | "timeoutMs"> = {}): Promise<void> {
    this.#session.assertOpen();
    await this.#live?.catchUp(this.#timeoutMs(options), options.signal);
  }

  /** Call another endpoint of the API, such as "schema/1/files", and return its JSON body. */
  async request<T = unknown>(path: string, options: RequestOptions = {}): Promise<T> {
    const { body, isReadOnly = body === undefined, signal, attemptsMax } = options;
    const form = typeof body === "object" ? new Response(body) : undefined;
    const success = await execute<T>(this.#session, {
      kind: isReadOnly ? "read" : "change",
      path: path.replace(/^\//, ""),
      secret: this.#secretFor(options),
      headers: form ? { "content-type": form.headers.get("content-type")! } : {},
      body: form ? new Uint8Array(await form.arrayBuffer()) : (body as string | undefined),
      timeoutMs: this.#timeoutMs(options),
      attemptsMax,
      signal,
    });
    return success.body;
  }

  /** End the streams and live queries, and reject new queries. Running queries finish. */
  close(): void {
    this.#session.close();
  }

  /** Fauna's driver accepts a secret for one query. Ignoring it would grant the client's rights. */
  #secretFor(options: object): SecretSource {
    if (!("secret" in options)) return this.#secret;
    throw new TypeError("A request has no option secret. Use client.withSecret(secret) instead.");
  }

  #timeoutMs({ timeoutMs }: QueryOptions): number {
    return positive("timeoutMs", timeoutMs ?? this.#session.settings.queryTimeoutMs);
  }

  async #source(source: Watchable<unknown>, options: FeedOptions): Promise<Source> {
    this.#session.assertOpen();
    const value = source instanceof EventSourceToken ? source : await this.query(source, options);
    if (!(value instanceof EventSourceToken)) {
      throw new TypeError("The query must return an event source. Append .eventSource() to it.");
    }
    return { session: this.#session, secret: this.#secretFor(options), token: value.token };
  }
}

/** Throws `TypeError` for an invalid tag, which would otherwise look like a network error. */
function headersOf({ typecheck, explain, maxStalenessMs, tags }: QueryOptions) {
  const pairs = Object.entries(tags ?? {}).map(([key, value]) => `${key}=${value}`);
  const invalid = pairs.find((pair) => !/^\w+=\w+$/.test(pair));
  if (invalid) throw new TypeError(`The tag ${invalid} may have only letters, digits and _.`);
  return {
    ...(typecheck !== undefined && { "x-typecheck": String(typecheck) }),
    ...(explain && { "x-explain": "true" }),
    ...(maxStalenessMs !== undefined && { "x-max-staleness-ms": String(maxStalenessMs) }),
    ...(pairs.length > 0 && { "x-query-tags": pairs.join(",") }),
  };
}

/** Return `value` as a `Page`. Also accepts the plain object that `paginate` returns. */
function pageOf<T>(value: unknown): Page<T> {
  if (value instanceof Page) return value;
  if (isPlainObject(value) && Array.isArray(value.data)) {
    return new Page(value.data, typeof value.after === "string" ? value.after : undefined);
  }
  throw new TypeError("The query must return a set to be paginated.");
}
