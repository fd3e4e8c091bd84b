// Health checks, which distinguish a slow query from a member that cannot respond.
//
// While attempts are overdue at an endpoint, it is checked with `GET /ping`. All of them share one
// check. The request takes no slot of the client, and has no headers that need a CORS preflight.

import type { EndpointDirectory } from "./endpoints.js";
import { readText, type Transport } from "./transport.js";
import { Scope, wait } from "./waiting.js";

export const OVERDUE_MS = 1000;
export const UNAVAILABLE_STATUSES = [502, 503, 504];
const CHECK_TIMEOUT_MS = 2000; // Longer than a normal leader election.
const CHECK_RETRY_MS = 500;
const CHECK_STEP_MS = 200;

/** The callbacks of the attempts that are overdue at one endpoint. */
type Watchers = Set<() => void>;

export class HealthMonitor {
  readonly #directory: EndpointDirectory;
  readonly #transport: Transport;
  readonly #watched = new Map<string, { watchers: Watchers; scope: Scope }>();
  #lastSuccess = { endpoint: "", at: 0 };

  constructor(directory: EndpointDirectory, transport: Transport) {
    this.#directory = directory;
    this.#transport = transport;
  }

  /** Return whether `endpoint` fails a check before `work` ends. Checks begin after `overdueMs`. */
  failsDuring(endpoint: string, work: Promise<unknown>, overdueMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      let unwatch: (() => void) | undefined;
      const end = (hasFailed: boolean) => {
        clearTimeout(timer);
        unwatch?.();
        resolve(hasFailed);
      };
      const timer = setTimeout(() => (unwatch = this.#watch(endpoint, () => end(true))), overdueMs);
      const onSettled = () => end(false);
      work.then(onSettled, onSettled);
    });
  }

  /** Check `endpoint` until each of its watchers has called the returned function. */
  #watch(endpoint: string, onFailure: () => void): () => void {
    const running = this.#watched.get(endpoint);
    const { watchers, scope } = running ?? { watchers: new Set<() => void>(), scope: new Scope() };
    this.#watched.set(endpoint, { watchers: watchers.add(onFailure), scope });
    if (!running) void this.#run(endpoint, watchers, scope.signal);
    return () => {
      if (!watchers.delete(onFailure) || watchers.size > 0) return;
      this.#watched.delete(endpoint);
      scope.abort();
    };
  }

  async #run(endpoint: string, watchers: Watchers, signal: AbortSignal): Promise<void> {
    const last = this.#lastSuccess;
    const pauseMs = last.endpoint === endpoint ? last.at + OVERDUE_MS - performance.now() : 0;
    if (pauseMs > 0) await wait(pauseMs, signal);
    while (await this.#check(endpoint, signal)) {
      this.#lastSuccess = { endpoint, at: performance.now() };
      await wait(OVERDUE_MS, signal);
    }
    if (signal.aborted) return;
    this.#directory.recordFailure(endpoint);
    for (const onFailure of watchers) onFailure();
  }

  /** Return whether a health request succeeds within `CHECK_TIMEOUT_MS`, or cannot be sent. */
  async #check(endpoint: string, signal: AbortSignal): Promise<boolean> {
    // The scope "write" requires a leader. Without another endpoint, it is better to wait for a
    // member that has none, because its response shows whether the query was applied.
    const path = `ping?scope=${this.#directory.order().length > 1 ? "write" : "node"}`;
    const message = { path, headers: {}, needsNewConnection: true };
    const scope = new Scope(signal);
    void expireInSteps(scope);
    try {
      while (!scope.signal.aborted) {
        if (this.#transport.wouldQueue(endpoint)) return true;
        const reply = await this.#transport.send(endpoint, message, scope.signal).catch(() => {});
        if (reply) await readText(reply).catch(() => {});
        if (reply && !UNAVAILABLE_STATUSES.includes(reply.status)) return true;
        await wait(CHECK_RETRY_MS, scope.signal);
      }
      return false;
    } finally {
      scope.abort();
    }
  }
}

/** Abort after `CHECK_TIMEOUT_MS`. A stall of the client's own event loop counts as one step. */
async function expireInSteps(scope: Scope): Promise<void> {
  for (let ms = 0; ms < CHECK_TIMEOUT_MS; ms += CHECK_STEP_MS) {
    await wait(CHECK_STEP_MS, scope.signal);
  }
  scope.abort();
}
