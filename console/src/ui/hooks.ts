// Hooks for asynchronous work and for state that outlives a page.

import { useEffect, useRef, useState } from "preact/hooks";

export interface Loading<T> {
  /** The last result. It stays available during a reload. */
  data?: T;
  error?: Error;
  isLoading: boolean;
  reload(): void;
  /** Abort the signal of the running call. */
  cancel(): void;
}

/** Call `load` now and whenever `inputs` change. An earlier call is aborted and ignored. */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: unknown[],
): Loading<T> {
  const [state, setState] = useState<Omit<Loading<T>, "reload" | "cancel">>({ isLoading: true });
  const [round, setRound] = useState(0);
  const running = useRef<AbortController | null>(null);
  useEffect(() => {
    const controller = (running.current = new AbortController());
    let isCurrent = true;
    setState(({ data }) => ({ data, isLoading: true }));
    load(controller.signal).then(
      (data) => isCurrent && setState({ data, isLoading: false }),
      (error) => isCurrent && setState({ error, isLoading: false }),
    );
    return () => {
      isCurrent = false;
      controller.abort();
    };
  }, [...inputs, round]);
  return {
    ...state,
    reload: () => setRound((each) => each + 1),
    cancel: () => running.current?.abort(),
  };
}

export interface Action {
  error?: Error;
  isBusy: boolean;
  /** Start `work`, unless earlier work is still running. */
  start(work: (signal: AbortSignal) => Promise<unknown>): void;
  /** Abort the signal of the running work. */
  cancel(): void;
}

export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "start" | "cancel">>({ isBusy: false });
  // Unlike the state, this changes before the next event.
  const running = useRef<AbortController | null>(null);
  async function start(work: (signal: AbortSignal) => Promise<unknown>) {
    if (running.current) return;
    running.current = new AbortController();
    setState({ isBusy: true });
    try {
      await work(running.current.signal);
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error: error as Error });
    }
    running.current = null;
  }
  return { ...state, start, cancel: () => running.current?.abort() };
}

export const drafts = new Map<string, unknown>();

/** State that is kept in memory while the user visits other pages. `key` must not change. */
export function useDraft<T>(key: string): [T | undefined, (value: T | undefined) => void] {
  const [value, setValue] = useState(drafts.get(key) as T | undefined);
  return [value, (next) => (drafts.set(key, next), setValue(next))];
}

/** Make the browser ask for confirmation before it leaves a page with unsaved changes. */
export function useUnloadWarning(hasChanges: boolean): void {
  useEffect(() => {
    if (!hasChanges) return;
    const warn = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [hasChanges]);
}
