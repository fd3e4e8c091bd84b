// The sharing of connections among a browser's tabs.
//
// A browser opens at most six HTTP/1.1 connections to an endpoint, for all tabs together. If each
// tab kept a response open, six tabs would block every query. A response therefore stays open only
// in a visible tab that holds one of a few Web Locks.

const page = typeof document === "undefined" ? undefined : document;

export function isHidden(): boolean {
  return page?.visibilityState === "hidden";
}

/** Call `listener` whenever the tab is hidden or shown, until `signal` aborts. */
export function onVisibilityChange(listener: () => void, signal: AbortSignal): void {
  page?.addEventListener("visibilitychange", listener);
  signal.addEventListener("abort", () => page?.removeEventListener("visibilitychange", listener));
}

/** Return whether this tab may keep one of `count` connections open until `signal` aborts. */
export async function claimConnection(name: string, count: number, signal: AbortSignal) {
  if (isHidden()) return false;
  if (!page || !globalThis.navigator?.locks) return true;
  for (let slot = 0; slot < count; slot++) {
    if (await tryLock(`faunadb-client ${name} ${slot}`, signal)) return true;
  }
  return false;
}

function tryLock(name: string, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    async function hold(lock: Lock | null): Promise<void> {
      resolve(lock !== null);
      if (lock && !signal.aborted)
        await new Promise((end) => signal.addEventListener("abort", end));
    }
    // A sandboxed frame may not use locks.
    navigator.locks.request(name, { ifAvailable: true }, hold).catch(() => resolve(true));
  });
}
