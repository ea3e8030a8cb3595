// Builds the credentials and limits for remote exec, in which the launcher krgrun asks the agent to start a
// program on another node (docs/design/remote-exec.md). krgrun runs as the user and is not trusted. The
// agent keeps only the claims that give the caller no new privilege, and takes the credentials and the
// remaining settings from /proc. Does no I/O.
import { ok, refuse, refusal, refused, type Refusal, type Result } from '../../../proto/errors';
import type { Caller } from './peer-credentials';
import {
  toBits64,
  type Bits64,
  type IdTriple,
  type LaunchClaims__Output,
  type LaunchCredentials,
  type PrivilegedState,
  type ProgramState__Output,
  type ResourceSettings,
} from '../wire/control';
import { HARMLESS_CAPABILITIES } from '../linux/proc/credentials';
import type { ProcessSnapshot } from '../linux/proc/process-snapshot';
import { RESET_ON_FORK } from '../linux/proc/proc';

/** A launch specification in which every privilege has been confirmed by the kernel. */
export interface VerifiedLaunch {
  readonly privileged: PrivilegedState;
  readonly state: ProgramState__Output;
}

const CAN_SET_SECUREBITS = 1n << 8n; // CAP_SETPCAP
const UNLIMITED = 2n ** 64n - 1n;
const FIELD = { nice: 19, priority: 40, policy: 41 } as const; // field numbers of /proc/PID/stat; see proc(5)

/**
 * Replaces krgrun's claims with the kernel's values, or returns a refusal if the credentials cannot be
 * verified. /proc does not show securebits, so only a caller with CAP_SETPCAP may claim any.
 */
export function withKernelCredentials(
  { program, resources, role, isBackground, hasFilter, securebits }: LaunchClaims__Output,
  snapshot: ProcessSnapshot,
  caller: Caller,
): Result<VerifiedLaunch> {
  if (securebits !== 0 && (BigInt(`0x${statusField(snapshot.status, 'CapPrm')}`) & CAN_SET_SECUREBITS) === 0n)
    return refuse('securebits-unverifiable');
  const credentials = kernelCredentials(snapshot, caller);
  if (!credentials.ok) return credentials;
  // krgrun's values are more detailed than those in /proc, and root could set any of them anyway.
  const isRoot = caller.uid === 0;
  return ok({
    privileged: {
      credentials: { ...credentials.value, securebits, hasFilter },
      resources: isRoot ? resources : kernelResources(snapshot),
      role,
      isBackground,
    },
    state: { ...program, directories: isRoot ? program.directories : [snapshot.cwd], descriptors: [] },
  });
}

/**
 * Returns the users, groups, login UID and capabilities of a process. Returns a refusal if the process has more privileges
 * than `caller`, the peer that opened the connection.
 */
export function kernelCredentials(
  { status, loginUid }: ProcessSnapshot,
  caller: Caller,
): Result<LaunchCredentials> {
  const mismatch = callerMismatchReason(status, caller);
  return mismatch === undefined ? ok({ ...parseCredentials(status), loginUid }) : refused(mismatch);
}

/**
 * Returns a refusal if a process has other IDs than `caller`, or additional capabilities. The process has then
 * executed a privileged program since connecting, and the holder of the connection must not act with those
 * privileges.
 */
export function callerMismatchReason(status: string, { uid, gid }: Caller): Refusal | undefined {
  if (uid === 0) return undefined;
  if (
    statusNumbers(status, 'Uid').some((other) => other !== String(uid)) ||
    statusNumbers(status, 'Gid').some((other) => other !== String(gid))
  )
    return refusal('mixed-credentials');
  return ['CapPrm', 'CapEff', 'CapAmb'].some(
    (set) => (BigInt(`0x${statusField(status, set)}`) & ~HARMLESS_CAPABILITIES) !== 0n,
  )
    ? refusal('extra-linux-capabilities')
    : undefined;
}

function parseCredentials(status: string): LaunchCredentials {
  const ids = (key: string): IdTriple => {
    const [real = NaN, effective = NaN, saved = NaN] = statusNumbers(status, key).map(Number);
    return { real, effective, saved };
  };
  const mask = (key: string): Bits64 => toBits64(BigInt(`0x${statusField(status, key)}`));
  return {
    uids: ids('Uid'),
    gids: ids('Gid'),
    groups: statusField(status, 'Groups').match(/\d+/g)?.map(Number) ?? [],
    capabilities: {
      inheritable: mask('CapInh'),
      permitted: mask('CapPrm'),
      effective: mask('CapEff'),
      bounding: mask('CapBnd'),
      ambient: mask('CapAmb'),
    },
    securebits: 0,
    noNewPrivs: statusField(status, 'NoNewPrivs') === '1',
    hasFilter: false,
  };
}

/** Returns the resource limits, scheduling attributes and OOM score of a process. */
export function kernelResources({
  stat,
  limits,
  oomScoreAdj,
  resetsOnFork,
}: Pick<ProcessSnapshot, 'stat' | 'limits' | 'oomScoreAdj' | 'resetsOnFork'>): ResourceSettings {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): number => Number(fields[number - 3] ?? 0);
  const rows = limits
    .split('\n')
    .slice(1)
    .map((row) => /^.{25} *(\S+) +(\S+)/.exec(row))
    .filter((row) => row !== null); // the rows are in the order of the RLIMIT_* numbers
  const value = (token = ''): Bits64 => toBits64(token === 'unlimited' ? UNLIMITED : BigInt(token));
  return {
    limits: rows.map(([, soft, hard]) => ({ soft: value(soft), hard: value(hard) })),
    nice: field(FIELD.nice),
    policy: field(FIELD.policy) | (resetsOnFork === true ? RESET_ON_FORK : 0),
    priority: field(FIELD.priority),
    oomScoreAdj: Number(oomScoreAdj),
  };
}

/** Returns the settings that a child of a process with the settings `parent` gets; see sched(7). */
export function childResources(parent: ResourceSettings): ResourceSettings {
  if ((parent.policy & RESET_ON_FORK) === 0) return parent;
  const isRealTime = parent.priority > 0;
  return isRealTime
    ? { ...parent, policy: 0, priority: 0, nice: 0 }
    : { ...parent, policy: parent.policy & ~RESET_ON_FORK, nice: Math.max(parent.nice, 0) };
}

function statusField(status: string, key: string): string {
  return new RegExp(`^${key}:\\t(.*)$`, 'm').exec(status)?.[1] ?? '0';
}

function statusNumbers(status: string, key: string): string[] {
  return statusField(status, key).split('\t');
}
