// Detects the confinement of a process that /proc shows: namespaces, chroot, seccomp, and
// root without capabilities. The agent acts with more freedom than a confined process has, and so must not
// act for that process (agent/migration/trees/caller-check.ts). /proc does not show Landlock; see
// agent/platform/native/confinement-probe.ts. security-labels.ts, in the same directory, reads security labels.
//
// no_new_privs and a user's reduced bounding set do not count as confinement. Neither restricts what a
// process may do to other processes, and krg passes both on to every process that it starts.
import { existsSync } from 'node:fs';
import { readProcLinks } from './exec-locked-entries';
import { readStatusText } from './proc';

/**
 * What a local caller requests from the agent:
 * - `list`: data about all processes and nodes that every user may read
 * - `inspect`: data that only a process's owner may read, such as its environment
 * - `submit`: a place in the queue; the start of the job needs `control`
 * - `control`: anything that starts, changes or signals a process, or administers the cluster
 */
export type Access = 'list' | 'inspect' | 'submit' | 'control';

// The time namespace is left out, because it hides nothing and every guest may have its own.
const NAMESPACES = ['user', 'pid', 'mnt', 'net', 'ipc', 'uts', 'cgroup'] as const;
type Namespace = (typeof NAMESPACES)[number];

/** The namespaces whose effect the agent would undo by granting each kind of access. */
const RELEVANT_NAMESPACES: Readonly<Record<Access, readonly Namespace[]>> = {
  list: ['pid', 'mnt'],
  inspect: ['user', 'pid', 'mnt'],
  submit: NAMESPACES,
  control: NAMESPACES,
};

/** The security context of a process's main thread. The other threads share its memory, and so its power. */
export interface SecurityContext {
  /** The link targets in /proc/PID/ns. Undefined for a type that the kernel lacks. */
  readonly namespaces: Readonly<Partial<Record<Namespace, string | undefined>>>;
  readonly root: string | undefined;
  readonly effectiveCapabilities: bigint;
  readonly hasNoNewPrivs: boolean;
  readonly seccompFilters: number;
}

/** Returns undefined if the process has exited. */
export function readSecurityContext(pid: number): SecurityContext | undefined {
  // The root directory is read last, because the link also shows that the process has not exited meanwhile.
  const links = readProcLinks(pid, [...NAMESPACES.map((name) => `ns/${name}`), 'root']);
  const namespaces = Object.fromEntries(NAMESPACES.map((name, index) => [name, links[index]]));
  const [root, status] = [links.at(-1), readStatusText(pid)];
  if (status === undefined || root === undefined) return undefined;
  const field = (name: string): string => new RegExp(`^${name}:\\t(\\w+)$`, 'm').exec(status)?.[1] ?? '0';
  return {
    namespaces,
    root,
    effectiveCapabilities: BigInt(`0x${field('CapEff')}`),
    hasNoNewPrivs: field('NoNewPrivs') === '1',
    seccompFilters: Number(field('Seccomp_filters')),
  };
}

/**
 * Returns whether the agent serves callers outside its own PID namespace, although it cannot inspect them. A lab
 * creates this file on each node, for the callers on the lab's machine (lab/node.sh).
 */
export function admitsOutsideCallers(runDirectory: string): boolean {
  return existsSync(`${runDirectory}/admit-outside-callers`);
}

/** Returns whether a process has all the capabilities of the agent, in the agent's user namespace. Pure. */
export function hasAgentCapabilities(process: SecurityContext, agent: SecurityContext): boolean {
  return (
    process.namespaces.user === agent.namespaces.user &&
    (agent.effectiveCapabilities & ~process.effectiveCapabilities) === 0n
  );
}

/**
 * Describes the confinement that granting `access` would lift, or returns undefined if /proc shows none. Does
 * not consider security labels, seccomp and Landlock. Pure.
 *
 * @param reference the namespaces that the process has unless it is confined: the agent's, or a guest's
 */
export function describeConfinement(
  access: Access,
  process: SecurityContext & { readonly uid: number },
  reference: SecurityContext['namespaces'],
  agent: SecurityContext,
): string | undefined {
  const isFullRoot = process.uid === 0 && hasAgentCapabilities(process, agent);
  // Root can mount a /proc of its own, as krgtop does. `krgrun --ipc` gives root's programs an IPC namespace.
  const mayMountProc = isFullRoot && access !== 'control';
  const isExempt = (name: Namespace): boolean =>
    name === 'ipc' ? isFullRoot : name === 'mnt' && mayMountProc;
  const foreign = RELEVANT_NAMESPACES[access].find(
    (name) => process.namespaces[name] !== reference[name] && !isExempt(name),
  );
  if (foreign !== undefined) return `its own ${foreign} namespace`;
  if (process.root !== '/' && !mayMountProc) return 'a changed root directory';
  return process.uid === 0 && !isFullRoot && access !== 'list'
    ? "UID 0 without root's capabilities"
    : undefined;
}
