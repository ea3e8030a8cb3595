// Starts the agent's child programs through the small helper krg-spawn (native/services/spawn/main.c). Forking the
// agent itself would block the event loop for 3 to 5 ms each time.
import { constants as files, openSync } from 'node:fs';
import type { ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { constants } from 'node:os';
import { join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { spawn, startByFork, STREAM_NAMES } from '../linux/child-process';
import type { Program, ProgramExit, ProgramOptions, StartProgram } from '../linux/child-process';
import { readStat } from '../linux/proc/proc';
import { FramedSocket } from './framed-socket';
import { describeExit, HelperRestarts, type CrashLog } from './helper-restarts';
import { decodeControl, encodeControl, type Spawned__Output } from '../wire/control';
import { FRAME, MAX_FRAME_BYTES, type Frame } from '../wire/frames';

const CHANNEL = 3; // krg-spawn's descriptor for the connection to the agent
const POLL_INTERVAL_MS = 50;
const SPAWN_TIMEOUT_MS = 20_000; // the executable may be on a busy disk

type Spawned = Omit<Spawned__Output, 'id'>;

/** A program from its spawn request until its exit. `pid` is 0 until the program has started. */
interface PendingSpawn {
  readonly spawned: (spawned: Spawned | undefined) => void;
  readonly ended: (end: ProgramExit) => void;
  pid: number;
}

/**
 * The client of krg-spawn. If the helper dies, the next request starts a new helper. During the backoff after
 * repeated crashes, the agent forks.
 */
export class Spawner {
  private link: FramedSocket | undefined;
  private server: ChildProcess | undefined;
  private readonly pending = new Map<number, PendingSpawn>();
  private readonly restarts: HelperRestarts;
  private lastId = 0;

  /** `spawnTimeoutMs` limits the time that krg-spawn may take to start one program. */
  constructor(
    private readonly nativeDirectory: string,
    private readonly spawnTimeoutMs = SPAWN_TIMEOUT_MS,
    log?: CrashLog,
  ) {
    this.restarts = new HelperRestarts('krg-spawn', log);
    this.link = this.open();
  }

  private open(): FramedSocket | undefined {
    if (this.restarts.remainingMs > 0) return undefined;
    const program = join(this.nativeDirectory, 'krg-spawn');
    const child = spawn(program, [], { stdio: ['ignore', 'ignore', 'ignore', 'pipe'] });
    // undefined if the agent is out of descriptors
    const channel = child.stdio?.[CHANNEL] as Socket | undefined;
    if (channel === undefined) return void child.on('error', () => undefined);
    const link = new FramedSocket(channel);
    this.server = child;
    link.on('frame', (frame) => this.handleFrame(frame));
    link.on('close', () => this.handleDisconnect(link));
    child.on('error', () => channel.destroy()).unref();
    child.once('exit', (code, signal) => code === 0 || this.restarts.recordCrash(describeExit(code, signal)));
    channel.unref();
    return link;
  }

  /**
   * Starts a program. Falls back to forking the agent if krg-spawn is unavailable or the request does not fit
   * in a frame, which can happen with a user's command line.
   */
  readonly start: StartProgram = async (program, args, options) => {
    const link = (this.link ??= this.open());
    const id = (this.lastId = (this.lastId + 1) % 2 ** 32);
    const request = encodeSpawn(id, program, args, options);
    if (link === undefined || request === undefined) return startByFork(program, args, options);
    const { promise: end, resolve: ended } = Promise.withResolvers<ProgramExit>();
    // setImmediate lets an agent that was itself stalled read a pending reply before the timeout takes
    // effect.
    const timer = setTimeout(() => setImmediate(() => this.killStuckServer(id)), this.spawnTimeoutMs);
    const spawned = await new Promise<Spawned | undefined>((resolve) => {
      this.pending.set(id, { spawned: resolve, ended, pid: 0 });
      link.send(FRAME.spawn, request);
    });
    clearTimeout(timer);
    if (spawned === undefined) return startByFork(program, args, options);
    if (spawned.pid === 0) throw startError(program, spawned.error);
    const kill = (signal: NodeJS.Signals): void =>
      void link.send(
        FRAME.childSignal,
        encodeControl('ChildSignal', { id, signal: constants.signals[signal] }),
      );
    const streams: (Socket | undefined)[] = [];
    try {
      for (const [stream, fd] of spawned.streamFds.entries()) streams.push(this.openStream(fd, stream === 0));
    } catch (error) {
      for (const stream of streams) stream?.destroy();
      kill('SIGKILL'); // without its streams, the program would appear to produce no output
      throw error;
    } finally {
      link.send(FRAME.pipesOpened, encodeControl('PipesOpened', { id }));
    }
    const [stdin, stdout, stderr] = streams;
    // Node.js does the same for a forked child. Nothing else closes the pipe if the caller never ends stdin.
    void end.then(() => stdin?.destroy());
    return { stdin, stdout, stderr, ended: end, kill } as Program;
  };

  // krg-spawn blocks until each program has started, which never happens on an unresponsive disk. Fails the
  // request with ETIMEDOUT and kills the helper.
  private killStuckServer(id: number): void {
    const pending = this.pending.get(id);
    if (pending?.pid !== 0) return;
    pending.spawned({ pid: 0, error: constants.errno.ETIMEDOUT, streamFds: [] });
    this.pending.delete(id);
    this.server?.kill('SIGKILL');
  }

  // Opens krg-spawn's end of a pipe through /proc. If the program has already exited, its stdin has no reader
  // (ENXIO) and a closed socket is returned. Its output can still be read.
  private openStream(fd: number, isInput: boolean): Socket | undefined {
    if (fd < 0) return undefined;
    const access = isInput ? files.O_WRONLY : files.O_RDONLY;
    try {
      const localFd = openSync(`/proc/${this.server?.pid ?? 0}/fd/${fd}`, access | files.O_NONBLOCK);
      return new Socket({ fd: localFd, readable: !isInput, writable: isInput });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENXIO') throw error;
      return new Socket().destroy();
    }
  }

  private handleFrame({ type, payload }: Frame): void {
    if (type === FRAME.spawned) {
      const spawned = decodeControl('Spawned', payload);
      const pending = this.pending.get(spawned.id);
      if (spawned.pid === 0) this.pending.delete(spawned.id);
      else if (pending !== undefined) pending.pid = spawned.pid;
      pending?.spawned(spawned);
    } else if (type === FRAME.childExit) {
      const { id, waitStatus } = decodeControl('ChildExit', payload);
      this.pending.get(id)?.ended(exitOf(waitStatus));
      this.pending.delete(id);
    }
  }

  // Programs keep running after krg-spawn dies, but their exit status is lost. Polls for each exit and
  // reports SIGKILL.
  private handleDisconnect(link: FramedSocket): void {
    if (this.link === link) this.link = undefined;
    for (const { pid, spawned, ended } of this.pending.values())
      if (pid === 0) spawned(undefined);
      else void pollUntilExited(pid).then(() => ended({ code: null, signal: 'SIGKILL' }));
    this.pending.clear();
  }

  /** Disconnects from krg-spawn. Programs that were already started keep running. */
  close(): void {
    this.link?.close();
  }
}

// Returns undefined if the request is too large, or if a string contains a NUL, which C cannot represent.
function encodeSpawn(
  id: number,
  program: string,
  args: readonly string[],
  { streams = [], environment = {}, ownSession }: ProgramOptions,
): Buffer | undefined {
  const argv = [program, ...args];
  const variables = Object.entries(environment).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${value}`],
  );
  if ([...argv, ...variables].some((text) => text.includes('\0'))) return undefined;
  const request = encodeControl('SpawnRequest', {
    id,
    args: argv,
    environment: variables,
    isPiped: STREAM_NAMES.map((name) => streams.includes(name)),
    ownSession: ownSession === true,
  });
  return request.length < MAX_FRAME_BYTES ? request : undefined;
}

function startError(program: string, errno: number): Error {
  const code = getSystemErrorName(-errno);
  return Object.assign(new Error(`spawn ${program} ${code}`), { code });
}

const SIGNALS = new Map(Object.entries(constants.signals).map(([name, number]) => [number, name]));

// Decodes a waitpid(2) status.
function exitOf(status: number): ProgramExit {
  const signal = status & 0x7f;
  if (signal === 0) return { code: (status >> 8) & 0xff, signal: null };
  return { code: null, signal: (SIGNALS.get(signal) ?? 'SIGKILL') as NodeJS.Signals };
}

async function pollUntilExited(pid: number): Promise<void> {
  let startTicks: number | undefined;
  const isAlive = (): boolean => {
    try {
      const current = readStat(pid)?.startTicks;
      return current !== undefined && current === (startTicks ??= current);
    } catch {
      return true; // the agent is out of descriptors, so the next poll decides
    }
  };
  while (isAlive()) await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
}
