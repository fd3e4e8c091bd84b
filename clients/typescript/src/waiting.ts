// Timers and queues that an `AbortSignal` can interrupt.

const BACKOFF_MS = 20;
const BACKOFF_MAX_MS = 1000;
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
export async function wait(ms: number, signal?: AbortSignal, work?: Promise<void>): Promise<void> {
  const scope = new Scope(signal).expireIn(ms);
  await new Promise((resolve) => {
    if (scope.signal.aborted) resolve(undefined);
    scope.signal.addEventListener("abort", resolve);
    work?.then(resolve, resolve);
  });
  scope.release();
}

/** Return a random delay that doubles with the number of earlier `pauses`, up to about 1 s. */
export function backoffMs(pauses: number): number {
  return Math.min(BACKOFF_MAX_MS, BACKOFF_MS * 2 ** pauses) * (0.5 + Math.random());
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
