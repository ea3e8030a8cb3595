// Decides how an incoming process tree accesses its files on this target node. If this node has the same file
// systems as the tree's home node, the tree uses them directly. Otherwise the tree runs in a sandbox: a set
// of namespaces with the home node's files (homefs) and network. A tree that needs only the home node's
// network gets a sandbox without homefs.
import {
  userOf,
  ok,
  type HomeFiles__Output,
  type Result,
  type TreeDescription__Output,
} from '../../../proto';
import { homeNode } from '../../../proto/pid';
import { refuse } from '../../../proto/errors';
import { DIAL_ADVICE, type DataRoute } from '../../cluster/rpc/data-route';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { readMounts } from '../../platform/linux/proc/proc';
import { prefetchFiles } from '../sandbox/prefetch-files';
import { findSharedMounts, visibleMounts } from '../sandbox/shared-mounts';
import type { AgentContext } from '../../context';
import { sharedFilesOf, type SharedFile } from '../trees/shared-files';
import type { GpuAllocation } from '../trees/gpu-allocations';
import { checkArrival, checkLocalFiles } from './arrival-checks';
import { isMappedId } from '../../platform/linux/mapped-users';

type Dependencies = Pick<
  AgentContext,
  | 'config'
  | 'criuFeatures'
  | 'criuHealth'
  | 'files'
  | 'guestNamespace'
  | 'nativeDirectory'
  | 'peers'
  | 'sandboxes'
  | 'table'
>;

export interface ArrivalFiles {
  /**
   * Undefined if this node has the home node's file systems and the tree does not need the home node's
   * network.
   */
  readonly sandbox: SandboxRecord | undefined;
  /** The mount points in the sandbox that both nodes share, and that therefore bypass homefs. */
  readonly shared: readonly string[];
  /** The local files that root must open on the user's behalf. */
  readonly rootOpened: readonly RootOpenedFile[];
}

/**
 * Checks an incoming tree, and opens a sandbox if the tree needs one.
 *
 * @param gpus the GPUs that the tree's sandbox must contain
 * @returns how the tree accesses its files; `needs-home-files` if the home node must start a file server and
 *   call again; or a refusal
 */
export async function resolveArrivalFiles(
  agent: Dependencies,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output | null,
  gpus?: GpuAllocation,
): Promise<Result<ArrivalFiles | 'needs-home-files'>> {
  const refusal = await checkArrival(agent, tree);
  if (refusal !== undefined) return { ok: false, error: refusal };
  const shared = await findMountsSharedWith(agent, tree, offered);
  if (offered !== null && bypassesSharedFile(agent, tree, shared)) return ok('needs-home-files');
  if (shared !== 'everything' && offered !== null)
    return offered.token === ''
      ? ok('needs-home-files')
      : openFileSandbox(agent, tree, offered, shared, gpus);
  const localCheck = await checkLocalFiles(agent, tree);
  if (!localCheck.ok) return localCheck;
  return tree.sockets.length === 0 || offered === null
    ? ok({ sandbox: undefined, shared: [], rootOpened: localCheck.value })
    : openNetworkSandbox(agent, tree, offered, localCheck.value);
}

// A file whose offset stays on the home node must be on homefs. The home node then offers no mount for sharing.
function bypassesSharedFile(
  { peers }: Dependencies,
  { channels, tree }: TreeDescription__Output,
  shared: 'everything' | readonly string[],
): boolean {
  const isBypassed = ({ path }: SharedFile): boolean =>
    shared === 'everything' || shared.some((mount) => `${path}/`.startsWith(`${mount}/`));
  return homeNode(tree?.pid ?? 0) !== peers.self.id && sharedFilesOf(channels).some(isBypassed);
}

async function openNetworkSandbox(
  agent: Dependencies,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output,
  rootOpened: readonly RootOpenedFile[],
): Promise<Result<ArrivalFiles | 'needs-home-files'>> {
  if (offered.token === '') return ok('needs-home-files');
  if (!offered.hasNetwork) return refuse('network-proxy-disabled');
  const sandbox = await openSandboxWith(agent, tree, offered, (route) =>
    agent.sandboxes.openNetworkOnly(route, offered),
  );
  return sandbox.ok ? ok({ sandbox: sandbox.value, shared: [], rootOpened }) : sandbox;
}

async function openFileSandbox(
  agent: Dependencies,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output,
  shared: readonly string[],
  gpus: GpuAllocation | undefined,
): Promise<Result<ArrivalFiles>> {
  // Wait until CRIU has probed the kernel's features. A sandbox gets the cached results when it is created,
  // and CRIU cannot probe from inside a sandbox.
  await agent.criuFeatures.probed;
  const sandbox = await openSandboxWith(agent, tree, offered, async (route) => {
    const opened = await agent.sandboxes.open(route, offered, userOf(tree), shared, gpus?.files());
    await prefetchFiles(agent, opened, userOf(tree), tree.residentRanges);
    return opened;
  });
  return sandbox.ok ? ok({ sandbox: sandbox.value, shared, rootOpened: [] }) : sandbox;
}

async function openSandboxWith(
  { peers }: Pick<AgentContext, 'peers'>,
  tree: TreeDescription__Output,
  offered: HomeFiles__Output,
  open: (route: DataRoute) => Promise<SandboxRecord>,
): Promise<Result<SandboxRecord>> {
  const home = offered.home > 0 ? offered.home : homeNode(tree.tree?.pid ?? 0);
  const to = peers.nodes.find(({ id }) => id === home);
  if (to === undefined) return refuse('home-node-unknown', { home: home ?? 0 });
  try {
    return ok(await open({ from: peers.self, to }));
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    // The refusal ends with the same advice as a failed connection does.
    return refuse('home-connection-failed', { home: to.name, error: reason.replace(DIAL_ADVICE, '') });
  }
}

async function findMountsSharedWith(
  { files }: Pick<AgentContext, 'files'>,
  { user }: TreeDescription__Output,
  home: HomeFiles__Output | null,
): Promise<'everything' | readonly string[]> {
  if (home === null) return 'everything';
  if (user !== null && isMappedId(user.uid)) return []; // the local IDs have no rights on a shared mount
  return findSharedMounts(home, {
    kernelId: await files.kernel(),
    mounts: visibleMounts(readMounts('self')),
  });
}
