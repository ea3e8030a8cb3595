// Test harness for krg-pages, the program that transfers CRIU images and memory between nodes. The harness
// performs a post-copy migration step by step, in place of the agents. A fixture on n1 is frozen, dumped
// without its large mappings, and restored on n2. `krg-pages serve` on n1 then sends the missing memory to
// `krg-pages fetch` on n2.
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { defaults } from '../../agent/platform/config/defaults';
import { clearLazyFlags } from '../../agent/platform/criu/image-pagemaps';
import { decodeControl, encodeControl, type ServeStats } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import type { Lab } from './lab';
import { waitForFileLine, eventually } from './migration';
import type { NodeShell } from './node-shell';
import type { TestProcess } from './running';

const ROOT = join(__dirname, '../..');
const NATIVE = join(ROOT, 'native/build');
const CRIU = existsSync(join(ROOT, 'dist/criu-command'))
  ? readFileSync(join(ROOT, 'dist/criu-command'), 'utf8').trim()
  : defaults.criu.command;
const CGROUPS = '/sys/fs/cgroup/unified';
const ENDPOINTS = '/run/endpoints';
const MIN_MAPPING_BYTES = 1 << 20; // smaller mappings stay in the CRIU images
const FRAME_TIMEOUT_MS = 30_000;

/**
 * A shell command that opens port 7700 on a node without an agent. krg-dispatch finds no agent on descriptor
 * 0 and exits, which leaves its router running.
 */
export const OPEN_PORT = `NODE_CHANNEL_FD=0 ${NATIVE}/krg-dispatch ${ENDPOINTS} 0.0.0.0 7700 </dev/null`;

/** Returns a shell command that starts krg-pages. `role` is `serve` or `fetch`. */
export function startPages(role: string, id: string): string {
  return `KRG_ADDRESS=${pagesAddress(role, id)} ${NATIVE}/krg-pages ${role} ${id}`;
}

function pagesAddress(role: string, id: string): string {
  return `krg-pages-${role}-${id}`.padEnd(107, '.');
}

/** A control connection to one krg-pages process, like the connection that an agent holds. */
export class PagesEndpoint {
  private constructor(
    readonly node: string,
    private readonly bridge: TestProcess,
  ) {}

  static async connect(lab: Lab, node: string, role: string, id: string): Promise<PagesEndpoint> {
    const bridge = lab.spawn(node, ['node', join(__dirname, 'pages-bridge.cjs'), pagesAddress(role, id)]);
    await bridge.waitForOutput(/^connected$/m);
    return new PagesEndpoint(node, bridge);
  }

  send(type: number, payload?: Buffer): void {
    this.bridge.stdin.write(`${type} ${payload?.toString('hex') ?? ''}\n`);
  }

  /**
   * Waits for the first frame of `type` and returns its payload. With `fresh`, ignores frames received before
   * this call. Rejects if krg-pages fails or closes the connection.
   */
  async waitForFrame(type: number, options: { fresh?: boolean; timeoutMs?: number } = {}): Promise<Buffer> {
    const from = options.fresh === true ? this.bridge.stdout.length : 0;
    const pattern = new RegExp(`^${type} (.*)\n`, 'm');
    const text = await eventually(
      () => Promise.resolve(this.bridge.stdout.slice(from)),
      (output) => pattern.test(output) || new RegExp(`^${FRAME.fatal} |^closed`, 'm').test(output),
      options.timeoutMs ?? FRAME_TIMEOUT_MS,
    );
    const match = pattern.exec(text);
    if (match === null) throw new Error(`krg-pages in ${this.node} ended: ${this.failure}`);
    return Buffer.from(match[1] ?? '', 'hex');
  }

  hasReceived(type: number): boolean {
    return new RegExp(`^${type} `, 'm').test(this.bridge.stdout);
  }

  get failure(): string {
    const hex = new RegExp(`^${FRAME.fatal} (.*)$`, 'm').exec(this.bridge.stdout)?.[1];
    return hex === undefined ? '' : decodeControl('Failure', Buffer.from(hex, 'hex')).reason;
  }

  async waitForClose(): Promise<void> {
    await this.bridge.waitForOutput(/^closed$/m, FRAME_TIMEOUT_MS);
  }

  /** Closes the control connection, as if the agent had died. krg-pages keeps running. */
  disconnect(): void {
    this.bridge.stdin.end();
  }
}

let transfers = 0;

/**
 * One migration from n1 to n2. The usual order of calls is startFixture(), connect(), dump(), restore(),
 * waitForCompletion() and finish().
 */
export class Transfer {
  readonly id = `${process.pid}.${++transfers}.1`;
  readonly directory: string;
  pid = 0;
  /** A prefix, such as variable assignments, for the commands that start krg-pages and CRIU on the source. */
  environment = '';
  serve!: PagesEndpoint;
  fetch!: PagesEndpoint;
  private readonly images: string;

  constructor(
    readonly lab: Lab,
    private readonly shells: readonly [NodeShell, NodeShell],
    scratch: string,
  ) {
    this.directory = join(scratch, this.id);
    this.images = join(this.directory, 'source');
    mkdirSync(join(this.directory, 'target'), { recursive: true });
    mkdirSync(this.images);
  }

  get source(): NodeShell {
    return this.shells[0];
  }
  get target(): NodeShell {
    return this.shells[1];
  }
  get output(): string {
    return readFileSync(join(this.directory, 'out'), 'utf8');
  }
  get imageBytes(): number {
    return readdirSync(this.images)
      .map((name) => statSync(join(this.images, name)).size)
      .reduce((a, b) => a + b, 0);
  }
  cgroup(side: 'source' | 'target'): string {
    // krg-pages accepts only the cgroup that the ID names, without the ID's last number.
    return `${CGROUPS}/${side === 'source' ? `pages-source-${this.id}` : this.id.replace(/\.1$/, '')}`;
  }

  /** Starts test/fixtures/lazy.c on n1, and waits until the fixture has filled its memory. */
  async startFixture(program: string, mode: string, mib: number, contents: string): Promise<void> {
    const group = this.cgroup('source');
    const script = `echo $$ >${group}/cgroup.procs; echo $$ >${this.directory}/pid; exec ${program} ${mode} ${mib} ${contents}`;
    await this.source.run(
      `mkdir ${group}; setsid sh -c '${script}' </dev/null >${this.directory}/out 2>&1 &`,
    );
    this.pid = Number(await waitForFileLine(join(this.directory, 'pid')));
    await this.waitForOutput(/^ready$/m);
  }

  async waitForOutput(pattern: RegExp, timeoutMs = 60_000): Promise<void> {
    await eventually(
      () => Promise.resolve(this.output),
      (output) => pattern.test(output),
      timeoutMs,
    );
  }

  /**
   * Starts krg-pages on both nodes and connects the two. `before` runs when the target is listening,
   * but before the source connects.
   */
  async connect(before?: (token: Buffer) => Promise<unknown>): Promise<void> {
    const token = randomBytes(32);
    await Promise.all([
      this.source.run(`${this.environment} ${startPages('serve', this.id)}`),
      this.target.run(startPages('fetch', this.id)),
    ]);
    await this.reconnect();
    this.fetch.send(
      FRAME.listen,
      encodeControl('PagesListen', {
        transport: { token, endpoints: ENDPOINTS },
        directory: `${this.directory}/target`,
      }),
    );
    await this.fetch.waitForFrame(FRAME.listening);
    await before?.(token);
    const transport = { token, address: { host: '10.77.0.2', port: 7700 } };
    this.serve.send(FRAME.connect, encodeControl('PagesConnect', { transport }));
  }

  /**
   * Freezes the fixture and dumps it without its large anonymous mappings, which krg-pages transfers later.
   * Returns the address ranges of those mappings.
   */
  async dump(): Promise<string[]> {
    const group = this.cgroup('source');
    await this.source.run(
      `echo 1 >${group}/cgroup.freeze; until grep -q 'frozen 1' ${group}/cgroup.events; do :; done`,
    );
    const maps = await this.source.run(`cat /proc/${this.pid}/maps`);
    const ranges = [...maps.matchAll(/^([0-9a-f]+)-([0-9a-f]+) rw-p 00000000 00:00 0 *(\[heap\])?$/gm)]
      .filter(
        ([, start = '', end = '']) =>
          Number.parseInt(end, 16) - Number.parseInt(start, 16) >= MIN_MAPPING_BYTES,
      )
      .map(([, start = '', end = '']) => `${start}-${end}`);
    writeFileSync(join(this.directory, 'skip'), ranges.map((range) => `${this.pid} ${range}\n`).join(''));
    const startTicks = Number(await this.source.run(`cut -d' ' -f22 /proc/${this.pid}/stat`));
    this.serve.send(
      FRAME.memory,
      encodeControl('PagesMemory', {
        processes: [{ pid: this.pid, outerPid: this.pid, startTicks, uid: 0 }],
      }),
    );
    await this.serve.waitForFrame(FRAME.opened);
    this.serve.send(FRAME.images, encodeControl('PagesImages', { directory: this.images, isFinal: false }));
    const status = await this.source.run(
      `${this.environment} LD_PRELOAD=${NATIVE}/krg-skip.so KRG_SKIP=${this.directory}/skip ${CRIU} dump -t ${this.pid} -D ${this.images} -o dump.log -v2 ` +
        `--shell-job --leave-running --freeze-cgroup ${group} --manage-cgroups=ignore; echo $?`,
    );
    if (status !== '0')
      throw new Error(`dump: ${readFileSync(join(this.images, 'dump.log'), 'utf8').slice(-2000)}`);
    clearLazyFlags(this.images);
    this.serve.send(FRAME.images, encodeControl('PagesImages', { directory: this.images, isFinal: true }));
    return ranges;
  }

  /**
   * Restores the fixture on n2, and resolves when CRIU has resumed the process. If `release` (the path of a
   * FIFO) is given, CRIU keeps the restored process paused until the test writes to or closes the FIFO.
   */
  async restore(ranges: readonly string[], release?: string): Promise<void> {
    const group = this.cgroup('target');
    await this.target.run(`mkdir ${group}`);
    const missing = ranges.map((range) => {
      const [start = NaN, end = NaN] = range.split('-').map((hex) => Number.parseInt(hex, 16));
      return { pid: this.pid, start, end };
    });
    this.fetch.send(FRAME.expect, encodeControl('PagesExpect', { ranges: missing, cgroup: group }));
    await this.fetch.waitForFrame(FRAME.imagesReceived);
    const hold = join(this.directory, 'hold');
    writeFileSync(
      hold,
      `#!/bin/sh\n[ $CRTOOLS_SCRIPT_ACTION != post-restore ] || { echo >${hold}ing; read -r _ <${release}; }\n`,
      { mode: 0o755 },
    );
    const status = await this.target.run(
      `sh -c 'echo $$ >${group}/cgroup.procs; cd ${this.directory}/target; exec ${CRIU} restore --lazy-pages -D . -W . ` +
        `-o restore.log -v4 -d --shell-job --manage-cgroups=ignore ${release === undefined ? '' : `--action-script ${hold}`}'; echo $?`,
    );
    if (status !== '0')
      throw new Error(
        `restore: ${readFileSync(join(this.directory, 'target/restore.log'), 'utf8').slice(-2000)}`,
      );
  }

  /** Waits until CRIU has restored the fixture and is keeping it paused (see `release` in restore()). */
  async waitUntilPaused(): Promise<void> {
    await eventually(
      () => Promise.resolve(existsSync(join(this.directory, 'holding'))),
      (exists) => exists,
    );
  }

  /** Sends a signal to the restored fixture on n2. */
  async sendSignal(signal: string): Promise<void> {
    await this.target.run(`kill -${signal} ${this.pid}`);
  }

  /** Returns whether the restored fixture still has its memory. Init may take a while to reap a zombie. */
  async isAlive(): Promise<boolean> {
    return (await this.target.run(`test -e /proc/${this.pid}/exe && echo yes`)) === 'yes';
  }

  async waitForCompletion(): Promise<ServeStats & { isAbandoned: boolean }> {
    await this.fetch.waitForFrame(FRAME.complete, { timeoutMs: 60_000 });
    const { isAbandoned, stats } = decodeControl(
      'PagesComplete',
      await this.serve.waitForFrame(FRAME.complete),
    );
    return { ...(stats as ServeStats), isAbandoned };
  }

  /** Opens new control connections to both krg-pages processes, as restarted agents would. */
  async reconnect(): Promise<void> {
    [this.serve, this.fetch] = await Promise.all([
      PagesEndpoint.connect(this.lab, 'n1', 'serve', this.id),
      PagesEndpoint.connect(this.lab, 'n2', 'fetch', this.id),
    ]);
  }

  /** Shuts down both krg-pages processes, and kills the original and the restored fixture. */
  async finish(): Promise<void> {
    for (const end of [this.serve, this.fetch]) end.send(FRAME.shutdown);
    await Promise.all([this.serve.waitForClose(), this.fetch.waitForClose()]);
    await this.clear();
  }

  /** Kills the original and the restored fixture, and removes their cgroups. */
  async clear(): Promise<void> {
    const remove = (group: string): string =>
      `test ! -d ${group} || { echo 1 >${group}/cgroup.kill; until rmdir ${group}; do :; done; }`;
    await Promise.all([
      this.source.run(remove(this.cgroup('source'))),
      this.target.run(remove(this.cgroup('target'))),
    ]);
  }
}
