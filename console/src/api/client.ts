// The HTTP client for the public API of the member that served the page.
//
// Reads are repeated while the cluster has no leader. Anything that may write is sent only once.

import { decode, encode, type Value } from "../values/value";

const READ_RETRY_DELAYS_MS = [250, 500, 1000, 2000, 4000];
const TIMEOUT_MS = 60_000;
const QUERY_TIMEOUT_MS = 30_000;
const NO_RESPONSE = 0;
const UNKNOWN_OUTCOME =
  "The outcome is unknown: changes may or may not have been applied. " +
  "Check the data before you try again.";

export type Arguments = Record<string, Value>;

export interface ReadOptions {
  /** Cancels the query on the server too. */
  signal?: AbortSignal;
  timeoutMs?: number;
  /** Type check the query if the database checks the user's queries. */
  isChecked?: boolean;
}

/** One kind of read that a query made, as `x-explain` reports it. */
export interface Plan {
  operation: string;
  collection?: string;
  index?: string;
  times: number;
  documents?: number;
}

export interface QueryResult {
  data: Value;
  summary: string;
  stats: {
    query_time_ms: number;
    read_ops: number;
    write_ops: number;
    compute_ops: number;
    plans?: Plan[];
  };
}

interface ErrorBody {
  error?: { code?: string; message?: string; abort?: unknown };
  message?: string;
  summary?: string;
}

export class ApiError extends Error {
  readonly code: string;
  /** The error with excerpts of the source, or "" if the query did not run. */
  readonly summary: string;
  /** The argument of `abort()`, if the query called it. */
  readonly abort?: Value;

  /** `status` is 0 if no response arrived. */
  constructor(
    readonly status: number,
    body: ErrorBody,
  ) {
    super(body.error?.message ?? body.message ?? `The server responded with status ${status}.`);
    this.code = body.error?.code ?? "";
    this.summary = body.summary ?? "";
    if (body.error?.abort !== undefined) this.abort = decode(body.error.abort);
  }

  /** Whether the same request may succeed later. */
  get isTransient(): boolean {
    return this.status === NO_RESPONSE || this.status === 429 || this.status > 500;
  }
}

class Cancellation extends Error {}

export const isCancellation = (error: unknown) => error instanceof Cancellation;
export const isTimeout = (error: unknown) => error instanceof ApiError && error.status === 440;

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Add a database path and a role to a secret of the form key, key:role or key:path:role. */
function scopeSecret(secret: string, path: string[], role: string): string {
  if (path.length === 0 && !role) return secret;
  const [key, ...scope] = secret.split(":");
  const ownRole = scope.pop() ?? "admin";
  return [key, [...scope, ...path].join("/"), role || ownRole].filter(Boolean).join(":");
}

// A request ID holds the cluster's time, from which the browser's clock may differ.
let clusterAheadMs = 0;

function newRequestId(): string {
  const random = [...crypto.getRandomValues(new Uint8Array(16))];
  const digits = random.map((byte) => byte.toString(16).padStart(2, "0")).join("");
  return `${Math.round(Date.now() + clusterAheadMs)}000-${digits}`;
}

async function retrying<T>(attempt: () => Promise<T>): Promise<T> {
  for (const delayMs of READ_RETRY_DELAYS_MS) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof ApiError && error.isTransient)) throw error;
    }
    await sleep(delayMs);
  }
  return attempt();
}

async function once<T>(attempt: Promise<T>): Promise<T> {
  try {
    return await attempt;
  } catch (error) {
    if (isCancellation(error)) {
      throw new Cancellation("The query was cancelled. If it writes, it may have been applied.");
    }
    const isUnknown =
      error instanceof ApiError && (error.status === NO_RESPONSE || error.status >= 500);
    if (isUnknown)
      throw new ApiError(error.status, { message: `${error.message} ${UNKNOWN_OUTCOME}` });
    throw error;
  }
}

function noResponse(): never {
  throw new ApiError(NO_RESPONSE, { message: "The server did not respond." });
}

/** A connection to one database. Every method may throw `ApiError`. */
export class Client {
  /** `path` names a descendant of the secret's own database. */
  constructor(
    private readonly secret: string,
    readonly path: string[] = [],
    private readonly role = "",
  ) {}

  /** Return a client with a scope such as "@role/clerk" or "@doc/User/1". "" is no scope. */
  as(role: string): Client {
    return new Client(this.secret, this.path, role);
  }

  /** Return a client for the secret's own database. */
  get home(): Client {
    return new Client(this.secret);
  }

  /** Return whether `text` contains the secret, without its scope. */
  isSecretIn(text: string): boolean {
    return text.includes(this.secret.split(":")[0]!);
  }

  /** Run one of the console's own read-only queries. Variable parts must be quoted or in `args`. */
  async read(query: string, args: Arguments = {}, options: ReadOptions = {}): Promise<Value> {
    const headers = {
      ...(!options.isChecked && { "x-typecheck": "false" }),
      "x-query-timeout-ms": String(options.timeoutMs ?? QUERY_TIMEOUT_MS),
    };
    return (await retrying(() => this.query(query, args, headers, options.signal))).data;
  }

  /** Run one of the console's own queries that write. Variable parts must be in `args`. */
  async write(query: string, args: Arguments): Promise<Value> {
    return (await this.run(query, args, { "x-typecheck": "false" })).data;
  }

  /**
   * Run a query that may write.
   *
   * A browser resends a request by itself if a reused connection breaks. The request ID makes the
   * cluster apply it at most once.
   */
  run(
    query: string,
    args: Arguments = {},
    headers = {},
    signal?: AbortSignal,
  ): Promise<QueryResult> {
    const identified = { ...headers, "x-fauna-request-id": newRequestId() };
    return once(this.query(query, args, identified, signal));
  }

  /** Call an endpoint that changes nothing. The method is POST if there is a body. */
  get<T>(endpoint: string, body?: BodyInit): Promise<T> {
    return retrying(() => this.json<T>(endpoint, { body }));
  }

  /** Call an endpoint that changes something. */
  post<T>(endpoint: string, body: BodyInit = ""): Promise<T> {
    return once(this.json<T>(endpoint, { body }));
  }

  /** Send one request and return its decoded body. */
  async json<T>(endpoint: string, init: RequestInit = {}): Promise<T> {
    const response = await this.open(endpoint, {
      signal: AbortSignal.timeout(TIMEOUT_MS),
      ...init,
    });
    return response.json().catch(noResponse);
  }

  /** Send one request and return its successful response, whose body is still unread. */
  async open(endpoint: string, init: RequestInit): Promise<Response> {
    const response = await fetch(`../${endpoint}`, {
      ...init,
      method: init.body === undefined ? "GET" : "POST",
      headers: {
        ...init.headers,
        authorization: `Bearer ${scopeSecret(this.secret, this.path, this.role)}`,
      },
      cache: "no-store",
      redirect: "error",
    }).catch(noResponse);
    if (!response.ok) throw new ApiError(response.status, await response.json().catch(() => ({})));
    return response;
  }

  private async query(
    query: string,
    args: Arguments,
    headers: object,
    signal?: AbortSignal,
  ): Promise<QueryResult> {
    const encoded = Object.entries(args).map(([name, value]) => [name, encode(value)]);
    const body = await this.json<Omit<QueryResult, "data"> & { data: unknown; txn_ts: number }>(
      "query/1",
      {
        body: JSON.stringify({ query, arguments: Object.fromEntries(encoded) }),
        headers: {
          "x-format": "tagged",
          "x-query-tags": "source=console",
          "x-query-timeout-ms": String(QUERY_TIMEOUT_MS),
          ...headers,
        },
        signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]),
      },
    ).catch((error) => {
      throw signal?.aborted ? new Cancellation("The query was cancelled.") : error;
    });
    clusterAheadMs = body.txn_ts / 1000 - Date.now();
    return { ...body, data: decode(body.data) };
  }
}
