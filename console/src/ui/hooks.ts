// Hooks for asynchronous work.

import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";

import { isCancellation, isRefusal, isTimeout, isTransient } from "../api/client";
import { session, Slot, useSlot, type Outcome, type Work } from "../app/session";

/** The pause between two reads of something that other clients can change. */
export const POLL_MS = 1500;

const CURRENT_MS = 8000; // the time for which a polled result counts as current
const PAUSE_PER_COST = 10;

export interface Loading<T> {
  /** The last result. It stays available during a reload, and if a reload of it fails. */
  data?: T;
  error?: Error;
  /** The time at which `data` was read, if it may be out of date. */
  asOf?: Date;
  isLoading: boolean;
  reload(): void;
  /** Show a result that is known to be newer, and reload. */
  replace(data: T): void;
  /** Abort the signal of the running call. */
  cancel(): void;
}

interface LoadOptions {
  /**
   * Repeat the call while the tab is visible, without setting `isLoading`. A "costly" call takes at
   * most a tenth of the time, and is not repeated after a timeout.
   */
  poll?: "cheap" | "costly";
  /** A change of this value reloads the result of the same inputs. */
  revision?: unknown;
}

type LoadState<T> = Pick<Loading<T>, "data" | "error" | "isLoading"> & {
  /** The inputs and the time of `data`. */
  read?: { subject: unknown; time: Date };
  isOld?: boolean;
};

/** Call `load` now and whenever `inputs` change. An earlier call is aborted and ignored. */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: unknown[],
  { poll, revision }: LoadOptions = {},
): Loading<T> {
  const [state, setState] = useState<LoadState<T>>({ isLoading: true });
  const [round, setRound] = useState(0);
  const subject = useMemo(() => ({}), inputs);
  const running = useRef<{ controller: AbortController; isCurrent: boolean } | null>(null);
  const latest = useRef({ load, state });
  latest.current = { load, state };
  const show = (data: T, isLoading: boolean) =>
    setState({ data, isLoading, read: { subject, time: new Date() } });

  useLayoutEffect(() => {
    const call = { controller: new AbortController(), isCurrent: true };
    running.current = call;
    async function run() {
      let previousMs = Infinity; // A single slow call, as in a failover, is no sign of a high cost.
      while (call.isCurrent) {
        const startMs = performance.now();
        try {
          const data = await latest.current.load(call.controller.signal);
          if (call.isCurrent) show(data, false);
        } catch (thrown) {
          if (!call.isCurrent) return;
          const [error, { state: last }] = [thrown as Error, latest.current];
          const kept = last.read?.subject === subject ? last : undefined;
          setState({ ...kept, error, isLoading: false });
          if (isCancellation(error) || (isTimeout(error) && poll === "costly")) return;
          if (!kept && isRefusal(error)) return;
          previousMs = isTransient(error) ? 0 : previousMs;
        }
        if (!poll) return;
        const elapsedMs = performance.now() - startMs;
        const costMs = poll === "costly" ? Math.min(elapsedMs, previousMs) : 0;
        previousMs = elapsedMs;
        await pause(Math.max(POLL_MS, PAUSE_PER_COST * costMs));
        if (document.hidden) {
          await new Promise((wake) => addEventListener("visibilitychange", wake, { once: true }));
        }
      }
    }
    setState((last) => ({
      ...last,
      error: undefined,
      isOld: last.isOld || !!last.error,
      isLoading: true,
    }));
    run();
    return () => {
      call.isCurrent = false;
      call.controller.abort();
    };
  }, [subject, revision, round]);

  useEffect(() => {
    const { read } = state;
    const age = () => setState((last) => (last.read === read ? { ...last, isOld: true } : last));
    const timer = poll && read && setTimeout(age, CURRENT_MS);
    return () => clearTimeout(timer);
  }, [state.read]);

  const { data, error, isLoading, isOld, read } = state;
  const reload = () => setRound((each) => each + 1);
  return {
    data,
    error,
    isLoading,
    asOf: isOld || error ? read?.time : undefined,
    reload,
    replace(newer) {
      if (running.current) running.current.isCurrent = false;
      show(newer, true);
      reload();
    },
    cancel: () => running.current?.controller.abort(),
  };
}

export const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

export interface Action {
  error?: Error;
  isBusy: boolean;
  /** Start `run`, unless an earlier one is still running. A text that it returns is its outcome. */
  start(run: (signal: AbortSignal) => Promise<unknown>): void;
  /** Abort the signal of the running call. */
  cancel(): void;
  /** Forget the error. */
  reset(): void;
}

type ActionState = { running?: AbortController; error?: Error };

/**
 * Run a request when the user asks for it.
 *
 * A request that may write must name its `work`, so that its outcome is shown even if the user
 * leaves the page. With a `key`, the page finds the request again when the user returns.
 */
export function useAction(work?: Work, key?: string): Action {
  const [own] = useState(() => new Slot<ActionState>({}));
  const [owner, state] = [session, useSlot(key ? session.slot<ActionState>(key, {}) : own)];

  async function start(run: (signal: AbortSignal) => Promise<unknown>) {
    if (state.value.running) return;
    const [running, address] = [new AbortController(), location.hash];
    state.set({ running });
    // An earlier outcome of this page would look like the outcome of this request.
    owner.outcomes.set(owner.outcomes.value.filter(({ link }) => link !== (work?.link ?? address)));
    owner.track(state, work && { ...work, isRunning: true });
    const outcome: Pick<Outcome, "message" | "error"> = await run(running.signal).then(
      (result) => (typeof result === "string" ? { message: result } : {}),
      (error) => ({ error }),
    );
    state.set({ error: outcome.error });
    owner.track(state, undefined);
    if (work && !state.isShown && location.hash !== address) {
      owner.outcomes.set([...owner.outcomes.value, { ...work, ...outcome }]);
    }
  }

  return {
    error: state.value.error,
    isBusy: state.value.running !== undefined,
    start,
    cancel: () => state.value.running?.abort(),
    reset: () => state.set({ running: state.value.running }),
  };
}

/** Return `callback` as a function that does nothing once the component is gone. */
export function useWhileShown<A extends unknown[]>(callback: (...args: A) => void) {
  const isShown = useRef(true);
  useLayoutEffect(() => () => void (isShown.current = false), []);
  return (...args: A) => void (isShown.current && callback(...args));
}
