// One job of the soak test, as seen by its user on the home node: the job's output, exit status and files.
import { join } from 'node:path';
import { readFileOrEmpty } from '../helpers/migration';
import type { TestProcess } from '../helpers/running';
import { checkRecords, record, type Violation } from './checks';
import type { SoakCluster } from './cluster';
import { formatJob, HOME, type JobSpec } from './plan';

const PYTHON = ['/usr/bin/python3', '-I', '-S'];
const FEED_INTERVAL_MS = 200;
const COMMAND_TIMEOUT_MS = 90_000;
/** The `ending` of a workload that exits on request. */
export const REQUESTED_EXIT = 'status 42';

// The job's parent, which gives the job pipes and a process group, prints its PID, and waits for it. With
// job control, the wait would need `-f`, which sometimes loops forever in bash 5.2 after the job has exited.
const PARENT = `exec 3< <(exec cat) 4> >(exec cat) 5> >(exec cat >&2)
  set -m
  (echo "PID $BASHPID"; exec "$@") <&3 >&4 2>&5 3<&- 4>&- 5>&- &
  exec 3<&- 4>&- 5>&- 2>/dev/null
  set +m
  wait $!`;

// A workload that forks short-lived programs. Its log is in /tmp, which never fills.
const SHELL_WORKLOAD = `trap 'end=1' TERM; i=0; exec 3>>"/tmp/$1.log"
  while [ -z "$end" ]; do
    sum=$(printf %s "$1:$i" | md5sum | cut -c1-8) && [ -n "$sum" ] || exit 98
    echo "$i $sum" >&3 || exit 98
    echo "$i $sum"; i=$((i + 1)); sleep 0.4
  done
  echo "END $i"; exit 42`;

/** A started job. */
export class Job {
  readonly tag: string;
  /** The PID in the lab. */
  pid = 0;
  /** The job's parent, or `krgadm attach` after a reboot of the home node. */
  #reader!: TestProcess;
  #isAttached = false;
  #peer: TestProcess | undefined;
  #feeder: NodeJS.Timeout | undefined;
  #fedRecords = 0;
  #readMessages = 0;

  constructor(
    private readonly cluster: SoakCluster,
    readonly spec: JobSpec,
    readonly number: number,
    readonly uid: number,
  ) {
    this.tag = `${spec.workload}-${number}`;
  }

  get title(): string {
    return `${formatJob(this.spec)} (PID ${this.pid})`;
  }

  async start(): Promise<void> {
    const { workload, survives, node } = this.spec;
    await this.#startPeer();
    const options = [...(survives ? ['--survive'] : []), ...(node === HOME ? ['--home'] : ['--node', node])];
    this.#follow(['bash', '-c', PARENT, 'bash', 'krgrun', ...options, ...this.#command()]);
    this.pid = Number((await this.#reader.waitForOutput(/^PID (\d+)\n/, COMMAND_TIMEOUT_MS))[1]);
    const feed = (): boolean => this.#reader.stdin.write(`${record(this.tag, this.#fedRecords++, true)}\n`);
    if (workload === 'pipe') this.#feeder = setInterval(feed, FEED_INTERVAL_MS).unref();
  }

  /** Connects to the streams of the job after krg has restarted the job on the rebooted home node. */
  async attach(): Promise<void> {
    await this.#startPeer();
    this.#isAttached = true;
    this.#follow(['krgadm', 'attach', String(this.pid)]);
  }

  #follow(argv: readonly string[]): void {
    const reader = (this.#reader = this.cluster.spawnAs(this.uid, argv));
    this.#readMessages = 0;
    reader.child.once('exit', () => {
      clearInterval(this.#feeder);
      reader.stdin.end();
    });
  }

  #command(): string[] {
    if (this.spec.workload === 'shell') return ['sh', '-c', SHELL_WORKLOAD, 'sh', this.tag];
    const pipeline = ['bash', '-o', 'pipefail', '-c', 'cat | "$@" | cat', 'bash'];
    return [...(this.spec.workload === 'pipe' ? pipeline : []), ...this.#python('run')];
  }

  #python(verb: string): string[] {
    return [...PYTHON, this.cluster.workloadsPath, verb, this.spec.workload, this.tag];
  }

  async #startPeer(): Promise<void> {
    if (this.spec.workload !== 'client' && this.spec.workload !== 'server') return;
    this.#peer = this.cluster.spawnAs(this.uid, this.#python('echo'));
    await this.#peer.waitForOutput(/ready/, COMMAND_TIMEOUT_MS);
  }

  /** How the job ended. Undefined until the job has exited and its output has ended. */
  get ending(): string | undefined {
    const { child, hasEnded } = this.#reader;
    if (!hasEnded || child.stdout?.readableEnded !== true || child.stderr?.readableEnded !== true)
      return undefined;
    return child.signalCode ?? `status ${child.exitCode}`;
  }

  get outputBytes(): number {
    return this.#reader.stdout.length;
  }

  /** Returns the complete lines that the job has written to stderr since the last call. */
  takeMessages(): string[] {
    const messages = this.#reader.stderr.split('\n').slice(this.#readMessages, -1);
    this.#readMessages += messages.length;
    return messages;
  }

  // After a reboot of the home node, the output resumes at the checkpoint, whose position is unknown here.
  #output(): { text: string; first: number; next: number; end: number | undefined } {
    const [, text = '', end] = /^(?:PID \d+\n)?(.*?)(?:END (\d+)\n)?$/s.exec(this.#reader.stdout) ?? [];
    const first = this.#isAttached ? parseInt(text, 10) || 0 : 0;
    return { text, first, next: first + text.split('\n').length - 1, end: end === undefined ? end : +end };
  }

  get recordCount(): number {
    const { first, next } = this.#output();
    return next - first;
  }

  checkOutput(): Violation[] {
    const { text, first, end } = this.#output();
    const isLong = this.spec.workload === 'pipe';
    const expectedEnd = isLong && end !== undefined ? this.#fedRecords : end;
    return checkRecords('output', text, { tag: this.tag, isLong, first, end: expectedEnd });
  }

  /** Checks the files of a job that has ended. A killed job may have written more than it confirmed. */
  async checkFiles(): Promise<Violation[]> {
    const { tag, cluster } = this;
    const { next: confirmed, end } = this.#output();
    const expected = { tag, isLong: true, confirmed, end };
    const read = (directory: string, suffix: string): string =>
      readFileOrEmpty(cluster.inspector.pathOn(HOME, join(directory, tag + suffix)));
    if (confirmed === 0) return [];
    switch (this.spec.workload) {
      case 'append':
        return checkRecords('log', read(cluster.dataDirectory, '.log'), expected);
      case 'shell':
        return checkRecords('log', read('/tmp', '.log'), { ...expected, isLong: false });
      case 'rename': {
        const text = read(cluster.dataDirectory, '.state');
        return checkRecords('file', text, { ...expected, isLong: false, first: parseInt(text, 10) || 0 });
      }
      case 'sqlite': {
        const dump = await cluster.spawnAs(this.uid, this.#python('dump')).result(COMMAND_TIMEOUT_MS);
        if (dump.code !== 0) return [{ kind: 'wrong bytes', detail: `database: ${dump.stderr}` }];
        return checkRecords('database', dump.stdout, expected);
      }
      default:
        return [];
    }
  }

  async requestExit(): Promise<void> {
    clearInterval(this.#feeder);
    if (this.spec.workload === 'pipe') this.#reader.stdin.end();
    else await this.cluster.spawnAs(this.uid, ['kill', String(this.pid)]).result(COMMAND_TIMEOUT_MS);
  }

  /** Stops the job's input and TCP peer, and deletes the job's files if the home node is running. */
  async dispose(): Promise<void> {
    clearInterval(this.#feeder);
    this.#peer?.stdin.end();
    const remove = ['sh', '-c', 'rm -f "$1".* "/tmp/$1".*', 'sh', this.tag];
    await this.cluster.spawnAs(this.uid, remove).result(COMMAND_TIMEOUT_MS);
  }
}
