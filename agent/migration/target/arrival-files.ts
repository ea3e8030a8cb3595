// Where a unit that is to come will find its files: on this node itself if its home has the same, else in a room.
import { ok, type HomeFiles__Output, type Result, type TreeDescription__Output } from '../../../proto';
import { homeNode } from '../../../proto/pid';
import { refuse } from '../../../proto/errors';
import { resolveAddress } from '../../cluster/rpc/numeric-address';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { readMounts } from '../../platform/linux/proc/proc';
import { prefetchFiles } from '../sandbox/prefetch-files';
import { findSharedMounts, visibleMounts } from '../sandbox/shared-mounts';
import type { AgentContext } from '../../context';
import { checkArrival, checkLocalFiles } from './arrival-checks';

type Dependencies = Pick<
  AgentContext,
  'config' | 'criuFeatures' | 'files' | 'guestNamespace' | 'nativeDirectory' | 'peers' | 'sandboxes' | 'table'
>;

export interface ArrivalFiles {
  /** Undefined: this node's own are its home's, and it needs nothing else of that. */
  readonly sandbox: SandboxRecord | undefined;
  /** Mount points of what this node has itself, in a room. */
  readonly shared: readonly string[];
  /** Of those, what root has to open for it. */
  readonly rootOpened: readonly RootOpenedFile[];
}

/** `wants-files`: it would be taken, and its home has to serve its files. Else why it cannot run here. */
export async function resolveArrivalFiles(
  agent: Dependencies,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output | null,
): Promise<Result<ArrivalFiles | 'needs-home-files'>> {
  const refusal = checkArrival(agent, tree);
  if (refusal !== undefined) return { ok: false, error: refusal };
  const shared = offered === null ? 'everything' : await findMountsSharedWith(agent, offered);
  if (shared !== 'everything' && offered !== null)
    return offered.port === 0 ? ok('needs-home-files') : openFileSandbox(agent, tree, offered, shared);
  const localCheck = await checkLocalFiles(agent, tree);
  if (!localCheck.ok) return localCheck;
  if (tree.sockets.length === 0 || offered === null)
    return ok({ sandbox: undefined, shared: [], rootOpened: localCheck.value });
  if (offered.port === 0) return ok('needs-home-files');
  if (offered.networkPort === 0) return refuse('network-proxy-disabled');
  const sandbox = await openSandboxWith(agent, tree, offered, (address) =>
    agent.sandboxes.openNetworkOnly(address, offered),
  );
  return sandbox.ok ? ok({ sandbox: sandbox.value, shared: [], rootOpened: localCheck.value }) : sandbox;
}

async function openFileSandbox(
  agent: Dependencies,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output,
  shared: readonly string[],
): Promise<Result<ArrivalFiles>> {
  await agent.criuFeatures.probed; // a room has what CRIU knows by the time it is made, and CRIU finds out nothing there
  const sandbox = await openSandboxWith(agent, tree, offered, async (address) => {
    const opened = await agent.sandboxes.open(address, offered, tree.user, shared);
    await prefetchFiles(agent, opened, tree.user, tree.residentRanges);
    return opened;
  });
  return sandbox.ok ? ok({ sandbox: sandbox.value, shared, rootOpened: [] }) : sandbox;
}

async function openSandboxWith(
  { peers }: Pick<AgentContext, 'peers'>,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output,
  open: (address: string) => Promise<SandboxRecord>,
): Promise<Result<SandboxRecord>> {
  const home = offered.home > 0 ? offered.home : homeNode(tree.tree?.pid ?? 0);
  const address = peers.nodes.find(({ id }) => id === home)?.address;
  if (address === undefined) return refuse('home-node-unknown', { home: home ?? 0 });
  try {
    return ok(await open(await resolveAddress(address)));
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    return refuse('home-connection-failed', { address, error: reason });
  }
}

async function findMountsSharedWith(
  { files }: Pick<AgentContext, 'files'>,
  home: HomeFiles__Output,
): Promise<'everything' | readonly string[]> {
  return findSharedMounts(home, {
    kernelId: await files.kernel(),
    mounts: visibleMounts(readMounts('self')),
  });
}
