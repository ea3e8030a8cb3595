// Starts or finds the guest namespace: one PID and mount namespace per node, in which all guests run. A guest
// is a process that migrated to this node. krg-init is PID 1 of the namespace, and the namespace outlives the
// agent.
import { randomUUID } from 'node:crypto';
import { openSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { guestRange, pidMax } from '../../../proto/pid';
import { replaceFile, tryReadFile } from '../daemon/replace-file';
import { spawn } from './child-process';
import { attempt, readProcLink, readStat, readStatus } from './proc/proc';
import { hasPid, identifyProcesses, refSuffix, type StartedProcess } from './proc/process-ref';

// 5 s in steps of 20 ms. On a loaded machine, the first start of unshare takes up to a second.
const START_TRIES = 250;

export interface GuestNamespace {
  /** The PID of krg-init in the agent's namespace, or 0 once krg-init has died. */
  readonly initPid: number;
  /** The PID of the `unshare` process that is krg-init's parent. */
  readonly unsharePid: number;
  /** The link target of /proc/PID/ns/pid, which identifies the processes in the namespace. */
  readonly pidNamespace: string;
  /** A command prefix that runs a command inside the namespace. */
  readonly commandPrefix: readonly string[];
}

/** Returns the environment variables for a new krg-init, given the namespace's `id`. */
type InitEnvironment = (id: string) => Record<string, string>;

/** The node's guest namespace, which a new namespace replaces after the death of krg-init. */
export class SupervisedNamespace implements GuestNamespace {
  private constructor(
    private current: GuestNamespace,
    private readonly open: () => Promise<GuestNamespace>,
    private readonly runDirectory: string,
  ) {}

  /** Finds the running guest namespace, or starts one. Rejects if krg-init does not start within 5 s. */
  static async open(
    runDirectory: string,
    nativeDirectory: string,
    node: number,
    environment: InitEnvironment,
  ): Promise<SupervisedNamespace> {
    const open = (): Promise<GuestNamespace> =>
      openGuestNamespace(runDirectory, nativeDirectory, node, environment);
    return new SupervisedNamespace(await open(), open, runDirectory);
  }

  /** A random text that differs for each krg-init, for the addresses of its sockets. */
  get id(): string {
    return tryReadFile(idFile(this.runDirectory)) ?? '';
  }

  /** Starts a new namespace if krg-init has died, and returns whether it did so. Calls must not overlap. */
  async restartIfDead(): Promise<boolean> {
    if (this.initPid !== 0) return false;
    this.current = await this.open();
    return true;
  }

  get initPid(): number {
    return this.current.initPid;
  }

  get unsharePid(): number {
    return this.current.unsharePid;
  }

  get pidNamespace(): string {
    return this.current.pidNamespace;
  }

  get commandPrefix(): readonly string[] {
    return this.current.commandPrefix;
  }
}

/**
 * How homefs learns of a guest's lock on a directory: through a BPF program (native/guests/init/flock-hook.h), through
 * the guest's seccomp filter (native/guests/init/flock-worker.h), or not at all.
 */
export type FlockDetection = 'hook' | 'filter' | 'none';

/** Returns the mechanism that the running krg-init offers. */
export function readFlockDetection(runDirectory: string): FlockDetection {
  const status = attempt(() => readFileSync(flockHookFile(runDirectory), 'latin1'));
  if (status === undefined) return 'none';
  return status === 'filter' ? status : 'hook';
}

function flockHookFile(runDirectory: string): string {
  return join(runDirectory, 'flock-hook');
}

function idFile(runDirectory: string): string {
  return join(runDirectory, 'guest.id');
}

async function openGuestNamespace(
  runDirectory: string,
  nativeDirectory: string,
  node: number,
  environment: InitEnvironment,
): Promise<GuestNamespace> {
  const pidFile = join(runDirectory, 'guest.pid');
  const running = inspectNamespace(readPid(pidFile), nativeDirectory);
  if (running !== undefined) return running;
  rmSync(pidFile, { force: true });
  const id = randomUUID();
  replaceFile(idFile(runDirectory), id);
  startInit(pidFile, join(nativeDirectory, 'krg-init'), node, environment(id));
  for (let attemptsLeft = START_TRIES; attemptsLeft > 0; attemptsLeft--) {
    const started = inspectNamespace(readPid(pidFile), nativeDirectory);
    if (started !== undefined) return started;
    await delay(20);
  }
  throw new Error('the guest namespace did not start: krg-init wrote no PID file');
}

function startInit(pidFile: string, init: string, node: number, variables: Record<string, string>): void {
  const range = guestRange(node);
  // Start at a random PID to make collisions unlikely. A program that ran here before the last reboot can
  // return with threads whose IDs came from this same range.
  const first = range.low + Math.floor((Math.random() * (range.high - range.low)) / 4);
  const unshare = ['--pid', '--mount', '--propagation', 'slave', '--fork', '--'];
  const options = [
    '--mount-proc',
    '--flock-hook',
    flockHookFile(dirname(pidFile)),
    '--kill-relay',
    '--pid-max',
    String(pidMax()),
    '--pids',
    `${range.low}:${range.high}`,
    '--first-pid',
    String(first),
    '--pid-file',
    pidFile,
  ];
  const env = { ...process.env, ...variables };
  // The namespace must outlive this agent, so krg-init is detached and shares no streams with the agent.
  spawn('unshare', [...unshare, init, ...options], { detached: true, stdio: 'ignore', cwd: '/', env })
    .on('error', () => undefined) // the caller reports the missing PID file
    .unref();
}

function readPid(file: string): number {
  return attempt(() => Number(readFileSync(file, 'latin1'))) ?? 0; // 0: not written yet
}

/** Returns the krg-init that an earlier agent has started, if that process still runs. */
export function findGuestInit(runDirectory: string): StartedProcess | undefined {
  const [init] = identifyProcesses([readPid(join(runDirectory, 'guest.pid'))].filter((pid) => pid > 0));
  return init !== undefined && isGuestInit(init.outerPid) ? init : undefined;
}

/** Returns the command prefix that enters the PID and mount namespaces of one of root's processes. */
export function enterNamespacesOf(nativeDirectory: string, process: StartedProcess): string[] {
  return [join(nativeDirectory, 'krg-nsenter'), `${process.outerPid}${refSuffix({ ...process, uid: 0 })}`];
}

/** Returns the guest namespace whose krg-init has the PID `outerPid`, or undefined for any other process. */
export function inspectNamespace(outerPid: number, nativeDirectory: string): GuestNamespace | undefined {
  const [init] = outerPid > 0 ? identifyProcesses([outerPid]) : [];
  if (init === undefined || !isGuestInit(outerPid)) return undefined;
  const pidNamespace = readProcLink(outerPid, 'ns/pid');
  // Never closed, so that no later namespace gets the inode number by which guests are recognized.
  const pinned = attempt(() => openSync(`/proc/${outerPid}/ns/pid`, 'r'));
  if (pidNamespace === undefined || pinned === undefined || !hasPid(init)) return undefined;
  return {
    get initPid() {
      return hasPid(init) ? outerPid : 0;
    },
    unsharePid: readStat(outerPid)?.ppid ?? 0,
    pidNamespace,
    commandPrefix: enterNamespacesOf(nativeDirectory, init),
  };
}

// The PID file can be stale, and a user can give any name to a program and create namespaces. Only root can
// create a PID namespace without also leaving the agent's user namespace.
function isGuestInit(outerPid: number): boolean {
  const isShared = (link: string): boolean => readProcLink(outerPid, link) === readProcLink('self', link);
  return (
    /\/krg-init/.test(readProcLink(outerPid, 'exe') ?? '') &&
    readStatus(outerPid)?.uid === 0 &&
    isShared('ns/user') &&
    !isShared('ns/pid')
  );
}
