// What krgadm init and krgadm join run: a program that reads what to do as JSON from the first line of its stdin, so that
// no token is on a command line, and writes what became of it as JSON to its stdout. It ends when its stdin does.
import { createInterface } from 'node:readline';
import type { Result } from '../../../proto/errors';
import type { ClusterSize } from '../../../proto/pid';
import type { Config } from '../../platform/config/config';
import { requestJoin, setSystemTime } from './request-join';
import { initCluster } from './init-cluster';
import { joinCluster } from './join-cluster';
import { systemPaths, rootlessPaths } from './node-files';

interface BootstrapRequest {
  readonly name: string;
  readonly port: number;
  readonly address?: string;
  /** Of a machine that joins. */
  readonly seed?: { readonly host: string; readonly port: number };
  readonly token?: string;
  /** Without a token. */
  readonly asking?: { readonly authority: string; readonly setClock: boolean; readonly registers?: string };
  /** Of a new cluster: how many nodes it can ever have. */
  readonly size?: ClusterSize;
  /** Not the machine's node but one of the user who runs this. */
  readonly user?: boolean;
}

const writeJson = (value: object): boolean => process.stdout.write(`${JSON.stringify(value)}\n`);

async function bootstrap(request: BootstrapRequest): Promise<Result<Config['node']>> {
  const { seed, token, asking, name, port, address, user, size = 63 } = request;
  const places = user === true ? rootlessPaths(process.env) : systemPaths;
  if (seed === undefined)
    return initCluster(places, { name, port, address: address ?? '', size }, new Date());
  if (asking !== undefined)
    return requestJoin(
      places,
      seed,
      asking.authority,
      { name, port, address },
      {
        showCode: (number) => writeJson({ number }),
        setTime: asking.setClock ? setSystemTime : undefined,
        registers: asking.registers,
      },
    );
  return joinCluster(places, seed, token ?? '', { name, port, address });
}

// Nobody else would end it while it waits for an answer.
const input = createInterface({ input: process.stdin }).once('close', () => process.exit());
input.once('line', (line) => {
  void bootstrap(JSON.parse(line) as BootstrapRequest).then(writeJson);
});
