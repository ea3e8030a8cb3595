// A lab (a virtual test cluster) that the test files of one Jest worker reuse one after another: three nodes
// with balancing off. Most test files need nothing else, and starting a new lab costs five seconds of CPU
// time.
import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { Lab, startLab } from './lab';
import { waitUntilConnected } from './node-client';

/** State that scripts/jest/cluster-environment.cjs preserves across the test files of one Jest worker. */
interface WorkerState {
  idle: { readonly name: string; readonly guardian: ChildProcess } | undefined;
  hasFailed: boolean;
  /** The number of labs started so far, used for unique names. */
  started: number;
}

interface NodeStatus {
  readonly state: string;
  readonly guests: number;
  readonly remoteCount: number;
  readonly admission: string;
}

const NODES = 3;
/**
 * The permanent processes of each node: the agent, and the init process of the PID namespace for migrated
 * processes.
 */
const SYSTEM_PROCESS_COUNT = 2;
const SYSTEM_PROCESS = /krgd --config|krg-init --mount-proc/;
/** The paths in a node's /run that belong to the lab, krg or CRIU. */
const SYSTEM_FILES = '/run/(krg|media|devices|boot_id|criu[.]kdat)(/.*)?';
const CLEANUP_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 50;
const { krgKept: workerState } = globalThis as unknown as { readonly krgKept: WorkerState };

/**
 * Returns the worker's shared lab, and starts the lab if necessary. Use this only in test files that leave
 * the settings and the nodes' own files unchanged; restarting agents is allowed.
 *
 * stop() kills the remaining processes, deletes the tests' files in /run and /dev/shm, and keeps the lab for
 * the next file. If a test has failed, or the lab does not return to its initial state, stop() really stops
 * the lab and the next file gets a new one.
 */
export async function sharedLab(): Promise<Lab> {
  const { idle } = workerState;
  Object.assign(workerState, { idle: undefined, hasFailed: false });
  if (idle !== undefined) {
    const lab = new SharedLab(idle.name, idle.guardian);
    lab.register();
    return lab;
  }
  const lab = new SharedLab(`krgt${process.pid}-shared-${(workerState.started += 1)}`);
  process.env['KRG_FAILPOINTS'] = '1'; // the lab passes KRG_* variables to its agents at every boot
  return startLab({ nodes: NODES }, lab);
}

class SharedLab extends Lab {
  protected override async end(): Promise<void> {
    const { name, guardian } = this;
    if (guardian === undefined || workerState.hasFailed) return super.end();
    const isIdle = await cleanUp(this).catch(() => false);
    if (isIdle) workerState.idle = { name, guardian };
    else await super.end();
  }
}

/**
 * Disarms all failpoints, disables balancing and kills all test processes. Returns whether the lab is back in
 * its initial state.
 */
async function cleanUp(lab: Lab): Promise<boolean> {
  for (let id = 1; id <= NODES; id++)
    await lab.exec(`n${id}`, ['find', '/run/krg/failpoints', '-mindepth', '1', '-delete']);
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
  for (const endMs = Date.now() + CLEANUP_TIMEOUT_MS; Date.now() < endMs; await sleep(POLL_INTERVAL_MS)) {
    const listed = await lab.output('n1', ['krgps', '--no-headers', '-o', 'pid,args']);
    const processes = listed.split('\n').filter((line) => !/ krgps --no-headers -o pid,args$/.test(line));
    const programs = processes.filter((line) => !SYSTEM_PROCESS.test(line));
    if (programs.length > 0)
      await lab.exec('n1', ['krgkill', '-KILL', ...programs.map((line) => line.trim().replace(/ .*/, ''))]);
    else if (processes.length === SYSTEM_PROCESS_COUNT * NODES && (await isIdle(lab))) {
      await deleteTestFiles(lab);
      await waitUntilConnected(lab, ['n1', 'n2', 'n3']);
      return true;
    }
  }
  return false;
}

// Throws if a test has left a mount behind.
async function deleteTestFiles(lab: Lab): Promise<void> {
  const find = ['find', '/run', '/dev/shm', '-xdev', '-mindepth', '1', '-regextype', 'posix-extended'];
  for (let id = 1; id <= NODES; id++)
    await lab.output(`n${id}`, [...find, '!', '-regex', SYSTEM_FILES, '-delete']);
}

async function isIdle(lab: Lab): Promise<boolean> {
  const nodes = JSON.parse(await lab.output('n1', ['krgadm', 'nodes', 'status', '--json'])) as NodeStatus[];
  const isFree = (node: NodeStatus): boolean =>
    node.state === 'online' && node.guests + node.remoteCount === 0 && node.admission === 'open';
  return nodes.length === NODES && nodes.every(isFree);
}
