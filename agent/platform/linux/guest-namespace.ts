// The guest namespace: one PID and mount namespace per node in which all bodies live, under krg-init. It
// outlives the agent. The only file that knows namespaces.
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { guestRange, pidMax } from '../../../proto/pid';
import { spawn } from './child-process';
import { readProcLink, readStat } from './proc/proc';

const START_TRIES = 250; // x 20 ms = 5 s: the first start of unshare on a loaded machine takes up to a second

export interface GuestNamespace {
  /** PID of its init as the agent sees it. */
  readonly initPid: number;
  /** Link text of ns/pid, by which members are recognised. */
  readonly pidNamespace: string;
  /** What to put in front of a command line so that it runs inside. */
  readonly commandPrefix: readonly string[];
}

/** Finds the running guest namespace or starts one. Rejects with what went wrong when it does not come up. */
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
  // Programs that were here before the last boot come back with threads that were born here then.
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
  // Detached and without our streams: it must outlive this agent.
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
  // the number was given to somebody else
  if (!/\/krg-init/.test(readProcLink(initPid, 'exe') ?? '')) return undefined;
  const pidNamespace = readProcLink(initPid, 'ns/pid');
  if (pidNamespace === undefined || pidNamespace === readProcLink('self', 'ns/pid')) return undefined;
  return { initPid, pidNamespace, commandPrefix: [join(nativeDirectory, 'krg-nsenter'), String(initPid)] };
}
