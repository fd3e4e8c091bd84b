// Timers and queues that an `AbortSignal` can interrupt.

const BACKOFF_MS = 20;
const BACKOFF_MAX_MS = 1000;
const BUDGETS_MAX = 1024;
const TOKENS_MAX = 10;
const TOKENS_PER_MS = 2 / 1000;
const TOKENS_PER_SUCCESS = 0.1;
const BUDGET_JITTER_MS = 250;
const TIMER_MAX_MS = 2 ** 31 - 1; // A longer timer would expire at once.

/** A signal that aborts together with its parents, or when its timer expires. */
export class Scope {
  readonly #controller = new AbortController();
  readonly #parents: (AbortSignal | undefined)[];
  readonly #abort = () => this.#controller.abort();
  #timer: ReturnType<typeof setTimeout> | undefined;
  readonly signal = this.#controller.signal;

  constructor(...parents: (AbortSignal | undefined)[]) {
    this.#parents = parents;
    for (const parent of parents) {
      if (parent?.aborted) this.#abort();
      parent?.addEventListener("abort", this.#abort);
    }
  }

  /** Abort after `ms`, instead of at the time that was set before. */
  expireIn(ms: number): this {
    this.stopTimer();
    const expire = () => this.#controller.abort(new Error(`no response in ${Math.round(ms)} ms`));
    this.#timer = setTimeout(expire, Math.min(ms, TIMER_MAX_MS));
    return this;
  }

  stopTimer(): void {
    clearTimeout(this.#timer);
  }

  /** Stop the timer and detach from the parents, without aborting. */
  release(): void {
    this.stopTimer();
    for (const parent of this.#parents) parent?.removeEventListener("abort", this.#abort);
  }

  abort(reason?: Error): void {
    this.release();
    this.#controller.abort(reason);
  }
}

/** Wait until `work` is done, `ms` have passed or `signal` aborts, whichever comes first. */
export async function wait(
  ms: number,
  signal?: AbortSignal,
  work?: Promise<unknown>,
): Promise<void> {
  const scope = new Scope(signal).expireIn(ms);
  await new Promise((resolve) => {
    if (scope.signal.aborted) resolve(undefined);
    scope.signal.addEventListener("abort", resolve);
    work?.then(resolve, resolve);
  });
  scope.release();
}

/** Return a random delay of at least `retryAfterMs`, which doubles with the earlier `pauses`. */
export function backoffMs(pauses: number, retryAfterMs = 0, maxMs = BACKOFF_MAX_MS): number {
  const jitter = Math.random();
  const ms = Math.min(maxMs, BACKOFF_MS * 2 ** pauses) * (0.5 + jitter);
  return Math.max(ms, retryAfterMs * (1 + jitter / 2));
}

/**
 * A token bucket that keeps the retries of a client from multiplying an overload.
 *
 * Only a retry that is refused again costs a token. Without a token, retries wait and do not fail.
 * Members also refuse requests during an election. After it, one token therefore admits every retry.
 */
class RetryBudget {
  #tokens = TOKENS_MAX;
  #updatedAt = -Infinity;

  /** Return a random time after which there is a token, or 0 if there is one. */
  delayMs(): number {
    const missing = 1 - this.#add(0);
    return missing > 0 ? missing / TOKENS_PER_MS + BUDGET_JITTER_MS * Math.random() : 0;
  }

  recordSuccess(): void {
    this.#add(TOKENS_PER_SUCCESS);
  }

  recordRefusedRetry(): void {
    this.#add(-1);
  }

  #add(tokens: number): number {
    const now = performance.now();
    const refilled = Math.min(TOKENS_MAX, this.#tokens + (now - this.#updatedAt) * TOKENS_PER_MS);
    this.#updatedAt = now;
    return (this.#tokens = Math.max(0, refilled + tokens));
  }
}

/** A budget for each recent secret, because a member may refuse one user and serve the rest. */
export class RetryBudgets {
  readonly #bySecret = new Map<string, RetryBudget>();

  of(secret: string): RetryBudget {
    const budgets = this.#bySecret;
    const budget = budgets.get(secret) ?? new RetryBudget();
    budgets.delete(secret);
    budgets.set(secret, budget);
    if (budgets.size > BUDGETS_MAX) budgets.delete(budgets.keys().next().value!);
    return budget;
  }
}

/** A limit on concurrent work. Waiting callers are admitted in their order. */
export class Slots {
  #free: number;
  readonly #waiting = new Set<() => void>();

  constructor(count: number) {
    this.#free = Math.floor(count);
  }

  /** Return whether a slot was taken within `ms`. If so, the caller must `release` it. */
  async take(ms: number, signal?: AbortSignal): Promise<boolean> {
    if (this.#free > 0) {
      this.#free -= 1;
      return true;
    }
    let admit!: () => void;
    const admitted = new Promise<void>((resolve) => (admit = resolve));
    this.#waiting.add(admit);
    await wait(ms, signal, admitted);
    return !this.#waiting.delete(admit);
  }

  release(): void {
    const [admit] = this.#waiting;
    if (!admit) return void (this.#free += 1);
    this.#waiting.delete(admit);
    admit();
  }
}
