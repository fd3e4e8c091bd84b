// Endpoint health, and the order in which a client tries endpoints.
//
// Configured endpoints come from the caller and are never dropped. Discovered endpoints come from
// the cluster's member list. They receive queries only after they have responded, because a
// Kubernetes DNS name may not resolve outside Kubernetes.
//
// Endpoints with low latency come first. Those with similar latency are ordered randomly to spread
// the load of many clients. A failed endpoint comes last until it responds again.
//
// A saturated leader sends a weight, which is the share of its clients that it wants to keep. Each
// client has a random threshold, so that they leave one at a time as the weight falls. A client that
// has left returns only if the leader is nearer than the other members.

// Latencies of up to twice the lowest latency plus 1 ms rank equally.
const NEAR_FACTOR = 2;
const NEAR_MS = 1;
const BUSY_MS = 60_000; // The time for which a saturated leader is avoided.

/** The state of one endpoint. Times are those of `performance.now()`, and 0 means never. */
class State {
  tiebreaker = Math.random();
  latencyMs = Number.MAX_VALUE;
  respondedAt = 0;
  failedAt = 0;
  busyAt = 0;

  constructor(readonly isConfigured: boolean) {}
}

export class EndpointDirectory {
  readonly #states: Map<string, State>;
  readonly #scheme: string;
  readonly #weightThreshold = Math.random();

  constructor(configured: string[]) {
    this.#states = new Map(configured.map((endpoint) => [endpoint, new State(true)]));
    this.#scheme = configured.some((each) => each.startsWith("https:")) ? "https:" : "http:";
  }

  /** All endpoints, including those that have never responded. */
  get all(): string[] {
    return [...this.#states.keys()];
  }

  /** Return the endpoints that may receive queries, best first. The list is never empty. */
  order(): string[] {
    const usable = [...this.#states].filter(([, each]) => each.isConfigured || each.respondedAt);
    const latencies = usable.filter(([, each]) => !each.failedAt).map(([, each]) => each.latencyMs);
    const nearMs = Math.min(Math.min(...latencies) * NEAR_FACTOR + NEAR_MS, Number.MAX_VALUE);
    usable.sort(
      ([, a], [, b]) =>
        a.failedAt - b.failedAt ||
        Math.sign(a.busyAt) - Math.sign(b.busyAt) ||
        Math.max(a.latencyMs, nearMs) - Math.max(b.latencyMs, nearMs) ||
        Number(a.isConfigured) - Number(b.isConfigured) ||
        a.tiebreaker - b.tiebreaker,
    );
    return usable.map(([endpoint]) => endpoint);
  }

  isConfigured(endpoint: string): boolean {
    return this.#states.get(endpoint)?.isConfigured ?? false;
  }

  /** Replace the discovered endpoints. */
  setMembers(advertised: string[]): void {
    // Members behind a proxy that terminates TLS advertise http, which would expose the secret.
    const usable = advertised.filter((endpoint) => endpoint.startsWith(this.#scheme));
    for (const [endpoint, state] of this.#states) {
      if (!state.isConfigured && !usable.includes(endpoint)) this.#states.delete(endpoint);
    }
    for (const endpoint of usable) {
      if (!this.#states.has(endpoint)) this.#states.set(endpoint, new State(false));
    }
  }

  /** Mark `endpoint` as healthy. `latencyMs` is the round-trip time of a probe. */
  recordSuccess(endpoint: string, latencyMs?: number): void {
    const state = this.#states.get(endpoint);
    if (!state) return;
    state.respondedAt = performance.now();
    state.failedAt = 0;
    state.latencyMs = latencyMs ?? state.latencyMs;
  }

  /** Record the weight in a response, which is 1 if it has none. */
  recordWeight(endpoint: string, weight: number): void {
    const state = this.#states.get(endpoint);
    if (!state) return;
    if (weight <= this.#weightThreshold) {
      state.busyAt = performance.now();
      state.tiebreaker += 1;
    } else if (performance.now() - state.busyAt > BUSY_MS) {
      state.busyAt = 0;
    }
  }

  /** Mark `endpoint` as failed, unless it responded to another request after the time `since`. */
  recordFailure(endpoint: string, since = Infinity): void {
    const state = this.#states.get(endpoint);
    if (state && state.respondedAt <= since) state.failedAt = performance.now();
  }

  /** Stop sending queries to a discovered endpoint until it responds to a probe again. */
  distrust(endpoint: string): void {
    if (this.#states.get(endpoint)?.isConfigured === false) {
      this.#states.set(endpoint, new State(false));
    }
  }
}
