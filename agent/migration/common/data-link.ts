// The source's end of a move's data connection: krg-pages started and connected, memory opened for it. Pages
// do the work.
import type { AgentContext } from '../../context';
import { resolveAddress } from '../../cluster/rpc/numeric-address';
import { commonNameOf } from '../../cluster/rpc/member-names';
import { FRAME } from '../../platform/native/frames';
import { PagesLink } from '../../platform/native/pages-link';

type Dependencies = Pick<AgentContext, 'config' | 'identity' | 'nativeDirectory' | 'nativeSockets' | 'peers'>;

const CONNECT_TIMEOUT_MS = 10_000; // nothing is frozen yet
const OPEN_MEMORY_TIMEOUT_MS = 5000;

/**
 * Where the target waits for the data of one move. Kept in records, so that a connection can be made again.
 */
export interface DataLink {
  /** Name of both krg-pages. */
  readonly id: string;
  readonly target: number;
  readonly port: number;
  readonly token: string;
}

/** The certificates that krg-pages proves itself with, and the node it wants at the other end. */
export function tlsArgumentsFor(agent: Dependencies, peer: number): string[] {
  const { cert, key } = agent.identity.files;
  const peerNode = agent.peers.nodes.find(({ id }) => id === peer) ?? { id: peer };
  return [`ca=${agent.config.tls.ca}`, `cert=${cert}`, `key=${key}`, `peer=${commonNameOf(peerNode)}`];
}

/** Starts the sending side; it goes on trying to reach the target. */
export async function openSender(agent: Dependencies, link: DataLink): Promise<PagesLink> {
  const address = await resolveAddress(
    agent.peers.nodes.find((node) => node.id === link.target)?.address ?? '',
  );
  const pages = await PagesLink.start(agent, 'serve', link.id);
  pages.send(FRAME.connect, [
    `host=${address}`,
    `port=${link.port}`,
    `token=${link.token}`,
    ...tlsArgumentsFor(agent, link.target),
  ]);
  return pages;
}

/** The same for a move that begins: resolves when both sides are connected. */
export async function connectSender(agent: Dependencies, link: DataLink): Promise<PagesLink> {
  const pages = await openSender(agent, link);
  try {
    await pages.until(
      () => pages.isLinked,
      CONNECT_TIMEOUT_MS,
      `${agent.peers.name(link.target)} did not accept the page transfer connection`,
    );
    return pages;
  } catch (error) {
    pages.end();
    throw error;
  }
}

/** Whose memory will be asked for: by its PID in the images, read from the process `host` here. */
export async function openMemory(
  pages: PagesLink,
  processes: readonly { readonly pid: number; readonly outerPid: number }[],
): Promise<void> {
  pages.isOpened = false;
  pages.send(
    FRAME.memory,
    processes.map(({ pid, outerPid }) => `process=${pid}:${outerPid}`),
  );
  await pages.until(
    () => pages.isOpened,
    OPEN_MEMORY_TIMEOUT_MS,
    'the memory of the process tree could not be opened',
  );
}
