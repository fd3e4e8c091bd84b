// The sending of one HTTP request, with `fetch` or with the HTTP modules of Node.js.
//
// `fetch` cannot be given a CA, and does not report whether a failed request was sent.

import { node, type Agent, type IncomingMessage, type Node, type Socket } from "./node.js";
import type { Settings } from "./settings.js";

const IDLE_TIMEOUT_MS = 60_000;
const BROWSER_CONNECTIONS_MAX = 6; // For each origin, with HTTP/1.1.

export interface Message {
  /** The path and the query string, without the first slash. */
  path: string;
  headers: Record<string, string>;
  /** The method is POST if there is a body, and otherwise GET. */
  body?: string | Uint8Array<ArrayBuffer> | undefined;
  /** Whether a load balancer should choose a member anew. `fetch` cannot request this. */
  needsNewConnection?: boolean;
  /** Called as soon as the request may reach the server. */
  onSent?: () => void;
}

export interface Reply {
  status: number;
  retryAfterMs: number;
  /** Below 1 if the member is a saturated leader. */
  leaderWeight: number;
  chunks: AsyncIterable<Uint8Array>;
}

export interface Transport {
  /** Resolve when the headers arrive. `signal` aborts the request and the reading of the reply. */
  send(endpoint: string, message: Message, signal: AbortSignal): Promise<Reply>;
  /** Return whether the runtime may delay a request until an earlier one has ended. */
  wouldQueue(endpoint: string): boolean;
  /** Close the idle connections. A later request opens a new one. */
  close(): void;
}

/** A request failed before any of it could reach the server. */
export class NotSent extends Error {}

export function newTransport(settings: Settings): Transport {
  if (node && !settings.fetch) return new NodeTransport(node, settings.ca);
  return new FetchTransport(settings.fetch ?? ((url, init) => fetch(url, init)));
}

export async function readText({ chunks }: Reply): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const chunk of chunks) text += decoder.decode(chunk, { stream: true });
  return text + decoder.decode();
}

/** Yield the complete lines of each chunk, which may be none. */
export async function* readLines({ chunks }: Reply): AsyncGenerator<string[]> {
  const decoder = new TextDecoder();
  let unfinished = "";
  for await (const chunk of chunks) {
    const lines = decoder.decode(chunk, { stream: true }).split("\n");
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop()!;
    yield lines.filter((line) => line.trim() !== "");
  }
}

/** Return the most specific description of a network error. */
export function reasonOf(error: unknown): string {
  const { cause, message, code } = Object(error);
  return cause instanceof Error ? reasonOf(cause) : message || code || String(error);
}

function methodOf({ body }: Message): string {
  return body === undefined ? "GET" : "POST";
}

/** Return the fields of a `Reply` that come from its headers. */
function adviceOf(header: (name: string) => string | null | undefined) {
  return {
    retryAfterMs: 1000 * Number(header("retry-after")) || 0,
    leaderWeight: Number(header("x-fauna-leader-weight") || 1),
  };
}

class FetchTransport implements Transport {
  readonly #fetch: typeof fetch;
  readonly #open = new Set<{ endpoint: string }>();

  constructor(send: typeof fetch) {
    this.#fetch = send;
  }

  async send(endpoint: string, message: Message, signal: AbortSignal): Promise<Reply> {
    const send = this.#fetch; // A browser's `fetch` refuses to be called as a method.
    const request = { endpoint };
    const onEnd = () => {
      this.#open.delete(request);
      signal.removeEventListener("abort", onEnd);
    };
    this.#open.add(request);
    signal.addEventListener("abort", onEnd);
    message.onSent?.();
    try {
      const response = await send(`${endpoint}/${message.path}`, {
        method: methodOf(message),
        headers: message.headers,
        body: message.body,
        redirect: "error",
        cache: "no-store",
        signal,
      });
      return {
        status: response.status,
        ...adviceOf((name) => response.headers.get(name)),
        chunks: chunksOf(response, onEnd),
      };
    } catch (error) {
      onEnd();
      throw error;
    }
  }

  wouldQueue(endpoint: string): boolean {
    const open = [...this.#open].filter((request) => request.endpoint === endpoint);
    return !node && open.length >= BROWSER_CONNECTIONS_MAX;
  }

  close(): void {}
}

async function* chunksOf({ body }: Response, onEnd: () => void): AsyncGenerator<Uint8Array> {
  try {
    const reader = body?.getReader();
    for (let chunk; (chunk = (await reader?.read())?.value);) yield chunk;
  } finally {
    onEnd();
  }
}

class NodeTransport implements Transport {
  readonly #node: Node;
  readonly #ca: Settings["ca"];
  readonly #agents = new Map<string, Agent>();

  constructor(runtime: Node, ca: Settings["ca"]) {
    this.#node = runtime;
    this.#ca = ca;
  }

  async send(endpoint: string, message: Message, signal: AbortSignal): Promise<Reply> {
    const isSecure = endpoint.startsWith("https:");
    const name = isSecure ? "node:https" : "node:http";
    const http = this.#node.getBuiltinModule(name);
    const keepAlive = !message.needsNewConnection;
    const key = `${name} ${keepAlive}`;
    const agent =
      this.#agents.get(key) ??
      new http.Agent({ keepAlive, timeout: IDLE_TIMEOUT_MS, ...(isSecure && this.#tlsOptions()) });
    this.#agents.set(key, agent);
    const options = { method: methodOf(message), headers: message.headers, agent, signal };
    return new Promise((resolve, reject) => {
      let isConnected = false;
      const onConnected = () => {
        isConnected = true;
        message.onSent?.();
      };
      const request = http.request(`${endpoint}/${message.path}`, options);
      request.on("socket", (socket: Socket) => {
        if (!socket.connecting) onConnected();
        else socket.on(isSecure ? "secureConnect" : "connect", onConnected);
      });
      request.on("error", (error: Error) => {
        reject(isConnected ? error : new NotSent(reasonOf(error)));
      });
      request.on("response", (response: IncomingMessage) => {
        const advice = adviceOf((header) => response.headers[header]);
        resolve({ status: response.statusCode, ...advice, chunks: response });
      });
      request.end(message.body);
    });
  }

  /** Without a shared context, each connection parses the CA again and blocks the event loop. */
  #tlsOptions(): object {
    const tls = this.#node.getBuiltinModule("node:tls");
    const ca = this.#ca; // Other runtimes may ignore `secureContext`.
    return { ca, secureContext: tls.createSecureContext({ ca }) };
  }

  wouldQueue(): boolean {
    return false;
  }

  close(): void {
    for (const agent of this.#agents.values()) agent.destroy();
  }
}
