// The checks of `krgadm doctor` that concern this machine alone. Pure functions of the gathered facts.
import { formatBytes } from '../../../cli/format/printable';
import { formatAge, formatUtc } from '../../../cli/format/time';
import { isKernelAtLeast, KERNEL_FEATURES, MIN_KERNEL } from '../../platform/linux/kernel-features';
import {
  failed,
  failedWith,
  passed,
  skipped,
  warning,
  type Check,
  type Facts,
  type Outcome,
  type PortFacts,
  type Validity,
} from './facts';

const DAY_MS = 86_400_000;
// Node certificates are renewed with 120 days left, so less than a month means that renewal keeps failing.
const NODE_WARNING_MS = 30 * DAY_MS;
const AUTHORITY_WARNING_MS = 180 * DAY_MS;
const MIN_FREE_BYTES = 8 << 20;
const LOW_FREE_BYTES = 64 << 20;
const FLOCK_NOTES = {
  hook: '',
  filter:
    "; directory locks of root's guests do not exclude other nodes, and a signal can interrupt other guests' flock (the remedy is Linux 6.8 and the security module bpf)",
  none: "; guests' directory locks do not exclude other nodes (the agent cannot install a seccomp listener, as in a container that has one already)",
};
const NOT_FOR_ROOTLESS = skipped('not needed by a rootless agent');

/** The fix for every problem with a clock. */
export const CLOCK_FIX =
  'Compare `date -u` with the real time, and synchronize the machine whose clock is wrong:\ntimedatectl set-ntp true';

/** Checks the kernel's version, build options and devices, and lists the features that it lacks. */
export const checkKernel: Check = ({ kernel, isRootless, agent }) => {
  const { release, canCheckpoint, missingDevices, flockDetection } = kernel;
  if (isRootless) return [NOT_FOR_ROOTLESS];
  if (!isKernelAtLeast(release, MIN_KERNEL))
    return [failed(`Linux ${release} is too old`, `Boot Linux ${MIN_KERNEL} or later.`)];
  const problems = missingDevices.map((device) =>
    failed(
      `${device} is missing, so guests cannot use the files and network of their home nodes`,
      `In a container, pass the device in. Otherwise load the module:\nmodprobe ${device.split('/').at(-1)}`,
    ),
  );
  if (!canCheckpoint)
    problems.push(
      failed(
        `Linux ${release} was built without CONFIG_CHECKPOINT_RESTORE`,
        'Boot the standard kernel of your distribution.',
      ),
    );
  const absent = KERNEL_FEATURES.filter(({ since }) => !isKernelAtLeast(release, since)).map(
    ({ since, feature }) => `${feature} (${since})`,
  );
  const note = absent.length === 0 ? '' : `; a newer kernel adds ${absent.join(', ')}`;
  const lockNote = agent.ok ? FLOCK_NOTES[flockDetection] : '';
  return problems.length > 0 ? problems : [passed(`Linux ${release}${note}${lockNote}`)];
};

/** Checks that CRIU runs, has a tested version, may trace processes and passes the self-test. */
export const checkCriu: Check = ({ criu, isRootless, config }) => {
  const { command, problem, version, range, isSelfTested } = criu;
  if (isRootless) return [NOT_FOR_ROOTLESS];
  const selfTest = isSelfTested
    ? 'self-test passed'
    : 'self-test not run, because it needs root and cgroup v2';
  if (problem === undefined)
    return [
      passed(`CRIU ${version} at ${command} (tested: ${range.min} to below ${range.below}); ${selfTest}`),
    ];
  return [config.state === 'denied' ? skipped('only root can see which CRIU is used') : failedWith(problem)];
};

/** Checks that the agent can create the cgroups with which it freezes processes. */
export const checkCgroups: Check = ({ cgroups, isRoot, isRootless }) => {
  if (isRootless) return [NOT_FOR_ROOTLESS];
  if (cgroups === undefined)
    return [failed('cgroup v2 is not mounted', 'Boot with the option systemd.unified_cgroup_hierarchy=1.')];
  if (isRoot && !cgroups.isWritable)
    return [
      failed(
        `cgroup v2 at ${cgroups.mount} is read-only`,
        'Run krg outside the container, or start the container with --privileged.',
      ),
    ];
  return [passed(`cgroup v2 at ${cgroups.mount}`)];
};

/** Checks the free space for the agent's records, CRIU images and checkpoints. */
export const checkDisks: Check = ({ disks }) => {
  const describe = ({ path, freeBytes }: Facts['disks'][number]): string =>
    `${formatBytes(freeBytes)} free for ${path}`;
  const problems = disks
    .filter(({ freeBytes }) => freeBytes < LOW_FREE_BYTES)
    .map((disk) =>
      (disk.freeBytes < MIN_FREE_BYTES ? failed : warning)(
        `only ${describe(disk)}`,
        `Delete files or enlarge the file system. This command shows which one is full:\ndf -h ${disk.path}`,
      ),
    );
  return problems.length > 0 ? problems : [passed(disks.map(describe).join(', '))];
};

/** Checks that no account and no subordinate range has an ID that krg reserves for its own processes. */
export const checkReservedIds: Check = ({ idConflicts, isRootless }) => {
  if (isRootless) return [NOT_FOR_ROOTLESS];
  if (idConflicts === undefined) return [skipped('the name service did not answer')];
  const problems = idConflicts.map(({ type, id, owner, isSubordinate }) => {
    const account = type === 'UID' ? 'user' : 'group';
    const holder = isSubordinate ? `a subordinate range of ${owner}` : `the ${account} ${owner}`;
    return failed(
      `${holder} has the reserved ${type} ${id}, and so could kill or take over krg's helpers`,
      isSubordinate
        ? `Move the range in /etc/sub${type.toLowerCase()}. docs/admin/security.md lists the reserved IDs.`
        : `Give the ${account} another ${type}. docs/admin/security.md lists the reserved IDs.`,
    );
  });
  return problems.length > 0 ? problems : [passed("no account has one of krg's reserved IDs")];
};

/** Checks krg.toml. A machine without the file is not at fault: it has not joined a cluster yet. */
export const checkConfig: Check = ({ config, agent }) => {
  switch (config.state) {
    case 'valid':
      return [passed(`${config.file} is valid`)];
    case 'invalid':
      return [failedWith(config.error)];
    case 'denied':
      return [skipped(`only root can read ${config.file}`)];
    case 'missing':
      return agent.ok
        ? [
            failed(
              `${config.file} was deleted, so the agent cannot restart`,
              'Restore the file from a backup.',
            ),
          ]
        : [
            warning(
              `this machine is not in a cluster yet: ${config.file} does not exist`,
              'Run `krgadm init` to create a cluster, or `krgadm join` to join one. Without root, add --user.',
            ),
          ];
  }
};

/** Checks that the agent answers, and runs the installed version. */
export const checkAgent: Check = ({ agent, config, version, nodeId, isRootless, hasSystemd }) => {
  if (!agent.ok) return [config.state === 'missing' ? skipped('not in a cluster') : failedWith(agent.error)];
  const running = agent.value.find(({ id }) => id === nodeId)?.version ?? '';
  if (running === '' || running === version) return [passed(`krgd ${version} is running`)];
  const fix = hasSystemd && !isRootless ? 'Restart the agent:\nsystemctl restart krgd' : 'Restart krgd.';
  return [warning(`krgd ${running} is running, but ${version} is installed`, fix)];
};

/** Checks that the agent's ports belong to the agent, or are free for the agent. */
export const checkPorts: Check = ({ ports, config, agent }) => {
  if (ports.length === 0) return [skipped(`the ports are set in ${config.file}`)];
  // A stopped agent accepts connections without answering them. `checkAgent` reports such an agent.
  const mayBeAgent = agent.ok || agent.error.code === 'agent-timeout';
  const isForeign = ({ listener }: PortFacts): boolean =>
    listener === 'other' || (listener !== 'none' && !mayBeAgent);
  const problems = ports
    .filter(isForeign)
    .map(({ role, port, program, listener }) =>
      (role === 'agent' ? failed : warning)(
        `the ${role} port ${port} is taken by ${program ?? (listener === 'krg' ? 'another krgd' : 'another program')}`,
        `Stop that program${config.state === 'missing' ? ', or give krg other ports with --port' : ' and restart krgd'}. This command shows the program:\nss -ltnp 'sport = :${port}'`,
      ),
    );
  const describe = ({ role, port, listener }: PortFacts): string =>
    `the ${role} port ${port} is ${listener === 'none' ? 'free' : 'open'}`;
  return problems.length > 0 ? problems : [passed(ports.map(describe).join(', '))];
};

/** Checks the validity periods of this node's certificate and of the CA certificate. */
export const checkCertificates: Check = ({ certificates, config, nowMs }) => {
  if (certificates === undefined)
    return [
      skipped(config.state === 'missing' ? 'not in a cluster' : `the files are named in ${config.file}`),
    ];
  if (typeof certificates === 'string')
    return [
      failed(
        `this node's certificate or key cannot be used: ${certificates}`,
        `Correct the [tls] table of ${config.file}, or restore the files from a backup.`,
      ),
    ];
  const { node, authority } = certificates;
  const problems = [
    checkValidity("this node's certificate", node, nowMs, NODE_WARNING_MS, {
      soon: 'Make the CA node reachable, so that the agent can renew the certificate. `krgadm log` shows why renewal fails.',
      late: `If the clock is right, remove this node with \`krgadm nodes del --force\` on the CA node, delete ${config.file}, and join again.`,
    }),
    checkValidity("the cluster's CA certificate", authority, nowMs, AUTHORITY_WARNING_MS, {
      soon: 'Create a new cluster with `krgadm init` before then, and join every node to it.',
      late: 'If the clock is right, create a new cluster with `krgadm init`, and join every node to it.',
    }),
  ].flat();
  return problems.length > 0
    ? problems
    : [passed(`valid until ${formatUtc(node.toMs)} (node) and ${formatUtc(authority.toMs)} (CA)`)];
};

function checkValidity(
  subject: string,
  { fromMs, toMs }: Validity,
  nowMs: number,
  warningMs: number,
  fixes: { readonly soon: string; readonly late: string },
): Outcome[] {
  const clock = `this machine's clock reads ${formatUtc(nowMs)}`;
  if (nowMs < fromMs)
    return [failed(`${subject} is valid only from ${formatUtc(fromMs)}, and ${clock}`, CLOCK_FIX)];
  if (nowMs > toMs) return [failed(`${subject} expired on ${formatUtc(toMs)}, and ${clock}`, fixes.late)];
  return toMs - nowMs < warningMs
    ? [warning(`${subject} expires in ${formatAge(toMs - nowMs)}`, fixes.soon)]
    : [];
}
