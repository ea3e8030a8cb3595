// krgadm discover: which clusters on the local network take machines in, and what to type next. Works on a
// machine that has no agent yet.
import { networkInterfaces } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { clustersIn, SERVICE, type FoundCluster } from '../../proto/discovery';
import { legacyRefuse } from '../../proto/errors';
import { layoutTable, type TableColumn } from '../../text/table';
import { report, type Terminal } from '../../commands/command';

const ASKED = 3; // what is lost once is not lost three times
// the last question is more than a second after the first, which somebody else's answer may have cost its own
const EVERY_MS = 600;
const MOST = 100;
const COLUMNS: readonly TableColumn[] = ['CLUSTER', 'JOIN AT', 'AUTHORITY'].map((header) => ({
  header,
  align: 'left',
}));

/** Exit status 0 when there is one, 1 when none answered within two seconds. */
export async function discover(terminal: Terminal): Promise<number> {
  const troubles = new Set<string>();
  const found = await ask((trouble) => troubles.add(trouble));
  if (found.length === 0) return report(legacyRefuse('not-found', nobody(troubles)).error, terminal);
  terminal.print(
    `${layoutTable(
      COLUMNS,
      found.map(({ name, at, authority }) => [name, at, authority]),
    ).join('\n')}\n`,
  );
  terminal.print(
    'To join, with a token that krgadm token create prints on the first node of the cluster; it ends in what stands below AUTHORITY:\n\n',
  );
  terminal.print(`${found.map(({ at }) => `  krgadm join ${at} --token TOKEN\n`).join('')}\n`);
  return 0;
}

function nobody(troubles: ReadonlySet<string>): string {
  const why = troubles.size === 0 ? '' : ` (${[...troubles].join('; ')})`;
  return `no cluster answered${why}: one does while machines may join it, so type krgadm token create on its first node; or, to found one here, krgadm init`;
}

// On every network that this machine is in: a question leaves by one only.
async function ask(trouble: (sentence: string) => void): Promise<FoundCluster[]> {
  // oxlint-disable-next-line typescript/no-require-imports -- no other verb should pay for loading it
  const listen = require('multicast-dns') as typeof import('multicast-dns');
  const found = new Map<string, FoundCluster>();
  const networks = Object.values(networkInterfaces()).flatMap(
    (addresses) => addresses?.find(({ family, internal }) => family === 'IPv4' && !internal) ?? [],
  );
  const askers = networks.map(({ address }) => {
    const asker = listen({ interface: address, bind: '0.0.0.0' });
    asker.on('response', ({ answers, additionals }) => {
      for (const cluster of clustersIn([...answers, ...additionals]))
        if (found.size < MOST) found.set(`${cluster.authority} ${cluster.at}`, cluster);
    });
    asker.on('error', ({ message }) => trouble(message));
    asker.on('warning', () => undefined); // others' messages that are none
    return asker;
  });
  for (let asked = 0; asked < ASKED && askers.length > 0; asked += 1) {
    for (const asker of askers)
      asker.query(SERVICE, 'PTR', (error) => {
        if (error) trouble(error.message);
      });
    await pause(EVERY_MS);
  }
  for (const asker of askers) asker.destroy();
  return [...found.values()].sort((one, other) => one.name.localeCompare(other.name));
}
