// Entry point of the helper process behind `krgadm init` and `krgadm join`. Reads one JSON request from the
// first line of stdin, which keeps the token off the command line, and writes the result to stdout as JSON.
// Exits when stdin closes.
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { disableCoreDumps } from '../../../proto/core-dumps';
import { disableInspectorSignal } from '../../../proto/inspector-signal';
import { refuse, type Result } from '../../../proto/errors';
import type { ClusterSize } from '../../../proto/pid';
import type { Config } from '../../platform/config/config';
import { requestJoin, setSystemTime } from './request-join';
import { initCluster } from './init-cluster';
import { joinCluster } from './join-cluster';
import { findListeningProgram, isPortTaken } from '../../platform/linux/listening-port';
import { checkCanBecomeNode, systemPaths, rootlessPaths, type NodePaths } from './node-files';

interface BootstrapRequest {
  readonly name: string;
  readonly port: number;
  readonly address?: string;
  /** The host and join port of the cluster's CA node. Absent when creating a new cluster. */
  readonly seed?: { readonly host: string; readonly port: number };
  readonly token?: string;
  /** Set to join by an administrator's approval instead of a token (see request-join.ts). */
  readonly asking?: { readonly authority: string; readonly setClock: boolean; readonly registers?: string };
  /** For a new cluster: the maximum number of nodes, which cannot change later. */
  readonly size?: ClusterSize;
  /** For a new cluster: the value of `access.users`. */
  readonly users?: readonly string[];
  /** Sets up a rootless agent for the calling user instead of the machine's root agent. */
  readonly user?: boolean;
}

const writeJson = (value: object): boolean => process.stdout.write(`${JSON.stringify(value)}\n`);

async function bootstrap(request: BootstrapRequest): Promise<Result<Config['node']>> {
  const { port, address = '0.0.0.0', user } = request;
  const paths = user === true ? rootlessPaths(process.env) : systemPaths;
  // Checked first, because the port becomes part of the node's certificate.
  if (checkCanBecomeNode(paths) === undefined && port < 65_535 && (await isPortTaken(address, port)))
    return refuse('port-in-use', { port, program: findListeningProgram(port) ?? 'another program' });
  return becomeNode(paths, request);
}

async function becomeNode(paths: NodePaths, request: BootstrapRequest): Promise<Result<Config['node']>> {
  const { seed, token, asking, name, port, address, size = 63, users = [] } = request;
  if (seed === undefined)
    return initCluster(paths, { name, port, address: address ?? '', size, users }, new Date());
  if (asking !== undefined)
    return requestJoin(
      paths,
      seed,
      asking.authority,
      { name, port, address },
      {
        showCode: (number) => writeJson({ number }),
        setTime: asking.setClock ? setSystemTime : undefined,
        registers: asking.registers,
      },
    );
  return joinCluster(paths, seed, token ?? '', { name, port, address });
}

disableInspectorSignal(process);
disableCoreDumps(process, join(__dirname, '../../../../native/build'));
// Exit when the parent closes stdin. Nothing else would end this process during the wait for approval.
const input = createInterface({ input: process.stdin }).once('close', () => process.exit());
input.once('line', (line) => {
  void bootstrap(JSON.parse(line) as BootstrapRequest).then(writeJson);
});
