// Starts or finds the guest namespace: one PID and mount namespace per node, in which all guests run. A guest
// is a process that migrated to this node. krg-init is PID 1 of the namespace, and the namespace outlives the
// agent.
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { guestRange, pidMax } from '../../../proto/pid';
import { spawn } from './child-process';
import { readProcLink, readStat } from './proc/proc';

// 5 s in steps of 20 ms. On a loaded machine, the first start of unshare takes up to a second.
const START_TRIES = 250;

export interface GuestNamespace {
  /** The PID of krg-init in the agent's namespace. */
  readonly initPid: number;
  /** The link target of /proc/PID/ns/pid, which identifies the processes in the namespace. */
  readonly pidNamespace: string;
  /** A command prefix that runs a command inside the namespace. */
  readonly commandPrefix: readonly string[];
}

/**
 * Finds the running guest namespace, or starts a new namespace. Rejects if krg-init does not start within 5
 * s.
 */
export async function openGuestNamespace(
  runDirectory: string,
  nativeDirectory: string,
  node: number,
): Promise<GuestNamespace> {
  const pidFile = join(runDirectory, 'guest.pid');
  const running = inspectNamespace(readPid(pidFile), nativeDirectory);
  if (running !== undefined) return running;
  rmSync(pidFile, { force: true });
  startInit(pidFile, join(nativeDirectory, 'krg-init'), node);
  for (let attemptsLeft = START_TRIES; attemptsLeft > 0; attemptsLeft--) {
    const started = inspectNamespace(readPid(pidFile), nativeDirectory);
    if (started !== undefined) return started;
    await delay(20);
  }
  throw new Error('the guest namespace did not start: krg-init wrote no PID file');
}

function startInit(pidFile: string, init: string, node: number): void {
  const range = guestRange(node);
  // Start at a random PID to make collisions unlikely. A program that ran here before the last reboot can
  // return with threads whose IDs came from this same range.
  const first = range.low + Math.floor((Math.random() * (range.high - range.low)) / 4);
  const unshare = ['--pid', '--mount', '--propagation', 'slave', '--fork', '--'];
  const options = [
    '--mount-proc',
    '--pid-max',
    String(pidMax()),
    '--pids',
    `${range.low}:${range.high}`,
    '--first-pid',
    String(first),
    '--pid-file',
    pidFile,
  ];
  // The namespace must outlive this agent, so krg-init is detached and shares no streams with the agent.
  spawn('unshare', [...unshare, init, ...options], { detached: true, stdio: 'ignore', cwd: '/' }).unref();
}

function readPid(file: string): number {
  try {
    return Number(readFileSync(file, 'latin1'));
  } catch {
    return 0; // not written yet
  }
}

function inspectNamespace(initPid: number, nativeDirectory: string): GuestNamespace | undefined {
  if (!(initPid > 0) || readStat(initPid)?.state === 'Z') return undefined;
  // The PID may have been reused by another process.
  if (!/\/krg-init/.test(readProcLink(initPid, 'exe') ?? '')) return undefined;
  const pidNamespace = readProcLink(initPid, 'ns/pid');
  if (pidNamespace === undefined || pidNamespace === readProcLink('self', 'ns/pid')) return undefined;
  return { initPid, pidNamespace, commandPrefix: [join(nativeDirectory, 'krg-nsenter'), String(initPid)] };
}
