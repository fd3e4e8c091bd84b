// The client's settings, taken from its options, then the environment, then defaults.

import { node, type Node } from "./node.js";
import { readSecret, SecretFile, type Secret } from "./secret.js";
import { decode, encode, type Codec } from "./tagged.js";

export interface ClientOptions {
  /** URLs of members or of a load balancer. The default is $FAUNA_ENDPOINT, or localhost:8443. */
  endpoints?: string | URL | readonly (string | URL)[];
  /** If omitted, `secretFile`, $FAUNA_SECRET or "secret". `undefined`, `null` and "" are invalid. */
  secret?: Secret;
  /**
   * A file with the secret, which is read again whenever the cluster rejects the secret.
   *
   * The default is $FAUNA_SECRET_FILE. Node.js only.
   */
  secretFile?: string | undefined;
  /** The time for a query, including its retries. The default is 10,000. */
  queryTimeoutMs?: number;
  /** The time for `connect`, and for opening a stream on one member. The default is 5,000. */
  connectTimeoutMs?: number;
  /**
   * The time after which a stream or a live query that no member serves fails.
   *
   * The default is 60,000 in Node.js. It is `Infinity` in a browser, which is often offline.
   */
  reconnectTimeoutMs?: number;
  /** The number of requests in flight, not counting streams. Others wait. The default is 16. */
  connections?: number;
  /**
   * The number of live responses that a browser's visible tabs keep open. Other tabs poll.
   *
   * The default is 4. With `Infinity`, which needs HTTP/2, even a hidden tab keeps its response.
   */
  liveConnections?: number;
  /** Whether to use the members that the cluster lists. The default is true in Node.js. */
  discover?: boolean;
  /** CA certificates in PEM format. The default is the content of $FAUNA_CA_FILE. Node.js only. */
  ca?: string | Uint8Array;
  /** A replacement for the runtime's HTTP client. */
  fetch?: typeof fetch;
  /** A replacement for the conversion of values. */
  codec?: Codec;
}

export interface Settings extends Required<
  Omit<ClientOptions, "secret" | "secretFile" | "ca" | "fetch">
> {
  endpoints: string[];
  secret: Secret | SecretFile;
  ca: ClientOptions["ca"];
  fetch: ClientOptions["fetch"];
}

/** Combine the options with the environment and the defaults. Throws for an invalid setting. */
export function readSettings(options: ClientOptions): Settings {
  // This is the name in Fauna's driver. Ignoring it would send the queries to another cluster.
  if ("endpoint" in options) throw new TypeError("There is no option endpoint. Use endpoints.");
  const environment = node?.env ?? {};
  const given = options.endpoints ?? (environment.FAUNA_ENDPOINT || "http://localhost:8443");
  const urls = typeof given === "string" ? given.split(",") : [given].flat();
  const { reconnectTimeoutMs = node ? 60_000 : Infinity, liveConnections = 4 } = options;
  if (liveConnections !== Infinity) positive("liveConnections", liveConnections);
  if (reconnectTimeoutMs !== Infinity) positive("reconnectTimeoutMs", reconnectTimeoutMs);
  if (urls.length === 0) throw new RangeError("At least one endpoint is required.");
  return {
    endpoints: [...new Set(urls.map(readEndpoint))],
    secret: chooseSecret(options, environment),
    queryTimeoutMs: positive("queryTimeoutMs", options.queryTimeoutMs ?? 10_000),
    connectTimeoutMs: positive("connectTimeoutMs", options.connectTimeoutMs ?? 5000),
    reconnectTimeoutMs,
    connections: positive("connections", options.connections ?? 16),
    liveConnections,
    discover: options.discover ?? node !== undefined,
    ca: readCa(options, environment.FAUNA_CA_FILE),
    fetch: options.fetch,
    codec: options.codec ?? { encode, decode },
  };
}

/** Return `value`. Throws `RangeError` unless it is at least 1, and short enough for a timer. */
export function positive(name: string, value: number): number {
  if (value >= 1 && value <= 1e9) return value;
  throw new RangeError(`${name} must be a number from 1 to 1,000,000,000, not ${value}.`);
}

/** Return a URL without a final slash. Its path is kept for a proxy that serves a prefix. */
function readEndpoint(text: string | URL): string {
  try {
    const { protocol, origin, pathname } = new URL(text);
    if (/^https?:$/.test(protocol)) return origin + pathname.replace(/\/$/, "");
  } catch {
    // The error below has the remedy.
  }
  throw new TypeError(`The endpoint "${text}" is invalid. Use a URL such as http://host:8443.`);
}

function chooseSecret(options: ClientOptions, environment: Node["env"]): Settings["secret"] {
  if ("secret" in options) {
    if (options.secretFile === undefined) return readSecret(options.secret);
    throw new TypeError("Pass either secret or secretFile, not both.");
  }
  const path = options.secretFile ?? (environment.FAUNA_SECRET_FILE || undefined);
  if (path !== undefined) return new SecretFile(path);
  return readSecret(environment.FAUNA_SECRET || "secret");
}

function readCa(options: ClientOptions, file: string | undefined): ClientOptions["ca"] {
  if (node && !options.fetch) {
    try {
      return options.ca ?? (file ? node.getBuiltinModule("node:fs").readFileSync(file) : undefined);
    } catch (cause) {
      throw new Error(`FAUNA_CA_FILE names ${file}, which cannot be read.`, { cause });
    }
  }
  if (options.ca === undefined) return undefined;
  throw new TypeError(
    "The option ca needs Node.js, and cannot be combined with fetch. " +
      "Add the CA to the trust store of the browser or the runtime instead.",
  );
}
