// The current page, in the URL's fragment: #/data/Order/123?db=shop/eu
//
// A URL only selects what to show. It never holds a secret or a query, and it changes no data.

import { useLayoutEffect, useState } from "preact/hooks";

import { storedHome } from "./storage";

export interface Route {
  /** The page's name, followed by its arguments. */
  parts: string[];
  /** The path of the database, relative to that of the secret. */
  database: string[];
}

function decodePart(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function currentRoute(address = location.hash): Route {
  const [path = "", query] = address.slice(1).split("?");
  const database = new URLSearchParams(query).get("db") ?? "";
  return {
    parts: path.split("/").filter(Boolean).map(decodePart),
    database: database.split("/").filter(Boolean),
  };
}

export function link(parts: string[], database = currentRoute().database): string {
  const join = (names: string[]) => names.map(encodeURIComponent).join("/");
  return `#/${join(parts)}${database.length ? `?db=${join(database)}` : ""}`;
}

export const ROOT = "(root)";

/** Return the name of the database at an address. A key does not reveal that of its own. */
export function databaseAt(address = location.hash): string {
  const names = [storedHome.get() ?? "(your secret's database)", ...currentRoute(address).database];
  return names.slice(names[0] === ROOT && names.length > 1 ? 1 : 0).join("/");
}

export const documentLink = (collection: string, id: string) => link(["data", collection, id]);

export function navigate(parts: string[]): void {
  location.hash = link(parts);
}

export function useRoute(): Route {
  const [route, setRoute] = useState(() => currentRoute());
  useLayoutEffect(() => {
    const update = () => setRoute(currentRoute());
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}
