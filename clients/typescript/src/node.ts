// The parts of Node.js that the client uses.
//
// They are loaded with `process.getBuiltinModule`, which a bundler for browsers does not follow. The
// types are declared here, so that an application does not need @types/node.

export interface Agent {
  destroy(): void;
}

interface Emitter {
  on(event: string, listener: (argument: never) => void): unknown;
}

export interface Socket extends Emitter {
  connecting: boolean;
}

export interface IncomingMessage extends AsyncIterable<Uint8Array> {
  statusCode: number;
  headers: Record<string, string | undefined>;
}

interface Http {
  Agent: new (options: object) => Agent;
  request(url: string, options: object): Emitter & { end(body?: string | Uint8Array): void };
}

export interface Node {
  env: Record<string, string | undefined>;
  getBuiltinModule(name: "node:fs"): { readFileSync(path: string): Uint8Array };
  getBuiltinModule(name: "node:path"): { resolve(path: string): string };
  getBuiltinModule(name: "node:http" | "node:https"): Http;
  getBuiltinModule(name: "node:tls"): { createSecureContext(options: object): object };
}

const { process } = globalThis as { process?: Partial<Node> };

/** The `process` object, or undefined in a browser. */
export const node = process?.getBuiltinModule ? (process as Node) : undefined;
