// Why this node cannot take a unit, as far as that can be known before it is frozen.
import {
  ok,
  type FileIdentity__Output,
  type Refusal,
  type Result,
  type UnitDescription__Output,
} from '../../../proto';
import { isBornInGuest } from '../../../proto/pid';
import { cannotAccept, refusal, refused } from '../../../proto/errors';
import type { Machine } from '../../units/machine';
import { criuVersion, isOlder } from '../../criu/criu';
import type { EntrustedFile } from '../../criu/image-entrusted';
import { descriptorReason, noLazyReason, tracingReason } from '../../criu/kernel-settings';
import { fullReason } from '../../daemon/own-directory';
import { closedTo, compareFiles, type Comparison } from '../../preflight/file-identity';
import { lackingText, ownFeatures } from '../../linux/cpu-features';
import { readMemory } from '../../linux/proc/machine';
import { otherUserReason } from '../../linux/user-names';

const MEMORY_MARGIN = 1.1; // page tables and the shim, on top of what is resident

/**
 * Why this unit cannot run here, whatever files it has; undefined: it can.
 */
export function checkArrival(
  agent: Pick<Machine, 'config' | 'peers' | 'table'>,
  unit: UnitDescription__Output,
): Refusal | undefined {
  agent.table.refreshRan();
  const taken = unit.members.find((member) => agent.table.guestPidTaken(member.pid));
  if (taken !== undefined && isBornInGuest(taken.pid, agent.peers.self.id))
    return refusal('pid-held-by-deputy', { pid: taken.pid });
  if (taken !== undefined) return refusal('pid-in-use', { pid: taken.pid });
  return (
    criuSentence(agent.config.criu.command, unit.criuVersion) ??
    tracingReason(unit.criuVersion !== '' && unit.user !== null) ??
    cpuSentence(unit) ??
    descriptorReason(unit.highestDescriptor) ??
    userSentence(unit) ??
    memorySentence(unit) ??
    imagesSentence(agent, unit)
  );
}

/** Why the files that it has of this node itself will not do; or those of them that root has to open for it. */
export async function checkOwnFiles(
  agent: Pick<Machine, 'files' | 'guest'>,
  unit: UnitDescription__Output,
): Promise<Result<readonly EntrustedFile[]>> {
  const { reason, entrusted } = await compare(agent, unit);
  return reason === undefined ? ok(entrusted) : refused(reason);
}

function criuSentence(command: string, theirs: string): Refusal | undefined {
  if (theirs === '') return undefined; // nothing is restored: it is born there
  const own = criuVersion(command);
  if (own === undefined) return refusal('criu-unavailable', { command });
  return isOlder(own, theirs) ? refusal('criu-too-old', { version: own, sourceVersion: theirs }) : undefined;
}

function cpuSentence({ cpuFeatures }: UnitDescription__Output): Refusal | undefined {
  const lacking = lackingText(cpuFeatures, ownFeatures());
  return lacking === undefined ? undefined : refusal('cpu-features-missing', { lacking });
}

function userSentence({ members }: UnitDescription__Output): Refusal | undefined {
  return members
    .map(({ uid, userName }) => otherUserReason(uid, userName))
    .find((reason) => reason !== undefined);
}

// What is born here opens its files itself, and all processes begin in one directory.
async function compare(
  { files, guest }: Pick<Machine, 'files' | 'guest'>,
  unit: Pick<UnitDescription__Output, 'criuVersion' | 'files' | 'user'>,
): Promise<Comparison> {
  try {
    const found = await compareFiles(files, guest.initPid, unit.user, unit.files);
    const closed =
      unit.criuVersion === '' ? found.entrusted[0] : found.entrusted.filter(({ use }) => use === 'cwd')[1];
    return closed === undefined ? found : { reason: closedTo(closed), entrusted: [] };
  } catch (error) {
    return {
      reason: refusal('inspection-failed', { error: error instanceof Error ? error.message : String(error) }),
      entrusted: [],
    };
  }
}

/**
 * The same for a frozen unit that was promised a place: what it has open that it had not, or not in this way, when
 * it was announced. It must not have other users. `hasOwnFiles`: those of this node.
 */
export async function checkFrozen(
  agent: Pick<Machine, 'files' | 'guest' | 'peers'>,
  announced: UnitDescription__Output,
  frozen: UnitDescription__Output,
  hasOwnFiles: boolean,
): Promise<Result<readonly EntrustedFile[]>> {
  const nameOf = ({ path, use, mode, uid, gid, inode, fileSystem }: FileIdentity__Output): string =>
    [path, use, mode, uid, gid, inode, fileSystem].join('\0');
  const known = new Set(announced.files.map(nameOf));
  const files = frozen.files.filter((file) => !known.has(nameOf(file)));
  const users = new Set(announced.members.map(({ uid }) => uid));
  const other = frozen.members.find(({ uid }) => !users.has(uid));
  const since =
    other === undefined ? cpuSentence(frozen) : refusal('uid-changed', { pid: other.pid, uid: other.uid });
  const { reason, entrusted } =
    since === undefined
      ? await compare(agent, { ...frozen, files: hasOwnFiles ? files : [] })
      : { reason: since, entrusted: [] };
  return reason === undefined
    ? ok(entrusted)
    : refused(cannotAccept(agent.peers.self.name, frozen.unit?.pid ?? 0, reason));
}

function imagesSentence(
  { config, peers }: Pick<Machine, 'config' | 'peers'>,
  { criuVersion: written, user, rssBytes }: UnitDescription__Output,
): Refusal | undefined {
  const { name } = peers.self;
  const isHeldThere = written !== '' && noLazyReason(name, user !== null) !== '';
  const full = fullReason(config.paths, isHeldThere ? rssBytes : 0);
  return full === undefined ? undefined : refusal('node-out-of-disk', { node: name, shortage: full });
}

function memorySentence(unit: UnitDescription__Output): Refusal | undefined {
  const { availableBytes, freeHugePagesBytes } = readMemory();
  if (unit.rssBytes * MEMORY_MARGIN > availableBytes)
    return refusal('target-out-of-memory', {
      needed: mebibytes(unit.rssBytes),
      available: mebibytes(availableBytes),
    });
  if (unit.hugePagesBytes > freeHugePagesBytes)
    return refusal('target-out-of-huge-pages', {
      needed: mebibytes(unit.hugePagesBytes),
      available: mebibytes(freeHugePagesBytes),
    });
  return undefined;
}

function mebibytes(bytes: number): string {
  return `${Math.round(bytes / (1 << 20))} MiB`;
}
