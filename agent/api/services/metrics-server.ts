// Serves the agent's metrics to Prometheus over HTTP, at the address in the [metrics] table of krg.toml.
import { createServer } from 'node:http';
import type { NodeStatus } from '../../../proto';
import type { AgentContext } from '../../context';
import { renderMetrics, type Metric, type Sample } from '../../platform/daemon/prometheus-text';

type Dependencies = Pick<
  AgentContext,
  'bandwidth' | 'config' | 'guests' | 'identity' | 'journal' | 'migrationMetrics' | 'peers' | 'remoteTrees'
>;

const MAX_CONNECTIONS = 8;
const REQUEST_TIMEOUT_MS = 5000;

/** The metrics that are not available from the agent's context. */
export interface MetricSources {
  nodes(): readonly NodeStatus[];
  /**
   * Counts the frozen process trees on this node, local or guest, that are migrating or waiting for another
   * node's reply.
   */
  frozenCount(): number;
}

/**
 * Starts the HTTP server, if one is configured. A failure to listen is only written to the journal, because
 * missing metrics must not stop the agent from managing processes.
 *
 * @returns a function that stops the server
 */
export function serveMetrics(agent: Dependencies, sources: MetricSources): () => void {
  const endpoint = agent.config.metrics;
  if (endpoint === undefined) return () => undefined;
  // A connection gets one response. Node.js would deliver thousands of pipelined requests without yielding.
  const served = new WeakSet<object>();
  const server = createServer(
    { requestTimeout: REQUEST_TIMEOUT_MS, headersTimeout: REQUEST_TIMEOUT_MS, requireHostHeader: false },
    (request, response) => {
      if (served.has(request.socket)) return void request.socket.destroy();
      served.add(request.socket);
      const isMetricsRequest = request.method === 'GET' && request.url?.split('?')[0] === '/metrics';
      const text = isMetricsRequest
        ? renderMetrics(collectMetrics(agent, sources))
        : 'krgd: not found; use GET /metrics\n';
      response
        .writeHead(isMetricsRequest ? 200 : 404, {
          connection: 'close',
          'content-type': isMetricsRequest ? 'text/plain; version=0.0.4; charset=utf-8' : 'text/plain',
        })
        .end(text);
    },
  );
  // Node.js itself would answer each request with an expectation, or without a host, and bypass that limit.
  server.on('checkExpectation', (request) => request.socket.destroy());
  server.maxConnections = MAX_CONNECTIONS;
  server.on('error', (error) =>
    agent.journal.add(
      'error',
      `cannot serve metrics on ${endpoint.address}:${endpoint.port}: ${error.message}`,
    ),
  );
  server.listen(endpoint.port, endpoint.address);
  return () => {
    server.close();
    server.closeAllConnections();
  };
}

function collectMetrics(agent: Dependencies, sources: MetricSources): Metric[] {
  return [
    ...agent.migrationMetrics.metrics,
    ...nodeMetrics(agent, sources),
    ...peerMetrics(agent, sources.nodes()),
    ...agentProcessMetrics(),
  ];
}

function nodeMetrics(agent: Dependencies, sources: MetricSources): Metric[] {
  const localStatus = sources.nodes().find(({ id }) => id === agent.peers.self.id) ?? {};
  return [
    {
      name: 'krg_sent_bytes_total',
      help: 'Bytes of images and memory pages that migrations have sent from this node.',
      type: 'counter',
      samples: [{ value: agent.bandwidth.sentBytes }],
    },
    {
      name: 'krg_foreign_frames_total',
      help: 'Frames dropped because a deputy sent them for another process tree, which indicates tampering.',
      type: 'counter',
      samples: [{ value: agent.remoteTrees.foreignFrames }],
    },
    gauge(
      'krg_guests',
      'Process trees from other home nodes that run on this node.',
      agent.guests.all().length,
    ),
    gauge(
      'krg_deputies',
      'Deputies on this node, one for each of its remote process trees.',
      agent.remoteTrees.all().length,
    ),
    gauge(
      'krg_frozen_trees',
      'Process trees frozen on this node, for a migration or because a node is unreachable.',
      sources.frozenCount(),
    ),
    gauge('krg_load', 'Runnable threads of this node.', localStatus.load),
    gauge('krg_cpus', 'Processors of this node.', localStatus.cpus),
    gauge('krg_memory_free_bytes', 'Available memory on this node.', localStatus.memFreeBytes),
    gauge(
      'krg_certificate_expiry_timestamp_seconds',
      'Expiry of the node certificate, in Unix time. Renewal starts four months earlier.',
      Date.parse(agent.identity.certificate.validTo) / 1000,
    ),
    gauge(
      'krg_authority_expiry_timestamp_seconds',
      "Expiry of the cluster's CA certificate, in Unix time.",
      agent.identity.authorityExpiresMs / 1000,
    ),
    gauge(
      'krg_balancing',
      '1 if automatic migration is on for this node.',
      localStatus.balance === true ? 1 : 0,
    ),
  ];
}

function peerMetrics(agent: Dependencies, nodes: readonly NodeStatus[]): Metric[] {
  const peers = nodes.filter(({ id }) => id !== agent.peers.self.id);
  const samplePerPeer = (value: (node: NodeStatus) => number): Sample[] =>
    peers.map((node) => ({ labels: { node: String(node.name ?? '') }, value: value(node) }));
  return [
    {
      name: 'krg_peer_up',
      help: '1 if this node considers the peer online.',
      type: 'gauge',
      samples: samplePerPeer(({ state }) => (state === 'online' ? 1 : 0)),
    },
    {
      name: 'krg_gossip_age_seconds',
      help: 'Age of the latest load report from the peer.',
      type: 'gauge',
      samples: samplePerPeer(({ ageMs }) => (ageMs === undefined ? Infinity : Number(ageMs) / 1000)),
    },
  ];
}

function agentProcessMetrics(): Metric[] {
  const { user, system } = process.cpuUsage();
  return [
    {
      name: 'process_cpu_seconds_total',
      help: 'CPU time of the agent.',
      type: 'counter',
      samples: [{ value: (user + system) / 1e6 }],
    },
    gauge('process_resident_memory_bytes', 'Resident memory of the agent.', process.memoryUsage.rss()),
    gauge(
      'process_start_time_seconds',
      'Start time of the agent, in Unix time.',
      Math.round(Date.now() / 1000 - process.uptime()),
    ),
  ];
}

function gauge(name: string, help: string, value: unknown): Metric {
  return { name, help, type: 'gauge', samples: [{ value: Number(value ?? 0) }] };
}
