// The source node's end of a migration's data connection, which carries the CRIU images and the memory pages.
// The helper program krg-pages does the transfer. This module starts krg-pages, connects it to the target,
// and has it open the memory of the migrating processes.
import type { AgentContext } from '../../context';
import { describeDialFailure, dialAddress, type DataRoute } from '../../cluster/rpc/data-route';
import { encodeControl } from '../../platform/wire/control';
import { FRAME } from '../../platform/wire/frames';
import { PagesLink } from '../../platform/native/pages-link';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';

type Dependencies = Pick<AgentContext, 'nativeDirectory' | 'nativeSockets' | 'peers'>;

const CONNECT_TIMEOUT_MS = 10_000; // the tree is not frozen yet
const OPEN_MEMORY_TIMEOUT_MS = 5000;

/**
 * The endpoint at which the target listens for the data of one migration. Stored in the recovery records, so
 * that the source can reconnect.
 */
export interface DataLink {
  /** The ID of the krg-pages processes on both nodes. */
  readonly id: string;
  readonly target: number;
  /** The generation that the tree has on the target. Set only if the source is a running tree. */
  readonly targetGeneration?: number;
  readonly token: string;
}

function routeOf({ peers }: Dependencies, { target }: DataLink): DataRoute {
  const to = peers.nodes.find(({ id }) => id === target);
  if (to === undefined) throw new Error(`${peers.name(target)} is no longer a member of the cluster`);
  return { from: peers.self, to };
}

/**
 * Starts the sending krg-pages without waiting for the connection. The helper keeps retrying until it reaches
 * the target.
 */
export async function openSender(agent: Dependencies, link: DataLink): Promise<PagesLink> {
  const address = await dialAddress(routeOf(agent, link).to);
  const transport = { address, token: Buffer.from(link.token, 'hex') };
  const request = encodeControl('PagesConnect', { transport });
  const pages = await PagesLink.start(agent, 'serve', link.id);
  pages.send(FRAME.connect, request);
  return pages;
}

/**
 * Starts the sending krg-pages for a new migration, and resolves once the helper is connected to the target.
 *
 * @throws if the connection is not established within `CONNECT_TIMEOUT_MS`
 */
export async function connectSender(agent: Dependencies, link: DataLink): Promise<PagesLink> {
  const pages = await openSender(agent, link);
  try {
    await pages.until(() => pages.isConnected, CONNECT_TIMEOUT_MS, 'no answer');
    return pages;
  } catch (error) {
    const hasFailed = pages.failure !== undefined;
    pages.end();
    if (hasFailed) throw error;
    const cause = pages.connectionError ?? `no answer within ${CONNECT_TIMEOUT_MS / 1000} s`;
    throw new Error(describeDialFailure(routeOf(agent, link), 'the memory transfer', cause), {
      cause: error,
    });
  }
}

/**
 * Has krg-pages open the memory of the processes whose pages the target will request. The target names a
 * process by `pid`, the PID in the images. krg-pages reads the pages from this node's process `outerPid`, a
 * PID in the agent's own namespace.
 *
 * @param saved the memory files of the processes that are suspended to disk
 */
export async function openMemory(
  pages: PagesLink,
  processes: readonly (ProcessRef & { readonly pid: number })[],
  saved: readonly { readonly pid: number; readonly path: string }[] = [],
): Promise<void> {
  pages.isOpened = false;
  pages.send(FRAME.memory, encodeControl('PagesMemory', { processes, saved }));
  await pages.until(
    () => pages.isOpened,
    OPEN_MEMORY_TIMEOUT_MS,
    'the memory of the process tree could not be opened',
  );
}
