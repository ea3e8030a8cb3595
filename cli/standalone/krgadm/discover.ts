// `krgadm discover`: uses mDNS to find clusters on the local network that accept new nodes, and prints the
// command for joining each. No local agent is needed.
import { networkInterfaces } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { parseClusters, SERVICE, type DiscoveredCluster } from '../../../proto/discovery';
import { refusal, type Refusal } from '../../../proto/errors';
import { layoutTable, type TableColumn } from '../../format/table';
import { printJson, reportRefusal, type JsonOption, type Terminal } from '../../in-agent/command';
import { joinCommand } from './join-token';

const QUERY_COUNT = 3; // repeated in case a packet is lost
// The last query follows the first by more than a second. An mDNS responder answers at most once per second,
// so an answer to another machine can suppress the answer to the first query.
const QUERY_INTERVAL_MS = 600;
const MAX_CLUSTERS = 100;
const COLUMNS: readonly TableColumn[] = ['CLUSTER', 'JOIN AT', 'AUTHORITY'].map((header) => ({
  header,
  align: 'left',
}));

/** Lists the clusters found. Returns exit status 0, or 1 if no cluster answered within about two seconds. */
export async function discover({ json }: JsonOption, terminal: Terminal): Promise<number> {
  const errors = new Set<string>();
  const found = await queryClusters((error) => errors.add(error));
  if (json === true)
    printJson(
      found.map(({ name, at, authority }) => ({ name, address: at, authority })),
      terminal,
    );
  if (found.length === 0) return reportRefusal(noClusterRefusal(errors), terminal);
  if (json === true) return 0;
  terminal.print(
    `${layoutTable(
      COLUMNS,
      found.map(({ name, at, authority }) => [name, at, authority]),
    ).join('\n')}\n`,
  );
  terminal.print(
    "To join, get a token from `krgadm token create` on the cluster's CA node. The token ends with the\nfingerprint shown under AUTHORITY. Then run this command, and paste the token at its prompt:\n\n",
  );
  terminal.print(`${found.map(({ at }) => `  ${joinCommand(at)}\n`).join('')}\n`);
  return 0;
}

function noClusterRefusal(errors: ReadonlySet<string>): Refusal {
  const details = errors.size === 0 ? '' : ` (${[...errors].join('; ')})`;
  return refusal('no-cluster-discovered', { details });
}

// Queries every IPv4 network of this machine with a separate socket, because a multicast query leaves through
// only one interface.
async function queryClusters(onError: (message: string) => void): Promise<DiscoveredCluster[]> {
  // oxlint-disable-next-line typescript/no-require-imports -- no other verb should pay for loading it
  const createMdns = require('multicast-dns') as typeof import('multicast-dns');
  const found = new Map<string, DiscoveredCluster>();
  const networks = Object.values(networkInterfaces()).flatMap(
    (addresses) => addresses?.find(({ family, internal }) => family === 'IPv4' && !internal) ?? [],
  );
  const sockets = networks.map(({ address }) => {
    const socket = createMdns({ interface: address, bind: '0.0.0.0' });
    socket.on('response', ({ answers, additionals }) => {
      for (const cluster of parseClusters([...answers, ...additionals]))
        if (found.size < MAX_CLUSTERS) found.set(`${cluster.authority} ${cluster.at}`, cluster);
    });
    socket.on('error', ({ message }) => onError(message));
    socket.on('warning', () => undefined); // ignore malformed packets from other hosts
    return socket;
  });
  for (let sent = 0; sent < QUERY_COUNT && sockets.length > 0; sent += 1) {
    for (const socket of sockets)
      socket.query(SERVICE, 'PTR', (error) => {
        if (error) onError(error.message);
      });
    await pause(QUERY_INTERVAL_MS);
  }
  for (const socket of sockets) socket.destroy();
  return [...found.values()].sort((a, b) => a.name.localeCompare(b.name));
}
