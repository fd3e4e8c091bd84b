// The retry and failover policy for one request.
//
//     not sent              try the next endpoint
//     response_not_stored   wait for the abandoned attempts, then throw it; the write was applied
//     a final code          throw it, or `OutcomeUnknown` if its status is 503 (see `isFinal`)
//     no response, 502-504  try the next endpoint; the request may have been applied
//     429                   try the next endpoint within the `RetryBudget`; this attempt did nothing
//     409 of a query        retry with backoff; this attempt did nothing
//     401                   renew the secret once, unless an earlier attempt may have been applied
//     any other error       throw it
//
// After all endpoints have failed, the request pauses for a backoff or `Retry-After`, with jitter.
//
// Every attempt of a query carries the same request ID, so a write is applied at most once. An
// attempt has all of the remaining time, unless its endpoint fails a health check (see health.ts).
// The checks begin after `OVERDUE_MS`. That delay doubles with each abandoned attempt, because a
// check through a load balancer can fail while the query runs on a healthy member. An abandoned
// attempt stays open, because the cluster does not store a large response or a secret for a retry.
//
// The cluster deduplicates the request IDs of each key separately. A request that may have been
// applied is therefore never sent with another secret.
//
// Note: an abandoned attempt keeps running in the cluster. If a later attempt fails, or succeeds
// without writing, the earlier one may still write. `certain` is false in that case.

import {
  Cancelled,
  Contended,
  DeadlineExceeded,
  isFinal,
  OutcomeUnknown,
  QueryError,
  readError,
  ResponseNotStored,
  Unauthorized,
  Unavailable,
} from "./errors.js";
import { OVERDUE_MS, UNAVAILABLE_STATUSES } from "./health.js";
import { node } from "./node.js";
import type { SecretSource } from "./secret.js";
import type { Session } from "./session.js";
import { NotSent, readText, reasonOf, type Message, type Reply } from "./transport.js";
import { backoffMs, Scope, wait } from "./waiting.js";

const GRACE_MS = 2000; // The time after the deadline for a member to report the timeout itself.
const RETRY_WINDOW_MS = 100_000; // The cluster deduplicates request IDs for 120 s.
const QUERY_TIMEOUT_MAX_MS = 600_000;

export interface Call extends Message {
  /**
   * What a repetition does. A "query" has a request ID, and a "read" changes nothing. A "change"
   * would be applied again, so it is repeated only if it has certainly not been applied.
   */
  kind: "query" | "read" | "change";
  secret: SecretSource;
  timeoutMs: number;
  attemptsMax?: number | undefined;
  signal?: AbortSignal | undefined;
}

export interface Success<T> {
  body: T;
  attempts: number;
  /** Whether an earlier attempt has an unknown outcome. */
  maybeApplied: boolean;
}

/** Send a request until it succeeds, and return its parsed body. Throws a `FaunaError`. */
export function execute<T>(session: Session, call: Call): Promise<Success<T>> {
  return session.run(() => {
    const execution = new Execution<T>(session, call);
    return execution.run().finally(() => execution.close());
  });
}

function newRequestId(timeUs: number): string {
  const random = [...crypto.getRandomValues(new Uint8Array(16))];
  return `${timeUs}-${random.map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

function isSuccess({ status }: Reply): boolean {
  return status >= 200 && status < 300;
}

class Execution<T> {
  readonly #session: Session;
  readonly #call: Call;
  readonly #deadline: number;
  /** The endpoints that have failed since the last pause. */
  readonly #tried = new Set<string>();
  /** The abandoned attempts with the promise of their success, and the body of the first success. */
  readonly #abandoned = new Map<Scope, Promise<void>>();
  #lateText: string | undefined;
  #current: Scope | undefined;
  #requestId = "";
  #requestIdExpiry = 0;
  #attempts = 0;
  #pauses = 0;
  #retryAfterMs = 0;
  #maybeApplied = false;
  #wasRefused = false;
  #secret = "";
  #lastError = new Error("the timeout expired");

  constructor(session: Session, call: Call) {
    this.#session = session;
    this.#call = call;
    this.#deadline = performance.now() + call.timeoutMs;
  }

  get #remainingMs(): number {
    return this.#deadline - performance.now();
  }

  get #budget() {
    return this.#session.retryBudgets.of(this.#secret);
  }

  get #mayContinue(): boolean {
    const { kind, attemptsMax = Infinity, signal } = this.#call;
    if (signal?.aborted || this.#remainingMs <= 0 || this.#attempts >= attemptsMax) return false;
    if (this.#lateText !== undefined) return false;
    return !this.#maybeApplied || (kind === "query" && performance.now() < this.#requestIdExpiry);
  }

  async run(): Promise<Success<T>> {
    const { secret, signal } = this.#call;
    this.#secret = await secret.get(this.#remainingMs, signal);
    try {
      return await this.#retry();
    } catch (error) {
      if (!(error instanceof Unauthorized && error.certain && this.#mayContinue)) throw error;
      const renewed = await secret.renew(this.#secret, this.#remainingMs, signal);
      if (!renewed || secret.userOf(renewed) !== secret.userOf(this.#secret)) throw error;
      this.#secret = renewed;
      this.#tried.clear();
      return this.#retry();
    }
  }

  async #retry(): Promise<Success<T>> {
    const { discovery, slots } = this.#session;
    const { signal } = this.#call;
    const { answered } = discovery.refresh();
    if (this.#call.kind === "query" && !discovery.hasResponse) {
      await wait(this.#remainingMs / 2, signal, answered); // The request ID needs the time.
    }
    while (this.#mayContinue) {
      if (!(await slots.take(this.#remainingMs, signal))) {
        if (this.#attempts === 0) this.#lastError = new Error("all connections are busy");
        break;
      }
      // The budget does not delay an attempt that could resolve an unknown outcome.
      const delayMs = this.#wasRefused && !this.#maybeApplied ? this.#budget.delayMs() : 0;
      let endpoint;
      try {
        endpoint = discovery.directory.order().find((each) => !this.#tried.has(each));
        const success =
          endpoint && !delayMs && this.#mayContinue && (await this.#attempt(endpoint));
        if (success) return success;
      } catch (error) {
        if (!(error instanceof ResponseNotStored)) throw error;
        await wait(this.#remainingMs, signal, Promise.any(this.#abandoned.values()));
        if (this.#lateText === undefined) throw error;
      } finally {
        slots.release();
      }
      if (!endpoint) await this.#pause();
      else if (delayMs) await wait(Math.min(delayMs, this.#remainingMs), signal);
    }
    if (this.#lateText !== undefined) return this.#success(this.#lateText);
    throw this.#finalError();
  }

  /** End the abandoned attempts. */
  close(): void {
    for (const scope of this.#abandoned.keys()) scope.abort();
  }

  async #pause(): Promise<void> {
    const ms = backoffMs(this.#pauses++, this.#retryAfterMs);
    this.#tried.clear();
    this.#retryAfterMs = 0;
    await wait(Math.min(ms, this.#remainingMs), this.#call.signal);
  }

  /** Send the request once. Return undefined if it should be retried. */
  async #attempt(endpoint: string): Promise<Success<T> | undefined> {
    const sentAt = performance.now();
    const scope = new Scope(this.#call.signal).expireIn(this.#remainingMs + GRACE_MS);
    this.#current = scope;
    this.#tried.add(endpoint);
    this.#attempts += 1;
    let reply, text;
    try {
      [reply, text] = await this.#exchange(endpoint, scope);
    } catch (error) {
      this.#maybeApplied ||= this.#call.kind !== "read" && !(error instanceof NotSent);
      if (this.#lateText !== undefined) return undefined;
      if (!this.#call.signal?.aborted) this.#session.recordFailure(endpoint, sentAt);
      this.#lastError = new Error(`${endpoint}: ${reasonOf(scope.signal.reason ?? error)}`);
      return undefined;
    } finally {
      this.#current = undefined;
      if (!this.#abandoned.has(scope)) scope.release();
    }
    this.#session.discovery.directory.recordSuccess(endpoint);
    this.#session.discovery.directory.recordWeight(endpoint, reply.leaderWeight);
    if (isSuccess(reply)) return this.#success(text);
    this.#retryAfterMs = Math.max(reply.retryAfterMs, this.#retryAfterMs);
    this.#handleError(endpoint, reply, text);
    return undefined;
  }

  /** Return the reply and its body. Throws if the endpoint fails a health check before that. */
  async #exchange(endpoint: string, scope: Scope): Promise<[Reply, string]> {
    const { transport, health, discovery } = this.#session;
    const { kind, attemptsMax = Infinity } = this.#call;
    let isSent = false;
    const received = transport
      .send(endpoint, { ...this.#message(), onSent: () => (isSent = true) }, scope.signal)
      .then(async (reply): Promise<[Reply, string]> => [reply, await readText(reply)]);
    const mayRepeat = kind !== "change" && this.#attempts < attemptsMax;
    if (!mayRepeat || discovery.isSingleMember) return received;
    const overdueMs = OVERDUE_MS * 2 ** this.#abandoned.size;
    if (!(await health.failsDuring(endpoint, received, overdueMs))) return received;
    const reason = "the member failed a health check";
    if (!isSent) {
      scope.abort(new NotSent(reason));
      throw scope.signal.reason;
    }
    const succeeded = received.then(([reply, text]) => {
      if (!isSuccess(reply)) throw new Error(`status ${reply.status}`);
      this.#lateText ??= text;
      this.#current?.abort();
    });
    succeeded.catch(() => {}); // The later attempts decide the outcome.
    this.#abandoned.set(scope, succeeded);
    throw new Error(reason);
  }

  #message(): Message {
    const { path, body, kind } = this.#call;
    const timeoutMs = Math.max(1, Math.floor(Math.min(this.#remainingMs, QUERY_TIMEOUT_MAX_MS)));
    const headers = {
      ...this.#session.headers(this.#secret),
      ...this.#call.headers,
      "x-query-timeout-ms": String(timeoutMs),
    };
    if (kind !== "query") return { path, body, headers };
    // An ID can be replaced only while no attempt can have been applied.
    if (!this.#maybeApplied && performance.now() >= this.#requestIdExpiry) {
      this.#requestId = newRequestId(this.#session.discovery.timeUs);
      this.#requestIdExpiry = performance.now() + RETRY_WINDOW_MS;
    }
    const identity = {
      "x-fauna-request-id": this.#requestId,
      "x-fauna-request-attempt": this.#maybeApplied ? "2" : "1",
      ...(node && { "x-fauna-shared-client": "1" }),
    };
    return { path, body, headers: { ...headers, ...identity } };
  }

  #success(text: string): Success<T> {
    this.#budget.recordSuccess();
    try {
      return { body: JSON.parse(text), attempts: this.#attempts, maybeApplied: this.#maybeApplied };
    } catch (cause) {
      const Failure = this.#call.kind === "read" ? Unavailable : OutcomeUnknown;
      throw new Failure("The response is not JSON. Check the endpoint and any proxy.", { cause });
    }
  }

  /** Record an error response, or throw it if it is final. */
  #handleError(endpoint: string, { status, retryAfterMs }: Reply, text: string): void {
    const error = readError(status, text, this.#session.settings.codec, retryAfterMs);
    if (error instanceof QueryError && error.code === "response_not_stored") {
      throw new ResponseNotStored(error.message);
    }
    error.certain &&= !this.#maybeApplied;
    if (isFinal(error)) {
      throw status === 503 ? new OutcomeUnknown(error.message, { cause: error }) : error;
    }
    this.#lastError = error;
    if (status === 429 && this.#wasRefused) this.#budget.recordRefusedRetry();
    this.#wasRefused ||= status === 429;
    if (status === 429 || UNAVAILABLE_STATUSES.includes(status)) {
      this.#maybeApplied ||= status !== 429 && this.#call.kind !== "read";
      this.#session.recordFailure(endpoint);
    } else if (error instanceof Contended && this.#call.kind === "query") {
      // Another member would find the same conflict, so the next step is a pause.
      for (const each of this.#session.discovery.directory.all) this.#tried.add(each);
    } else {
      throw error instanceof DeadlineExceeded && this.#maybeApplied ? this.#unknown() : error;
    }
  }

  #finalError(): Error {
    const { signal } = this.#call;
    if (signal?.aborted) return new Cancelled(!this.#maybeApplied, signal.reason);
    if (this.#maybeApplied) return this.#unknown();
    if (this.#lastError instanceof Contended) return this.#lastError;
    return new Unavailable(`No member accepted the request ${this.#history()}.`, {
      cause: this.#lastError,
    });
  }

  #unknown(): OutcomeUnknown {
    const advice = "Check whether the request was applied before you send it again.";
    return new OutcomeUnknown(`The outcome is unknown ${this.#history()}. ${advice}`, {
      cause: this.#lastError,
    });
  }

  #history(): string {
    const attempts = this.#attempts === 1 ? "1 attempt" : `${this.#attempts} attempts`;
    return `after ${attempts} (${this.#lastError.message.replace(/\.$/, "")})`;
  }
}
