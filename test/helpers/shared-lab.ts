// The lab that the test files of a worker have one after another: three nodes without balancing. Most files want
// no other, and to start one takes five seconds of CPU.
import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { Lab, startLab } from './lab';

/** What cluster-environment.cjs keeps from one file of a worker to the next. */
interface WorkerState {
  idle: { readonly name: string; readonly guardian: ChildProcess } | undefined;
  hasFailed: boolean;
  /** Labs that were started. */
  started: number;
}

interface NodeStatus {
  readonly state: string;
  readonly guests: number;
  readonly remoteCount: number;
  readonly admission: string;
}

const NODES = 3;
/** Of each node: the agent, and the namespace of its guests. */
const SYSTEM_PROCESS_COUNT = 2;
const SYSTEM_PROCESS = /dist\/agent\/main[.]js --config|krg-init --mount-proc/;
const CLEANUP_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 50;
const { krgKept: workerState } = globalThis as unknown as { readonly krgKept: WorkerState };

/**
 * For files that leave settings and the nodes' own files as they found them; agents may have begun anew. `stop` ends
 * what still runs there; if anything else is not as at first, or a test has failed, it stops the lab, and the next file
 * gets a new one.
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
  process.env['KRG_FAILPOINTS'] = '1'; // the lab passes variables of krg on to its agents, at every boot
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

/** Ends all programs, and what tests switched on; whether the lab is as a new one then. */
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
    else if (processes.length === SYSTEM_PROCESS_COUNT * NODES && (await isIdle(lab))) return true;
  }
  return false;
}

async function isIdle(lab: Lab): Promise<boolean> {
  const nodes = JSON.parse(await lab.output('n1', ['krgadm', 'nodes', 'status', '--json'])) as NodeStatus[];
  const isFree = (node: NodeStatus): boolean =>
    node.state === 'online' && node.guests + node.remoteCount === 0 && node.admission === 'open';
  return nodes.length === NODES && nodes.every(isFree);
}
