// The secret of a client, which is a string or comes from a file or a function that can renew it.

import { Cancelled, Unauthorized, Unavailable } from "./errors.js";
import { node, type Node } from "./node.js";
import { wait } from "./waiting.js";

const PRINTABLE = /^[ -~]+$/;
const NAMED_MAX = 16; // A token whose user is forgotten counts as that of another user.

type Token = string | { token: string; user: string } | null | undefined;

/**
 * A secret, or a function that returns the current one. It returns null if the user has logged out.
 *
 * The function is called for every request, so it should cache its token. `rejected` is a token
 * that the cluster has just rejected. Return a token that is not a JWT with its `user`, or each new
 * one counts as a change of user.
 */
export type Secret = string | ((request: { rejected?: string }) => Token | Promise<Token>);

/** Return the secret as a valid header value. The error never includes the secret. */
export function readSecret(text: unknown): Secret {
  return typeof text === "function" ? (text as Secret) : headerValue(text);
}

function headerValue(text: unknown): string {
  const secret = typeof text === "string" ? text.trim() : ""; // A file ends with a newline.
  if (PRINTABLE.test(secret)) return secret;
  throw new TypeError(
    "The secret must be a non-empty string of printable ASCII characters. " +
      "Check that the key or token is present before you pass it.",
  );
}

/** Return the issuer and the subject of a JWT, or undefined if the secret has no subject. */
function subjectOf(secret: string): string | undefined {
  try {
    const payload = secret.split(".")[1]!.replaceAll("-", "+").replaceAll("_", "/");
    const { iss, sub } = JSON.parse(atob(payload));
    return sub ? JSON.stringify([iss, sub]) : undefined;
  } catch {
    return undefined;
  }
}

/** A file with a secret, which another program can replace. No error includes its content. */
export class SecretFile {
  readonly #node: Node;
  readonly #path: string;
  #secret: string;

  /** Throws `TypeError` if the file is unusable. */
  constructor(path: string) {
    if (!node) throw new TypeError("The option secretFile needs Node.js. Pass a secret instead.");
    this.#node = node;
    this.#path = node.getBuiltinModule("node:path").resolve(path);
    this.#secret = this.#read((problem) => new TypeError(`The ${problem}`));
  }

  /** Return the secret. After a rejection, read it again or throw `Unauthorized`. */
  get(isRejected: boolean): string {
    const failure = (problem: string) =>
      new Unauthorized(`The cluster rejected the secret, and the ${problem}`);
    if (isRejected) this.#secret = this.#read(failure);
    return this.#secret;
  }

  #read(failure: (problem: string) => Error): string {
    const file = `secret file ${this.#path}`;
    let bytes;
    try {
      bytes = this.#node.getBuiltinModule("node:fs").readFileSync(this.#path);
    } catch (error) {
      const advice = "Check that it is mounted, and that this user may read it.";
      throw failure(`${file} cannot be read (${Object(error).code}). ${advice}`);
    }
    const secret = new TextDecoder().decode(bytes).trim();
    if (PRINTABLE.test(secret)) return secret;
    const advice = "It must contain only the secret, as one line of printable ASCII characters.";
    throw failure(`${file} is empty or invalid. ${advice}`);
  }
}

export class SecretSource {
  /** Called with each result of the function, which is "" after a logout. */
  onSecret: ((secret: string) => void) | undefined;
  readonly #secret: Secret | SecretFile;
  /** The users that the function has named, by token. */
  readonly #named = new Map<string, string>();

  constructor(secret: Secret | SecretFile) {
    this.#secret = secret;
  }

  /** Throws `Unauthorized` without a secret, and `Unavailable` if the function fails or is late. */
  async get(timeoutMs: number, signal?: AbortSignal, rejected?: string): Promise<string> {
    const provide = this.#secret;
    if (typeof provide === "string") return provide;
    if (provide instanceof SecretFile) return provide.get(rejected !== undefined);
    let secret: string | undefined;
    let cause: unknown = `no result in ${Math.round(timeoutMs)} ms`;
    const call = async () => {
      try {
        const token = await provide({ rejected });
        secret = token ? this.#accept(token) : "";
      } catch (error) {
        cause = error;
      }
    };
    await wait(timeoutMs, signal, call());
    if (signal?.aborted) throw new Cancelled(true, signal.reason);
    if (secret === undefined)
      throw new Unavailable(`The secret function failed (${cause}).`, { cause });
    this.onSecret?.(secret);
    if (!secret) throw new Unauthorized("The secret function returned no secret. Log in first.");
    return secret;
  }

  #accept(result: NonNullable<Token>): string {
    if (typeof result === "string") return headerValue(result);
    const secret = headerValue(result.token);
    this.#named.set(secret, result.user);
    if (this.#named.size > NAMED_MAX) this.#named.delete(this.#named.keys().next().value!);
    return secret;
  }

  /** Return a text that two secrets share only if they are known to have the same user. */
  userOf(secret: string): string {
    if (this.#secret instanceof SecretFile) return "the application";
    return this.#named.get(secret) || subjectOf(secret) || secret;
  }

  /** Return a replacement for a rejected secret, or undefined. An unusable file throws. */
  async renew(rejected: string, timeoutMs: number, signal?: AbortSignal) {
    const secret = await this.get(timeoutMs, signal, rejected).catch((error) => {
      if (this.#secret instanceof SecretFile) throw error;
    });
    return secret && secret !== rejected ? secret : undefined;
  }
}
