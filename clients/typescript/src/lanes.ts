// The lanes of a client's requests, each with its own limit on the requests in flight.
//
// A member delays some responses to slow down guessing. The users of a backend share one client, so
// those requests are counted apart from the others.

import type { Settings } from "./settings.js";
import { Slots } from "./waiting.js";

const DELAYED_MAX = 256;
// A key, a token or a JWT. Members have the same pattern, and reject such a secret without a delay.
const GENERATED_SECRET = /^(fn[\w-]{38,}|ey[\w-]{16,}\.[\w-]*\.[\w-]*)$/;

const withoutScope = (secret: string) => secret.split(":")[0]!;

export class Lanes {
  readonly #ordinary: Slots;
  /** For a secret that is either invalid, or a root secret other than the client's own. */
  readonly #guesses: Slots;
  readonly #delayed = new Slots(DELAYED_MAX);
  /** A set compares hashes, so the time of a lookup does not reveal a common prefix. */
  readonly #ownKey = new Set<string>();

  constructor({ connections, secret }: Settings) {
    this.#ordinary = new Slots(connections);
    this.#guesses = new Slots(connections);
    if (typeof secret === "string") this.#ownKey.add(withoutScope(secret));
  }

  /** Return the lane in which a request with this secret starts. */
  first(secret: string): Slots {
    const key = withoutScope(secret);
    return this.#ownKey.has(key) || GENERATED_SECRET.test(key) ? this.#ordinary : this.#guesses;
  }

  /** Move a delayed request out of `lane` if there is room. Return the lane that it is then in. */
  setAside(lane: Slots): Slots {
    if (!this.#delayed.takeIfFree()) return lane;
    lane.release();
    return this.#delayed;
  }
}
