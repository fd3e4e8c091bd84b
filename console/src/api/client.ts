// The console's access to the member that served the page, through the TypeScript client.
//
// It adds the selected database and role to the secret, and uses the console's own values.

import {
  Cancelled,
  Client as Connection,
  DeadlineExceeded,
  OutcomeUnknown,
  Query,
  QueryError,
  Unauthorized,
  Unavailable,
  type EventSourceToken,
  type FeedOptions,
  type QueryOptions,
  type RequestOptions,
  type Result,
  type StreamOptions,
} from "faunadb-client";

import { decode, encode, type Value } from "../values/value";

const TIMEOUT_MS = 30_000;
const SCHEMA_CHANGE_TIMEOUT_MS = 60_000;

export type Arguments = Record<string, Value>;
export type QueryResult = Result<Value>;

export interface ReadOptions extends Pick<QueryOptions, "signal" | "timeoutMs"> {
  /** Type check the query if the database checks the user's queries. */
  isChecked?: boolean;
}

export const isCancellation = (error: unknown) => error instanceof Cancelled;
export const isTimeout = (error: unknown): boolean => error instanceof DeadlineExceeded;
export const isEvaluationError = (error: unknown): error is QueryError =>
  error instanceof QueryError &&
  error.status === 400 &&
  !["invalid_query", "invalid_request"].includes(error.code);
export const isRefusal = (error: unknown) =>
  error instanceof Unauthorized || (error instanceof QueryError && error.status === 403);
export const isTransient = (error: unknown) => error instanceof Unavailable;

/** Return the computed field in which a query has failed, if any. */
export function failingFieldOf({ summary }: QueryError) {
  const [, collection, field] = /^at \*computed_field:(\w+):(.+)\*:/m.exec(summary) ?? [];
  return field ? { collection, field } : undefined;
}

/** Add a database path and a role to a secret of the form key, key:role or key:path:role. */
function scopeSecret(secret: string, path: string[], role: string): string {
  if (path.length === 0 && !role) return secret;
  const [key, ...scope] = secret.split(":");
  const ownRole = scope.pop() ?? "admin";
  return [key, [...scope, ...path].join("/"), role || ownRole].filter(Boolean).join(":");
}

/** Throw the error of a read without the warning that a write may have been applied. */
function failRead(error: unknown): never {
  if (error instanceof Cancelled) throw new Cancelled(true);
  throw error instanceof OutcomeUnknown ? new Unavailable("The server did not respond.") : error;
}

/** A connection to one database. Every method may throw a `FaunaError`. */
export class Client {
  private cached?: Connection;

  /** `path` names a descendant of the secret's own database. */
  constructor(
    private readonly secret: string,
    readonly path: string[] = [],
    private readonly role = "",
    private readonly origin?: Client,
  ) {}

  /** It is created on first use, so that an invalid scope fails a request and not a render. */
  private get connection(): Connection {
    const secret = scopeSecret(this.secret, this.path, this.role);
    return (this.cached ??=
      this.origin?.connection.withSecret(secret) ??
      new Connection({
        endpoints: new URL("..", location.href),
        secret,
        queryTimeoutMs: TIMEOUT_MS,
        codec: { encode, decode },
      }));
  }

  /** Return a client with a scope such as "@role/clerk" or "@doc/User/1". "" is no scope. */
  as(role: string): Client {
    return new Client(this.secret, this.path, role, this);
  }

  /** Return a client for the secret's own database. */
  get home(): Client {
    return new Client(this.secret, [], "", this);
  }

  /** The database path in the secret itself, such as ["shop"] for key:shop:admin. */
  get homePath(): string[] {
    return this.secret
      .split(":")
      .slice(1, -1)
      .flatMap((path) => path.split("/"));
  }

  /** Return whether `text` contains the secret, without its scope. */
  isSecretIn(text: string): boolean {
    return text.includes(this.secret.split(":")[0]!);
  }

  /** Run one of the console's own read-only queries. Variable parts must be quoted or in `args`. */
  async read(query: string, args: Arguments = {}, options: ReadOptions = {}): Promise<Value> {
    const typecheck = options.isChecked ? undefined : false;
    return (await this.run(query, args, { ...options, typecheck }).catch(failRead)).data;
  }

  /** Run one of the console's own queries that write. Variable parts must be in `args`. */
  async write(query: string, args: Arguments): Promise<Value> {
    return (await this.run(query, args, { typecheck: false })).data;
  }

  /** Run a query that may write. */
  async run(query: string, args: Arguments, options: QueryOptions): Promise<QueryResult> {
    const tags = { source: "console" };
    return this.connection.run(Query.from<Value>(query, args), { ...options, tags });
  }

  stream(source: EventSourceToken, options: StreamOptions) {
    return this.connection.stream<Value>(source, options);
  }

  feed(source: EventSourceToken, options: FeedOptions) {
    return this.connection.feed<Value>(source, options);
  }

  /** Call an endpoint that is safe to repeat. The method is POST if there is a body. */
  async get<T>(endpoint: string, options: RequestOptions = {}): Promise<T> {
    return this.connection.request(endpoint, { ...options, isReadOnly: true });
  }

  /** Call an endpoint that changes the schema. */
  async post<T>(endpoint: string, body: FormData | string = ""): Promise<T> {
    return this.connection.request(endpoint, { body, timeoutMs: SCHEMA_CHANGE_TIMEOUT_MS });
  }
}
