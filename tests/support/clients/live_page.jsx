// A page with one paragraph for each live query. `commits` has each text that the first one showed.

import { Client, Query } from "faunadb-client";
import { useLiveQuery } from "faunadb-client/react";
import { StrictMode, useLayoutEffect } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

function Result({ client, text, index }) {
  const query = text === null ? null : Query.from(text);
  const { data, error } = useLiveQuery(client, query, { keepPreviousData: true });
  const shown = error ? (error.code ?? error.name) : String(data ?? "none");
  useLayoutEffect(() => {
    if (index === 0 && shown !== commits.at(-1)) commits.push(shown);
  });
  return <p>{shown}</p>;
}

const root = createRoot(document.querySelector("main"));
const timeouts = { queryTimeoutMs: 60_000, connectTimeoutMs: 60_000 };

Object.assign(window, {
  Query,
  commits: [],
  client: new Client({ endpoints: location.origin, secret: () => window.token, ...timeouts }),
  show(texts) {
    const results = texts.map((text, index) => <Result key={index} {...{ client, text, index }} />);
    flushSync(() => root.render(<StrictMode>{results}</StrictMode>));
  },
  // A headless browser reports every tab as visible.
  setVisibility(value) {
    Object.defineProperty(document, "visibilityState", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  },
});
