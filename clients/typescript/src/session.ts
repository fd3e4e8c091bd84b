// The state that a client shares with the clients that `withSecret` derives from it.

import { Discovery } from "./discovery.js";
import { HealthMonitor } from "./health.js";
import type { Settings } from "./settings.js";
import { newTransport, type Transport } from "./transport.js";
import { RetryBudgets, Slots } from "./waiting.js";

export class Session {
  readonly transport: Transport;
  readonly discovery: Discovery;
  readonly health: HealthMonitor;
  readonly slots: Slots;
  readonly retryBudgets = new RetryBudgets();
  /** The latest transaction time seen, in microseconds. */
  lastTxnTs = 0;
  isClosed = false;
  /** The functions that end the open streams and live queries. */
  readonly onClose = new Set<() => void>();
  #running = 0;

  constructor(readonly settings: Settings) {
    this.transport = newTransport(settings);
    this.discovery = new Discovery(settings, this.transport);
    this.health = new HealthMonitor(this.discovery.directory, this.transport);
    this.slots = new Slots(settings.connections);
  }

  /** Return the headers that every request has. */
  headers(secret: string): Record<string, string> {
    return {
      authorization: `Bearer ${secret}`,
      "content-type": "application/json;charset=utf-8",
      "x-format": "tagged",
      ...(this.lastTxnTs > 0 && { "x-last-txn-ts": String(this.lastTxnTs) }),
    };
  }

  observe(txnTs: number | undefined): void {
    this.lastTxnTs = Math.max(this.lastTxnTs, txnTs ?? 0);
  }

  /** Try `endpoint` last, unless it responded after `since`, and look for other members. */
  recordFailure(endpoint: string, since?: number): void {
    this.discovery.directory.recordFailure(endpoint, since);
    this.discovery.refresh(true);
  }

  assertOpen(): void {
    if (this.isClosed) throw new Error("The client is closed. Create a new one.");
  }

  /** Run `work`, which can finish even if the client is closed in the meantime. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    this.assertOpen();
    this.#running += 1;
    try {
      return await work();
    } finally {
      this.#running -= 1;
      if (this.isClosed) this.close();
    }
  }

  close(): void {
    this.isClosed = true;
    for (const end of this.onClose) end();
    if (this.#running === 0) this.transport.close();
  }
}
