// The figures of the agent for Prometheus, over HTTP, where [metrics] of the configuration says.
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

/** The figures that only the scheduler has. */
export interface MetricSources {
  nodes(): readonly NodeStatus[];
  /** Units of this node, or guests, that are frozen: on their way, or waiting for somebody's answer. */
  frozenCount(): number;
}

/**
 * Serves until what it returns is called. An address that cannot be had is said in the journal and done
 * without: figures are no reason not to look after programs.
 */
export function serveMetrics(agent: Dependencies, sources: MetricSources): () => void {
  const endpoint = agent.config.metrics;
  if (endpoint === undefined) return () => undefined;
  const server = createServer(
    {
      requestTimeout: REQUEST_TIMEOUT_MS,
      headersTimeout: REQUEST_TIMEOUT_MS,
      keepAliveTimeout: REQUEST_TIMEOUT_MS,
    },
    (request, response) => {
      const isMetricsRequest = request.method === 'GET' && request.url?.split('?')[0] === '/metrics';
      const text = isMetricsRequest
        ? renderMetrics(collectMetrics(agent, sources))
        : 'krgd: there is only GET /metrics\n';
      response
        .writeHead(isMetricsRequest ? 200 : 404, {
          'content-type': isMetricsRequest ? 'text/plain; version=0.0.4; charset=utf-8' : 'text/plain',
        })
        .end(text);
    },
  );
  server.maxConnections = MAX_CONNECTIONS;
  server.on('error', (error) =>
    agent.journal.add(
      'error',
      `nobody can ask for metrics at ${endpoint.address}:${endpoint.port}: ${error.message}`,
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
      help: 'Bytes of images and memory that moves have sent from here.',
      type: 'counter',
      samples: [{ value: agent.bandwidth.sentBytes }],
    },
    {
      name: 'krg_foreign_frames_total',
      help: 'Words of deputies about programs that are not theirs: a user has tampered with one. Not passed on.',
      type: 'counter',
      samples: [{ value: agent.remoteTrees.foreignFrames }],
    },
    gauge('krg_guests', 'Programs of other nodes that run here.', agent.guests.all().length),
    gauge(
      'krg_deputies',
      'Programs born here that are away, each with its deputy.',
      agent.remoteTrees.all().length,
    ),
    gauge(
      'krg_frozen_trees',
      'Programs here that are frozen: on their way, or waiting for a node that does not answer.',
      sources.frozenCount(),
    ),
    gauge('krg_load', 'Runnable threads of this node.', localStatus.load),
    gauge('krg_cpus', 'Processors of this node.', localStatus.cpus),
    gauge(
      'krg_memory_free_bytes',
      'Memory of this node that a program could have.',
      localStatus.memFreeBytes,
    ),
    gauge(
      'krg_certificate_expiry_timestamp_seconds',
      'When the certificate of this node expires, Unix time; it is renewed four months before.',
      Date.parse(agent.identity.certificate.validTo) / 1000,
    ),
    gauge(
      'krg_authority_expiry_timestamp_seconds',
      "When the certificate of the cluster's authority expires, Unix time.",
      agent.identity.authorityExpiresMs / 1000,
    ),
    gauge('krg_balancing', '1: programs move by themselves from here.', localStatus.balance === true ? 1 : 0),
  ];
}

function peerMetrics(agent: Dependencies, nodes: readonly NodeStatus[]): Metric[] {
  const peers = nodes.filter(({ id }) => id !== agent.peers.self.id);
  const samplePerPeer = (value: (node: NodeStatus) => number): Sample[] =>
    peers.map((node) => ({ labels: { node: String(node.name ?? '') }, value: value(node) }));
  return [
    {
      name: 'krg_peer_up',
      help: '1: that node is online, as this one knows.',
      type: 'gauge',
      samples: samplePerPeer(({ state }) => (state === 'online' ? 1 : 0)),
    },
    {
      name: 'krg_gossip_age_seconds',
      help: 'Age of the news from that node.',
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
    gauge('process_resident_memory_bytes', 'Memory of the agent.', process.memoryUsage.rss()),
    gauge(
      'process_start_time_seconds',
      'When the agent was started, Unix time.',
      Math.round(Date.now() / 1000 - process.uptime()),
    ),
  ];
}

function gauge(name: string, help: string, value: unknown): Metric {
  return { name, help, type: 'gauge', samples: [{ value: Number(value ?? 0) }] };
}
