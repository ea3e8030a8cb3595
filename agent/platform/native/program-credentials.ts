// Builds the credentials and limits for remote exec, in which the launcher krgrun asks the agent to start a
// program on another node (docs/design/remote-exec.md). krgrun sends a launch specification of `key=value`
// strings, which is later forwarded to the target's shim. krgrun runs as the user and is not trusted. The
// agent keeps only the keys that give the caller no new privilege, and takes the credentials and the
// remaining settings from /proc. Does no I/O.
import { ok, refuse, refusal, refused, type Refusal, type Result } from '../../../proto/errors';
import type { Caller } from './peer-credentials';
import { bytesOf } from '../../../proto/byte-text';
import { HARMLESS_CAPABILITIES } from '../linux/proc/credentials';
import type { ProcessSnapshot } from '../linux/proc/process-snapshot';

/**
 * The keys that any process may report about itself. Descriptors are excluded, because root opens them on the
 * target node.
 */
const SELF_REPORTED_KEYS = new Set([
  'arg',
  'exec',
  'env',
  'umask',
  'timer',
  'ignored',
  'mask',
  'filter',
  'attributes',
  'leads',
  'background',
]);
/**
 * The keys that a root caller may report. krgrun's values are more detailed than those in /proc, and root
 * could set any of them anyway.
 */
const ROOT_REPORTED_KEYS = new Set([...SELF_REPORTED_KEYS, 'cwd', 'limit', 'nice', 'schedule', 'oom']);
const CAN_SET_SECUREBITS = 1n << 8n; // CAP_SETPCAP
const UNLIMITED = '18446744073709551615';
const FIELD = { nice: 19, priority: 40, policy: 41 } as const; // field numbers of /proc/PID/stat; see proc(5)

/**
 * Returns the launch specification `text` with all untrusted keys replaced by the kernel's values, or a
 * refusal if the credentials cannot be verified. /proc does not show securebits, so only a caller with
 * CAP_SETPCAP may claim any.
 */
export function withKernelCredentials(
  text: Buffer,
  snapshot: ProcessSnapshot,
  caller: Caller,
): Result<Buffer> {
  const strings = text.toString('latin1').split('\0').slice(0, -1);
  const secure = Number(
    /^secure=(-?\d+):/.exec(strings.find((string) => string.startsWith('secure=')) ?? '')?.[1] ?? 0,
  );
  if (secure !== 0 && (BigInt(`0x${statusField(snapshot.status, 'CapPrm')}`) & CAN_SET_SECUREBITS) === 0n)
    return refuse('securebits-unverifiable');
  const credentials = kernelCredentials(snapshot, caller, secure);
  if (!credentials.ok) return credentials;
  const allowedKeys = caller.uid === 0 ? ROOT_REPORTED_KEYS : SELF_REPORTED_KEYS;
  const selfReported = strings.filter((string) => allowedKeys.has(string.slice(0, string.indexOf('='))));
  const cwd = `cwd=${bytesOf(snapshot.cwd).toString('latin1')}`;
  const fromKernel = [...credentials.value, ...(caller.uid === 0 ? [] : [cwd, ...kernelLimits(snapshot)])];
  return ok(Buffer.from([...selfReported, ...fromKernel].map((string) => `${string}\0`).join(''), 'latin1'));
}

/**
 * Returns the users, groups and capabilities of a process as entries of a launch specification. Returns a
 * refusal if the process has more privileges than `caller`, the peer that opened the connection.
 */
export function kernelCredentials(
  { status }: ProcessSnapshot,
  caller: Caller,
  secure: number,
): Result<string[]> {
  const mismatch = callerMismatchReason(status, caller);
  return mismatch === undefined ? ok(credentialLines(status, secure)) : refused(mismatch);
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

function credentialLines(status: string, secure: number): string[] {
  const [users, groups] = ['Uid', 'Gid'].map((key) => statusNumbers(status, key).slice(0, 3).join(':'));
  const supplementaryGroups = statusField(status, 'Groups')
    .trim()
    .split(' ')
    .filter((group) => group !== '')
    .map((group) => `group=${group}`);
  const capabilities = ['CapInh', 'CapPrm', 'CapEff', 'CapBnd', 'CapAmb']
    .map((set) => statusField(status, set))
    .join(':');
  return [
    `users=${users}`,
    `groups=${groups}`,
    ...supplementaryGroups,
    `capabilities=${capabilities}`,
    `secure=${secure}:${statusField(status, 'NoNewPrivs') === '1' ? 1 : 0}`,
  ];
}

/**
 * Returns the resource limits, scheduling attributes and OOM score of a process as entries of a launch
 * specification.
 */
export function kernelLimits({ stat, limits, oomScoreAdj }: ProcessSnapshot): string[] {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const field = (number: number): string => fields[number - 3] ?? '0';
  const rows = limits
    .split('\n')
    .slice(1)
    .map((row) => /^.{25} *(\S+) +(\S+)/.exec(row))
    .filter((row) => row !== null); // the rows are in the order of the RLIMIT_* numbers
  const value = (token = ''): string => (token === 'unlimited' ? UNLIMITED : token);
  return [
    ...rows.map(([, soft, hard], number) => `limit=${number}:${value(soft)}:${value(hard)}`),
    `nice=${field(FIELD.nice)}`,
    `schedule=${field(FIELD.policy)}:${field(FIELD.priority)}`,
    `oom=${oomScoreAdj}`,
  ];
}

function statusField(status: string, key: string): string {
  return new RegExp(`^${key}:\\t(.*)$`, 'm').exec(status)?.[1] ?? '0';
}

function statusNumbers(status: string, key: string): string[] {
  return statusField(status, key).split('\t');
}
