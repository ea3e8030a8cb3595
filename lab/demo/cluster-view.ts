// Polls the cluster for the load-balancing demo: the load of each node and the location of each busy
// loop. The poller connects directly to an agent's socket, so that polling adds almost no load to the nodes.
import { credentials, loadPackageDefinition, type ServiceError } from '@grpc/grpc-js';
import {
  packageDefinition,
  type LocalClient,
  type LocalPackage,
  type NodeList__Output,
  type ProcessList__Output,
} from '../../proto';

export interface NodeView {
  readonly name: string;
  /** The smoothed number of runnable threads. */
  readonly load: number;
}

export interface LoopView {
  readonly pid: number;
  readonly node: string;
  readonly migrations: number;
  readonly cpuMs: number;
}

export interface ClusterView {
  readonly nodes: readonly NodeView[];
  /** The requested PIDs that are still running. */
  readonly loops: readonly LoopView[];
}

export interface ClusterPoller {
  /**
   * Polls once. Resolves to undefined if the agent did not answer in time, and the caller simply polls again.
   */
  readonly poll: (pids: readonly number[]) => Promise<ClusterView | undefined>;
  /** Returns the number of nodes whose load the agent knows, or 0 if the agent did not answer. */
  readonly countOnline: () => Promise<number>;
  /** Turns on load balancing in the whole cluster. */
  readonly enableBalancing: () => Promise<void>;
  readonly close: () => void;
}

const RPC_TIMEOUT_MS = 2000;

/** Connects to the agent that listens on `socket`. */
export function openPoller(socket: string): ClusterPoller {
  const definition = loadPackageDefinition(packageDefinition) as unknown as LocalPackage;
  const client = new definition.krg.Local(`unix:${socket}`, credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  });
  return {
    poll: async (pids) => poll(client, pids),
    countOnline: async () => {
      const deadline = Date.now() + RPC_TIMEOUT_MS;
      const reply = await awaitReply<NodeList__Output>((done) => client.nodes({}, { deadline }, done));
      return reply?.nodes.filter(({ state, cpus }) => state === 'online' && cpus > 0).length ?? 0;
    },
    enableBalancing: () =>
      new Promise((resolve, reject) => {
        client.balance({ on: true }, (error) => (error === null ? resolve() : reject(error)));
      }),
    close: () => {
      client.close();
    },
  };
}

async function poll(client: LocalClient, pids: readonly number[]): Promise<ClusterView | undefined> {
  const deadline = Date.now() + RPC_TIMEOUT_MS;
  const [nodes, processes] = await Promise.all([
    awaitReply<NodeList__Output>((done) => client.nodes({}, { deadline }, done)),
    awaitReply<ProcessList__Output>((done) =>
      client.listProcesses({ pids: [...pids], withReasons: false }, { deadline }, done),
    ),
  ]);
  if (nodes === undefined || processes === undefined) return undefined;
  const names = new Map(nodes.nodes.map((node) => [node.id, node.name]));
  return {
    nodes: nodes.nodes.map(({ name, load }) => ({ name, load })),
    loops: processes.processes
      .filter(({ pid }) => pids.includes(pid))
      .map(({ pid, node, nmigs, cpuMs }) => ({
        pid,
        node: names.get(node) ?? String(node),
        migrations: nmigs,
        cpuMs: Number(cpuMs),
      })),
  };
}

async function awaitReply<T>(
  call: (done: (error: ServiceError | null, reply?: T) => void) => unknown,
): Promise<T | undefined> {
  return new Promise((resolve) => {
    call((error, reply) => {
      resolve(error === null ? reply : undefined);
    });
  });
}
