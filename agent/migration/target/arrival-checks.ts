// Why this node cannot take a unit, as far as that can be known before it is frozen.
import {
  ok,
  type FileIdentity__Output,
  type Refusal,
  type Result,
  type TreeDescription__Output,
} from '../../../proto';
import { isGuestRangePid } from '../../../proto/pid';
import { cannotAccept, refusal, RefusalError, refused } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { criuVersion, isOlderVersion } from '../../platform/criu/criu';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import {
  descriptorLimitReason,
  postcopyUnavailableReason,
  ptraceRefusalReason,
} from '../../platform/criu/kernel-settings';
import { diskFullReason } from '../../platform/daemon/private-directory';
import { restrictedFileMessage, compareFiles, type FileComparison } from '../preflight/file-identity';
import { describeMissingFeatures, localCpuFeatures } from '../../platform/linux/cpu-features';
import { readMemory } from '../../platform/linux/proc/machine';
import { userMismatchReason } from '../../platform/linux/user-names';

const MEMORY_MARGIN = 1.1; // page tables and the shim, on top of what is resident

/**
 * Why this unit cannot run here, whatever files it has; undefined: it can.
 */
export function checkArrival(
  agent: Pick<AgentContext, 'config' | 'peers' | 'table'>,
  tree: TreeDescription__Output,
): Refusal | undefined {
  agent.table.refreshChanged();
  const conflicting = tree.processes.find((process) => agent.table.isGuestPidTaken(process.pid));
  if (conflicting !== undefined && isGuestRangePid(conflicting.pid, agent.peers.self.id))
    return refusal('pid-held-by-deputy', { pid: conflicting.pid });
  if (conflicting !== undefined) return refusal('pid-in-use', { pid: conflicting.pid });
  return (
    criuMismatchReason(agent.config.criu.command, tree.criuVersion) ??
    ptraceRefusalReason(tree.criuVersion !== '' && tree.user !== null) ??
    cpuMismatchReason(tree) ??
    descriptorLimitReason(tree.highestDescriptor) ??
    userSentence(tree) ??
    memoryShortageReason(tree) ??
    imageSpaceReason(agent, tree)
  );
}

/** Why the files that it has of this node itself will not do; or those of them that root has to open for it. */
export async function checkLocalFiles(
  agent: Pick<AgentContext, 'files' | 'guestNamespace'>,
  tree: TreeDescription__Output,
): Promise<Result<readonly RootOpenedFile[]>> {
  const { reason, rootOpened } = await compareWithLocalFiles(agent, tree);
  return reason === undefined ? ok(rootOpened) : refused(reason);
}

function criuMismatchReason(command: string, sourceVersion: string): Refusal | undefined {
  if (sourceVersion === '') return undefined; // nothing is restored: it is born there
  const localVersion = criuVersion(command);
  if (localVersion === undefined) return refusal('criu-unavailable', { command });
  return isOlderVersion(localVersion, sourceVersion)
    ? refusal('criu-too-old', { version: localVersion, sourceVersion })
    : undefined;
}

function cpuMismatchReason({ cpuFeatures }: TreeDescription__Output): Refusal | undefined {
  const missingFeatures = describeMissingFeatures(cpuFeatures, localCpuFeatures());
  return missingFeatures === undefined ? undefined : refusal('cpu-features-missing', { missingFeatures });
}

function userSentence({ processes }: TreeDescription__Output): Refusal | undefined {
  return processes
    .map(({ uid, userName }) => userMismatchReason(uid, userName))
    .find((reason) => reason !== undefined);
}

// What is born here opens its files itself, and all processes begin in one directory.
async function compareWithLocalFiles(
  { files, guestNamespace }: Pick<AgentContext, 'files' | 'guestNamespace'>,
  tree: Pick<TreeDescription__Output, 'criuVersion' | 'files' | 'user'>,
): Promise<FileComparison> {
  try {
    const found = await compareFiles(files, guestNamespace.initPid, tree.user, tree.files);
    const restrictedFile =
      tree.criuVersion === '' ? found.rootOpened[0] : found.rootOpened.filter(({ use }) => use === 'cwd')[1];
    return restrictedFile === undefined
      ? found
      : { reason: restrictedFileMessage(restrictedFile), rootOpened: [] };
  } catch (error) {
    if (error instanceof RefusalError && error.refusal.code === 'file-query-timeout')
      return { reason: refusal('file-system-timeout', { path: 'a file in use' }), rootOpened: [] };
    return {
      reason: refusal('inspection-failed', { error: error instanceof Error ? error.message : String(error) }),
      rootOpened: [],
    };
  }
}

/**
 * The same for a frozen unit that was promised a place: what it has open that it had not, or not in this way, when
 * it was announced. It must not have other users. `hasOwnFiles`: those of this node.
 */
export async function checkFrozenTree(
  agent: Pick<AgentContext, 'files' | 'guestNamespace' | 'peers'>,
  announced: TreeDescription__Output,
  frozen: TreeDescription__Output,
  usesLocalFiles: boolean,
): Promise<Result<readonly RootOpenedFile[]>> {
  const keyOf = ({ path, use, mode, uid, gid, inode, fileSystem }: FileIdentity__Output): string =>
    [path, use, mode, uid, gid, inode, fileSystem].join('\0');
  const announcedKeys = new Set(announced.files.map(keyOf));
  const files = frozen.files.filter((file) => !announcedKeys.has(keyOf(file)));
  const users = new Set(announced.processes.map(({ uid }) => uid));
  const changedProcess = frozen.processes.find(({ uid }) => !users.has(uid));
  const changeReason =
    changedProcess === undefined
      ? cpuMismatchReason(frozen)
      : refusal('uid-changed', { pid: changedProcess.pid, uid: changedProcess.uid });
  const { reason, rootOpened } =
    changeReason === undefined
      ? await compareWithLocalFiles(agent, { ...frozen, files: usesLocalFiles ? files : [] })
      : { reason: changeReason, rootOpened: [] };
  return reason === undefined
    ? ok(rootOpened)
    : refused(cannotAccept(agent.peers.self.name, frozen.tree?.pid ?? 0, reason));
}

function imageSpaceReason(
  { config, peers }: Pick<AgentContext, 'config' | 'peers'>,
  { criuVersion: dumpCriuVersion, user, rssBytes }: TreeDescription__Output,
): Refusal | undefined {
  const { name } = peers.self;
  const needsFullImages = dumpCriuVersion !== '' && postcopyUnavailableReason(name, user !== null) !== '';
  const capacityError = diskFullReason(config.paths, needsFullImages ? rssBytes : 0);
  return capacityError === undefined
    ? undefined
    : refusal('node-out-of-disk', { node: name, shortage: capacityError });
}

function memoryShortageReason(tree: TreeDescription__Output): Refusal | undefined {
  const { availableBytes, freeHugePagesBytes } = readMemory();
  if (tree.rssBytes * MEMORY_MARGIN > availableBytes)
    return refusal('target-out-of-memory', {
      needed: formatMebibytes(tree.rssBytes),
      available: formatMebibytes(availableBytes),
    });
  if (tree.hugePagesBytes > freeHugePagesBytes)
    return refusal('target-out-of-huge-pages', {
      needed: formatMebibytes(tree.hugePagesBytes),
      available: formatMebibytes(freeHugePagesBytes),
    });
  return undefined;
}

function formatMebibytes(bytes: number): string {
  return `${Math.round(bytes / (1 << 20))} MiB`;
}
