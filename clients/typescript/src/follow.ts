// A long-lived response of JSON lines, which is reopened on another member when it ends.

import { isFinal, readError, Unauthorized, Unavailable, type FaunaError } from "./errors.js";
import type { SecretSource } from "./secret.js";
import type { Session } from "./session.js";
import { readLines, readText, reasonOf, type Message } from "./transport.js";
import { backoffMs, Scope, wait } from "./waiting.js";

const OPEN_TIMEOUT_DOUBLINGS_MAX = 4;
const BACKOFF_MAX_MS = 4000;
// The clients of a member lose their responses together. After one that has lasted for `STABLE_MS`,
// they spread their reconnections over `SPREAD_MS`.
const STABLE_MS = 5000;
const SPREAD_MS = 2000;

export interface Subscription {
  secret: SecretSource;
  /** Return the request for the next connection. */
  request(secret: string, endpoint: string): Message;
  /** Return the longest time without data after which an open connection counts as lost. */
  silenceMaxMs(): number;
  onInterrupted(): void;
  /** Called when a response has ended with 401, before its secret is renewed. */
  onRejected?(): void;
}

/** A line of a response. One of the type "error" has a `status` if it stands for a response. */
export interface Line {
  type: string;
  status?: number;
}

/** The end of one connection. */
interface Ending {
  /** Whether the member sent more than the line that begins a response. */
  wasServed: boolean;
  isTimeout: boolean;
  reason: string;
  retryAfterMs?: number;
  /** The secret of the request, if there was one. */
  secret?: string;
  /** An error that a retry cannot change. */
  refusal?: FaunaError;
}

/**
 * Yield the lines of successive connections, until `signal` aborts or the client is closed.
 *
 * A rejected secret is renewed, but not twice in a row.
 * Throws a refusal of the request, or `Unavailable` after `reconnectTimeoutMs` without service.
 */
export async function* follow<T extends Line>(
  session: Session,
  subscription: Subscription,
  signal?: AbortSignal,
): AsyncGenerator<T, void> {
  session.assertOpen();
  const { connectTimeoutMs, reconnectTimeoutMs } = session.settings;
  const lifetime = new Scope(signal);
  const end = () => lifetime.abort();
  session.onClose.add(end);
  let [failures, timeouts, servedAt] = [0, 0, performance.now()];
  let rejection: Ending | undefined; // Kept until the secret function has returned a result.
  try {
    while (!lifetime.signal.aborted) {
      session.discovery.refresh();
      const endpoint = session.discovery.directory.order()[0]!;
      const openedAt = performance.now();
      const patienceMs = connectTimeoutMs * 2 ** Math.min(timeouts, OPEN_TIMEOUT_DOUBLINGS_MAX);
      const scope = new Scope(lifetime.signal).expireIn(patienceMs);
      const ending = yield* connection<T>(session, subscription, endpoint, scope, rejection);
      if (lifetime.signal.aborted) return;
      const { refusal, secret, wasServed } = ending;
      const now = performance.now();
      if (wasServed) [timeouts, servedAt] = [0, now];
      else if (ending.isTimeout) timeouts += 1;
      if (refusal instanceof Unauthorized && secret && (wasServed || !rejection)) {
        subscription.onRejected?.();
        rejection = ending;
        continue;
      }
      if (refusal) throw refusal;

      if (secret) rejection = undefined;
      session.recordFailure(endpoint);
      subscription.onInterrupted();
      if (now - servedAt >= reconnectTimeoutMs) {
        const text = `No member has served the subscription for ${reconnectTimeoutMs} ms`;
        throw new Unavailable(`${text} (${endpoint}: ${ending.reason}).`);
      }
      const wasStable = wasServed && now - openedAt > STABLE_MS;
      if (wasStable) failures = 0;
      const pauseMs = wasStable
        ? SPREAD_MS * Math.random()
        : backoffMs(failures++, ending.retryAfterMs, BACKOFF_MAX_MS);
      await wait(Math.min(pauseMs, servedAt + reconnectTimeoutMs - now), lifetime.signal);
    }
  } finally {
    session.onClose.delete(end);
    lifetime.release();
  }
}

/** Yield the lines of one response, and abort `scope` at the end. */
async function* connection<T extends Line>(
  session: Session,
  subscription: Subscription,
  endpoint: string,
  scope: Scope,
  rejection: Ending | undefined,
): AsyncGenerator<T, Ending> {
  const ending: Ending = { wasServed: false, isTimeout: false, reason: "the response has ended" };
  function failure(status: number, text: string): Ending {
    const error = readError(status, text, session.settings.codec, ending.retryAfterMs);
    const isTransient = (status === 429 || status >= 500) && !isFinal(error);
    return isTransient ? { ...ending, reason: error.message } : { ...ending, refusal: error };
  }

  try {
    ending.secret = await subscription.secret.get(Infinity, scope.signal, rejection?.secret);
    if (ending.secret === rejection?.secret) return { ...rejection, wasServed: false };
    scope.signal.throwIfAborted();
    const message = subscription.request(ending.secret, endpoint);
    const reply = await session.transport.send(endpoint, message, scope.signal);
    ending.retryAfterMs = reply.retryAfterMs;
    if (reply.status !== 200) return failure(reply.status, await readText(reply));
    for await (const texts of readLines(reply)) {
      scope.stopTimer(); // A slow consumer is not a silent member.
      for (const text of texts) {
        scope.signal.throwIfAborted();
        const line: T = JSON.parse(text);
        if (line.type === "error" && line.status) return failure(line.status, text);
        ending.wasServed ||= line.type !== "start";
        yield line;
      }
      scope.expireIn(subscription.silenceMaxMs());
    }
    return ending;
  } catch (error) {
    if (error instanceof Unauthorized) return { ...ending, refusal: error };
    const { aborted, reason = error } = scope.signal;
    return { ...ending, isTimeout: aborted, reason: reasonOf(reason) };
  } finally {
    scope.abort();
  }
}
