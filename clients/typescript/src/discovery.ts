// Member discovery, which probes each known endpoint with `GET /cluster/1`.
//
// A round starts only while the client is in use, so an idle client has no timer and does not keep
// a process alive. The responses also have the cluster's time, which request IDs need.
//
// Note: a partitioned member still responds. A member that reports no leader therefore supplies the
// member list only while the client has none, and its endpoint is tried last.

import { EndpointDirectory } from "./endpoints.js";
import { readError, Unauthorized } from "./errors.js";
import { SecretFile, SecretSource } from "./secret.js";
import type { Settings } from "./settings.js";
import { readText, reasonOf, type Reply, type Transport } from "./transport.js";
import { Scope } from "./waiting.js";

const INTERVAL_MS = 15_000; // Membership changes rarely, and failures trigger discovery.
const INTERVAL_MIN_MS = 500;
const PROBE_TIMEOUT_MS = 2000;

interface Cluster {
  cluster_id: string;
  voters: number;
  learners: number;
  /** Empty if the secret may not list them. The leader has then confirmed the response. */
  members: { endpoint: string; leader: boolean }[];
  /** 0 if the member does not know the cluster's time yet. */
  time_us?: number;
}

interface Round {
  startedAt: number;
  /** Resolves with the first valid response, or else at the end. */
  answered: Promise<void>;
  ended: Promise<void>;
  isRunning: boolean;
}

export class Discovery {
  readonly directory: EndpointDirectory;
  /** The reason why the last probe that failed did so. */
  lastError = new Error("no endpoint has responded");
  readonly #settings: Settings;
  readonly #transport: Transport;
  #cluster: Cluster | undefined;
  #clockOffsetMs = 0;
  #round: Round | undefined;

  constructor(settings: Settings, transport: Transport) {
    this.directory = new EndpointDirectory(settings.endpoints);
    this.#settings = settings;
    this.#transport = transport;
  }

  get hasResponse(): boolean {
    return this.#cluster !== undefined;
  }

  /** Whether the cluster has one member, even if several endpoints lead to it. */
  get isSingleMember(): boolean {
    return this.#cluster !== undefined && this.#cluster.voters + this.#cluster.learners === 1;
  }

  /** The cluster's time in microseconds, which is right even if the local clock is wrong. */
  get timeUs(): number {
    return Math.round(Date.now() + this.#clockOffsetMs) * 1000;
  }

  /** Return the latest round. Start one if it is due, which is sooner after a failure. */
  refresh(afterFailure = false): Round {
    const intervalMs = afterFailure || !this.#cluster ? INTERVAL_MIN_MS : INTERVAL_MS;
    const last = this.#round;
    if (last && (last.isRunning || performance.now() < last.startedAt + intervalMs)) return last;
    let onAnswer!: () => void;
    const round: Round = {
      startedAt: performance.now(),
      answered: new Promise((resolve) => (onAnswer = resolve)),
      ended: this.#probeNew(new Set(), onAnswer).then(() => {
        round.isRunning = false;
        onAnswer();
      }),
      isRunning: true,
    };
    return (this.#round = round);
  }

  /** Probe the endpoints that are not in `probed`, and those that their responses add. */
  async #probeNew(probed: Set<string>, onAnswer: () => void): Promise<void> {
    const endpoints = this.directory.all.filter((endpoint) => !probed.has(endpoint));
    for (const endpoint of endpoints) probed.add(endpoint);
    const probes = endpoints.map(async (endpoint) => {
      if (!(await this.#probe(endpoint))) return;
      onAnswer();
      await this.#probeNew(probed, onAnswer);
    });
    await Promise.all(probes);
  }

  /** Return whether `endpoint` sent a valid response. */
  async #probe(endpoint: string): Promise<boolean> {
    const sentAt = performance.now();
    const scope = new Scope().expireIn(PROBE_TIMEOUT_MS);
    try {
      const [reply, text] = await this.#fetchCluster(endpoint, scope.signal);
      if (reply.status !== 200) {
        throw readError(reply.status, text, this.#settings.codec);
      }
      this.#adopt(endpoint, JSON.parse(text), performance.now() - sentAt);
      this.directory.recordWeight(endpoint, reply.leaderWeight);
      return true;
    } catch (error) {
      const isRefused = error instanceof Unauthorized;
      this.lastError = isRefused ? error : new Error(`${endpoint}: ${reasonOf(error)}`);
      this.directory.recordFailure(endpoint, sentAt);
      return false;
    } finally {
      scope.release();
    }
  }

  /** Return the reply and its body. A secret from a file is renewed, but no user's token is. */
  async #fetchCluster(endpoint: string, signal: AbortSignal): Promise<[Reply, string]> {
    const send = async (secret: string): Promise<[Reply, string]> => {
      const message = { path: "cluster/1", headers: { authorization: `Bearer ${secret}` } };
      const reply = await this.#transport.send(endpoint, message, signal);
      return [reply, await readText(reply)];
    };
    const source = new SecretSource(this.#settings.secret);
    const secret = await source.get(PROBE_TIMEOUT_MS);
    const response = await send(secret);
    const mayRenew = response[0].status === 401 && this.#settings.secret instanceof SecretFile;
    const renewed = mayRenew && (await source.renew(secret, PROBE_TIMEOUT_MS));
    return renewed ? send(renewed) : response;
  }

  #adopt(endpoint: string, cluster: Cluster, latencyMs: number): void {
    const { directory } = this;
    // From this client, a discovered name may resolve to a member of another cluster.
    if (!directory.isConfigured(endpoint) && cluster.cluster_id !== this.#cluster?.cluster_id) {
      directory.distrust(endpoint);
      throw new Error("it belongs to another cluster");
    }
    const hasLeader = cluster.members.length === 0 || cluster.members.some((each) => each.leader);
    if (cluster.time_us) this.#clockOffsetMs = cluster.time_us / 1000 - Date.now();
    if (hasLeader || !this.#cluster) {
      this.#cluster = cluster;
      const advertised = cluster.members.map((each) => each.endpoint.replace(/\/$/, ""));
      if (this.#settings.discover) directory.setMembers(advertised);
    }
    directory.recordSuccess(endpoint, latencyMs);
    if (!hasLeader) directory.recordFailure(endpoint);
  }
}
