// The target node's checks of whether an incoming process tree can run here: PIDs, CRIU version, CPU
// features, users, memory, disk space and files. Most checks run during the Prepare RPC, before the source
// freezes the tree.
import { setTimeout as pause } from 'node:timers/promises';
import {
  userOf,
  isWithinCredentials,
  ok,
  ownerOf,
  type FileIdentity__Output,
  type Refusal,
  type Result,
  type TreeDescription__Output,
} from '../../../proto';
import { containsJob } from '../../../proto/capability-cgroup';
import { homeNode, isGuestRangePid } from '../../../proto/pid';
import { cannotAccept, refusal, RefusalError, refused } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { isOlderVersion } from '../../../proto/criu-versions';
import type { CriuHealth } from '../../platform/criu/health';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import {
  descriptorLimitReason,
  postcopyUnavailableReason,
  ptraceRefusalReason,
} from '../../platform/criu/kernel-settings';
import { diskFullReason } from '../../platform/daemon/private-directory';
import { restrictedFileRefusal, compareFiles, type FileComparison } from '../preflight/file-identity';
import { describeMissingFeatures, localCpuFeatures } from '../../platform/linux/cpu-features';
import { readMemory } from '../../platform/linux/proc/machine';
import { PF_EXITING } from '../../platform/linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import { whyAccountRefused } from '../../platform/native/account-check';
import { whyOtherAccount } from '../../platform/linux/user-names';
import { claimUid } from '../../platform/linux/visiting-users';
import type { Guests } from '../trees/guests';
import { isMappedId } from '../../platform/linux/mapped-users';

const PID_POLL_INTERVAL_MS = 10;
const MAX_PID_POLLS = 200;
const MEMORY_MARGIN = 1.1; // Allows for page tables and the shim in addition to the resident memory.

/**
 * Returns why the tree cannot run on this node, or undefined if the tree can. Does not check the tree's
 * files.
 */
export async function checkArrival(
  agent: Pick<AgentContext, 'config' | 'criuHealth' | 'nativeDirectory' | 'peers' | 'table'>,
  tree: TreeDescription__Output,
): Promise<Refusal | undefined> {
  const criuObstacle = await criuMismatchReason(agent.criuHealth, tree.criuVersion);
  const userObstacle = (await userMismatchRefusal(tree)) ?? (await accountRefusal(agent, tree));
  await waitForPids(agent.table, tree);
  const takenPids = agent.table.takenGuestPids();
  const conflicting = tree.processes.find(({ pid }) => takenPids.has(pid));
  if (conflicting !== undefined && isGuestRangePid(conflicting.pid, agent.peers.self.id))
    return refusal('pid-held-by-deputy', { pid: conflicting.pid });
  if (conflicting !== undefined) return refusal('pid-in-use', { pid: conflicting.pid });
  return (
    ptraceRefusalReason(tree.criuVersion !== '' && tree.user !== null) ??
    criuObstacle ??
    cpuMismatchReason(tree) ??
    descriptorLimitReason(tree.highestDescriptor) ??
    userObstacle ??
    memoryShortageReason(tree) ??
    imageSpaceReason(agent, tree)
  );
}

/**
 * Checks a tree that will use this node's own file systems.
 *
 * @returns the files that root must open on the user's behalf, or a refusal if the local files are unsuitable
 */
export async function checkLocalFiles(
  agent: Pick<AgentContext, 'files' | 'guestNamespace'>,
  tree: TreeDescription__Output,
): Promise<Result<readonly RootOpenedFile[]>> {
  const { reason, rootOpened } = await compareWithLocalFiles(agent, tree);
  return reason === undefined ? ok(rootOpened) : refused(reason);
}

/**
 * Returns a refusal if this node still has a guest under the tree's PID, because a node keeps one guest record per
 * PID. Waits briefly, because the record of a tree that has just left or ended is about to be removed.
 */
export async function whyGuestRecordTaken(
  guests: Pick<Guests, 'get'>,
  pid: number,
): Promise<Refusal | undefined> {
  for (let polls = 0; polls < MAX_PID_POLLS && guests.get(pid) !== undefined; polls++)
    await pause(PID_POLL_INTERVAL_MS);
  const guest = guests.get(pid);
  if (guest === undefined) return undefined;
  return refusal(guest.record.rootEnded === true ? 'pid-held-by-survivors' : 'pid-in-use', { pid });
}

// Refreshes the table, and waits for the exiting processes and helpers that hold the tree's PIDs: the tree's own
// former copy, or the stand-in of a parent that follows its last child.
async function waitForPids(table: ProcessTable, { processes }: TreeDescription__Output): Promise<void> {
  const pids = new Set(processes.map(({ pid }) => pid));
  const isLeaving = ({ pid, kind, stat }: NodeProcess): boolean =>
    pids.has(pid) && (kind === 'krg' || (stat.flags & PF_EXITING) !== 0);
  for (let polls = 0; polls < MAX_PID_POLLS; polls++) {
    table.refreshChanged();
    const takenPids = table.takenGuestPids();
    if (!table.all().some((process) => isLeaving(process) && takenPids.has(process.pid))) return;
    await pause(PID_POLL_INTERVAL_MS);
  }
}

async function criuMismatchReason(criu: CriuHealth, sourceVersion: string): Promise<Refusal | undefined> {
  if (sourceVersion === '') return undefined; // A remote exec has no images and needs no CRIU.
  const { version: localVersion, obstacle } = await criu.check();
  if (obstacle !== undefined) return obstacle;
  return isOlderVersion(localVersion, sourceVersion)
    ? refusal('criu-too-old', { version: localVersion, sourceVersion })
    : undefined;
}

function cpuMismatchReason({ cpuFeatures }: TreeDescription__Output): Refusal | undefined {
  const missingFeatures = describeMissingFeatures(cpuFeatures, localCpuFeatures());
  return missingFeatures === undefined ? undefined : refusal('cpu-features-missing', { missingFeatures });
}

// A tree may always return to its home node, where the tree would still run without krg. A guest's
// child may likewise go to the guest's home node, which serves the child's files. A mapped user has no account.
async function accountRefusal(
  agent: Pick<AgentContext, 'config' | 'nativeDirectory' | 'peers'>,
  { tree, user, groupNames, sandbox, processes }: TreeDescription__Output,
): Promise<Refusal | undefined> {
  return user === null ||
    isMappedId(user.uid) ||
    [homeNode(tree?.pid ?? 0), sandbox?.home].includes(agent.peers.self.id)
    ? undefined
    : ((await whyAccountRefused(agent, user, groupNames)) ??
        claimUid(agent.config, user.uid, processes[0]?.userName ?? ''));
}

async function userMismatchRefusal({ processes }: TreeDescription__Output): Promise<Refusal | undefined> {
  const reasons = await Promise.all(processes.map(({ uid, userName }) => whyOtherAccount(uid, userName)));
  return reasons.find((reason) => reason !== undefined);
}

// Compares the tree's files with this node's files, and limits the files that root opens for the user. A
// remote exec (empty `criuVersion`) opens its files itself, so root can open none. A restore allows at most
// one root-opened working directory, because all restored processes start in the same directory.
async function compareWithLocalFiles(
  { files, guestNamespace }: Pick<AgentContext, 'files' | 'guestNamespace'>,
  tree: Pick<TreeDescription__Output, 'criuVersion' | 'files' | 'isRoot' | 'user'>,
): Promise<FileComparison> {
  if (tree.files.length === 0) return { reason: undefined, rootOpened: [] };
  try {
    const found = await compareFiles(files, guestNamespace.initPid, userOf(tree), tree.files);
    const restrictedFile =
      tree.criuVersion === '' ? found.rootOpened[0] : found.rootOpened.filter(({ use }) => use === 'cwd')[1];
    return restrictedFile === undefined
      ? found
      : { reason: restrictedFileRefusal(restrictedFile), rootOpened: [] };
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
 * Checks the CPU features and files of an accepted tree again, using the description taken after the freeze.
 * Skips the files that are unchanged since the tree was announced in Prepare. The tree must not have gained
 * any user or group IDs.
 *
 * @param usesLocalFiles whether the tree uses this node's own file systems instead of the home node's
 * @returns the additional files that root must open on the user's behalf, or a refusal
 */
export async function checkFrozenTree(
  agent: Pick<AgentContext, 'files' | 'guestNamespace' | 'peers'>,
  announced: TreeDescription__Output,
  frozen: TreeDescription__Output,
  usesLocalFiles: boolean,
): Promise<Result<readonly RootOpenedFile[]>> {
  const announcedKeys = new Set(announced.files.map(keyOf));
  const files = frozen.files.filter((file) => !announcedKeys.has(keyOf(file)));
  const users = new Set(announced.processes.map(({ uid }) => uid));
  const changedProcess = frozen.processes.find(({ uid }) => !users.has(uid));
  const changeReason =
    changedProcess === undefined
      ? (ownerChangeReason(announced, frozen) ?? cpuMismatchReason(frozen))
      : refusal('uid-changed', { pid: changedProcess.pid, uid: changedProcess.uid });
  const { reason, rootOpened } =
    changeReason === undefined
      ? await compareWithLocalFiles(agent, { ...frozen, files: usesLocalFiles ? files : [] })
      : { reason: changeReason, rootOpened: [] };
  return reason === undefined
    ? ok(rootOpened)
    : refused(cannotAccept(agent.peers.self.name, frozen.tree?.pid ?? 0, reason));
}

/**
 * Returns those of the announced root-opened files that the frozen tree still has in the same way. A running
 * tree can change while it is inspected, so its description alone proves no access. Pure.
 */
export function confirmedRootOpened<File extends Pick<RootOpenedFile, 'path'>>(
  rootOpened: readonly File[],
  announced: Pick<TreeDescription__Output, 'files'>,
  frozen: Pick<TreeDescription__Output, 'files'>,
): File[] {
  const frozenKeys = new Set(frozen.files.map(keyOf));
  const paths = new Set(
    announced.files.filter((file) => frozenKeys.has(keyOf(file))).map(({ path }) => path),
  );
  return rootOpened.filter(({ path }) => paths.has(path));
}

function keyOf({
  path,
  use,
  access,
  mode,
  uid,
  gid,
  inode,
  uniqueId,
  fileSystem,
}: FileIdentity__Output): string {
  return [path, use, access, mode, uid, gid, inode, uniqueId, fileSystem].join('\0');
}

function ownerChangeReason(
  announced: TreeDescription__Output,
  frozen: TreeDescription__Output,
): Refusal | undefined {
  const [before, after] = [ownerOf(announced), ownerOf(frozen)];
  return before.kind === after.kind && isWithinCredentials(after, before)
    ? undefined
    : refusal('credentials-changed', { pid: announced.tree?.pid ?? 0 });
}

function imageSpaceReason(
  { config, peers }: Pick<AgentContext, 'config' | 'peers'>,
  { criuVersion: dumpCriuVersion, user, rssBytes, processes, tree }: TreeDescription__Output,
): Refusal | undefined {
  const { name } = peers.self;
  const needsFullImages = dumpCriuVersion !== '' && postcopyUnavailableReason(name, user !== null) !== '';
  // A job's checkpoints pass through the same directory. The home node accepts the job anyway, as a last
  // resort.
  const needsCheckpoints = containsJob({ processes }) && homeNode(tree?.pid ?? 0) !== peers.self.id;
  const capacityError = diskFullReason(config.paths, needsFullImages || needsCheckpoints ? rssBytes : 0);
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
