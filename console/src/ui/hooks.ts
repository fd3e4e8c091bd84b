// Hooks for asynchronous work and for state that outlives a page.

import { useEffect, useRef, useState } from "preact/hooks";

export interface Loading<T> {
  /** The last result. It stays available during a reload. */
  data?: T;
  error?: Error;
  isLoading: boolean;
  reload(): void;
}

/** Call `load` now and whenever `inputs` change. The results of earlier calls are discarded. */
export function useLoad<T>(load: () => Promise<T>, inputs: unknown[]): Loading<T> {
  const [state, setState] = useState<Omit<Loading<T>, "reload">>({ isLoading: true });
  const [round, setRound] = useState(0);
  useEffect(() => {
    let isCurrent = true;
    setState(({ data }) => ({ data, isLoading: true }));
    load().then(
      (data) => isCurrent && setState({ data, isLoading: false }),
      (error) => isCurrent && setState({ error, isLoading: false }),
    );
    return () => void (isCurrent = false);
  }, [...inputs, round]);
  return { ...state, reload: () => setRound((each) => each + 1) };
}

export interface Action {
  error?: Error;
  isBusy: boolean;
  /** Start `work`, unless earlier work is still running. */
  start(work: () => Promise<unknown>): void;
}

export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "start">>({ isBusy: false });
  const isRunning = useRef(false); // unlike the state, it changes before the next event
  async function start(work: () => Promise<unknown>) {
    if (isRunning.current) return;
    isRunning.current = true;
    setState({ isBusy: true });
    try {
      await work();
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error: error as Error });
    }
    isRunning.current = false;
  }
  return { ...state, start };
}

const drafts = new Map<string, unknown>();

/** State that is kept in memory while the user visits other pages. `key` must not change. */
export function useDraft<T>(key: string): [T | undefined, (value: T | undefined) => void] {
  const [value, setValue] = useState(drafts.get(key) as T | undefined);
  return [value, (next) => (drafts.set(key, next), setValue(next))];
}

export function forgetDrafts(): void {
  drafts.clear();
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
