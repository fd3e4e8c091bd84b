// Values in the browser's storage, which may be disabled or full. The console works without it.

type Area = "localStorage" | "sessionStorage";

function stored(area: Area, name: string) {
  const key = `faunadb.${name}`;
  return {
    get(): string | null {
      try {
        return window[area].getItem(key);
      } catch {
        return null;
      }
    },
    set(value: string | null): void {
      try {
        if (value === null) window[area].removeItem(key);
        else window[area].setItem(key, value);
      } catch {
        // The value lasts only as long as the page.
      }
    },
  };
}

/** Return the entries of a stored map. */
export function entriesIn<T>(item: ReturnType<typeof stored>): Map<string, T> {
  try {
    return new Map(JSON.parse(item.get() ?? "[]"));
  } catch {
    return new Map();
  }
}

export function storeEntry(item: ReturnType<typeof stored>, key: string, value: unknown): void {
  item.set(JSON.stringify([...entriesIn(item).set(key, value)]));
}

/** The secret belongs to one tab, and is removed when the tab closes. */
export const storedSecret = stored("sessionStorage", "secret");
/** The query history belongs to that secret, and is removed with it. */
export const storedHistory = stored("sessionStorage", "history");
/** So are the content of the query editor, and the search, filters and sort of each collection. */
export const storedEditors = stored("sessionStorage", "editors");
export const storedSelections = stored("sessionStorage", "selections");
export const storedTheme = stored("localStorage", "theme");
/** The name of the secret's own database, if it is known. */
export const storedHome = stored("sessionStorage", "home");
