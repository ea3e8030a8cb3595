// Has krg-spawn start programs (native/spawn/main.c): to fork an agent takes 3 to 5 ms, in which it does nothing else.
import { constants as files, openSync } from 'node:fs';
import type { ChildProcess } from 'node:child_process';
import { Socket } from 'node:net';
import { constants } from 'node:os';
import { join } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { spawn, startByFork, STREAM_NAMES } from '../linux/child-process';
import type { Program, ProgramExit, ProgramOptions, StartProgram } from '../linux/child-process';
import { bytesOf } from '../../../proto/byte-text';
import { readStat } from '../linux/proc/proc';
import { FramedSocket } from './framed-socket';
import { FRAME, MAX_FRAME_BYTES, readExit, type Frame } from './frames';

const CHANNEL = 3; // its descriptor in krg-spawn
const OWN_SESSION = 1 << STREAM_NAMES.length; // among the flags of SPAWN, above the streams
const NUL = Buffer.alloc(1);
const HEAD_BYTES = 9;
const MAX_ARGUMENTS = 0xffff;
const POLL_INTERVAL_MS = 50;
const SPAWN_TIMEOUT_MS = 20_000; // a program comes from a disk, which may be busy

/** What a SPAWNED says: `error` is an errno(3), `ends` are descriptors of krg-spawn, -1 for none. */
interface Spawned {
  readonly pid: number;
  readonly error: number;
  readonly streamFds: readonly number[];
}

/** A program that was asked for, until it has ended. */
interface PendingSpawn {
  readonly spawned: (spawned: Spawned | undefined) => void;
  readonly ended: (end: ProgramExit) => void;
  pid: number;
}

/** krg-spawn, which is started again when it has been killed. */
export class Spawner {
  private link: FramedSocket | undefined;
  private server: ChildProcess | undefined;
  private readonly pending = new Map<number, PendingSpawn>();
  private lastId = 0;

  /** `silentMs`: how long it may take to begin one program. */
  constructor(
    private readonly nativeDirectory: string,
    private readonly spawnTimeoutMs = SPAWN_TIMEOUT_MS,
  ) {
    this.link = this.open();
  }

  private open(): FramedSocket | undefined {
    const program = join(this.nativeDirectory, 'krg-spawn');
    const child = spawn(program, [], { stdio: ['ignore', 'ignore', 'ignore', 'pipe'] });
    const channel = child.stdio?.[CHANNEL] as Socket | undefined; // none where descriptors are used up
    if (channel === undefined) return void child.on('error', () => undefined);
    const link = new FramedSocket(channel);
    this.server = child;
    link.on('frame', (frame) => this.handleFrame(frame));
    link.on('close', () => this.handleDisconnect(link));
    child.on('error', () => channel.destroy()).unref();
    channel.unref();
    return link;
  }

  /** By a fork of this process where there is no krg-spawn, or too much to tell it, as a user's command line can be. */
  readonly start: StartProgram = async (program, args, options) => {
    const link = (this.link ??= this.open());
    const id = (this.lastId = (this.lastId + 1) % 2 ** 32);
    const request = encodeSpawn(id, program, args, options);
    if (link === undefined || request === undefined) return startByFork(program, args, options);
    let ended: (end: ProgramExit) => void = () => undefined;
    const end = new Promise<ProgramExit>((resolve) => (ended = resolve));
    // An agent that was held up itself hears first.
    const timer = setTimeout(() => setImmediate(() => this.killStuckServer(id)), this.spawnTimeoutMs);
    const spawned = await new Promise<Spawned | undefined>((resolve) => {
      this.pending.set(id, { spawned: resolve, ended, pid: 0 });
      link.send(FRAME.spawn, request);
    });
    clearTimeout(timer);
    if (spawned === undefined) return startByFork(program, args, options);
    if (spawned.pid === 0) throw startError(program, spawned.error);
    const kill = (signal: NodeJS.Signals): void =>
      void link.send(FRAME.signal, encodeUint32s(id, constants.signals[signal]));
    const ends: (Socket | undefined)[] = [];
    try {
      for (const [stream, fd] of spawned.streamFds.entries()) ends.push(this.openStream(fd, stream === 0));
    } catch (error) {
      for (const stream of ends) stream?.destroy();
      kill('SIGKILL'); // without its words it would seem to have said nothing
      throw error;
    } finally {
      link.send(FRAME.opened, encodeUint32s(id));
    }
    const [stdin, stdout, stderr] = ends;
    return { stdin, stdout, stderr, ended: end, kill } as Program;
  };

  // It waits for each program until that has begun, which on a disk that does not answer is never.
  private killStuckServer(id: number): void {
    const pending = this.pending.get(id);
    if (pending?.pid !== 0) return;
    pending.spawned({ pid: 0, error: constants.errno.ETIMEDOUT, streamFds: [] });
    this.pending.delete(id);
    this.server?.kill('SIGKILL');
  }

  // Who has ended already is nobody to write to, and may have left something to read.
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
    const id = payload.readUInt32LE(0);
    const pending = this.pending.get(id);
    if (type === FRAME.spawned) {
      const [pid = 0, error = 0, ...streamFds] = [4, 8, 12, 16, 20].map((at) => payload.readInt32LE(at));
      if (pid === 0) this.pending.delete(id);
      else if (pending !== undefined) pending.pid = pid;
      pending?.spawned({ pid, error, streamFds });
    } else if (type === FRAME.status) {
      this.pending.delete(id);
      pending?.ended(exitOf(readExit({ type, payload }).status));
    }
  }

  // Programs go on without krg-spawn; nobody can say any more how they end, but when.
  private handleDisconnect(link: FramedSocket): void {
    if (this.link === link) this.link = undefined;
    for (const { pid, spawned, ended } of this.pending.values())
      if (pid === 0) spawned(undefined);
      else void pollUntilExited(pid).then(() => ended({ code: null, signal: 'SIGKILL' }));
    this.pending.clear();
  }

  /** What was started goes on. */
  close(): void {
    this.link?.close();
  }
}

// Undefined: that cannot be told, or is none of a program's words (a NUL would make two of one).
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
  const texts = [...argv, ...variables];
  if (argv.length > MAX_ARGUMENTS || texts.some((text) => text.includes('\0'))) return undefined;
  const head = Buffer.alloc(HEAD_BYTES);
  const streamFlags = STREAM_NAMES.map((name, stream) => (streams.includes(name) ? 1 << stream : 0));
  head.writeUInt32LE(id, 0);
  head.writeUInt8(
    streamFlags.reduce((flags, flag) => flags | flag, ownSession === true ? OWN_SESSION : 0),
    4,
  );
  head.writeUInt16LE(argv.length, 5);
  head.writeUInt16LE(variables.length, 7);
  const request = Buffer.concat([head, ...texts.flatMap((text) => [bytesOf(text), NUL])]);
  return request.length < MAX_FRAME_BYTES ? request : undefined;
}

function encodeUint32s(...values: readonly number[]): Buffer {
  const bytes = Buffer.alloc(4 * values.length);
  values.forEach((value, index) => bytes.writeUInt32LE(value, 4 * index));
  return bytes;
}

function startError(program: string, errno: number): Error {
  const code = getSystemErrorName(-errno);
  return Object.assign(new Error(`spawn ${program} ${code}`), { code });
}

const SIGNALS = new Map(Object.entries(constants.signals).map(([name, number]) => [number, name]));

// Of a status as waitpid(2) gives it.
function exitOf(status: number): ProgramExit {
  const signal = status & 0x7f;
  if (signal === 0) return { code: (status >> 8) & 0xff, signal: null };
  return { code: null, signal: (SIGNALS.get(signal) ?? 'SIGKILL') as NodeJS.Signals };
}

async function pollUntilExited(pid: number): Promise<void> {
  const startTicks = readStat(pid)?.startTicks;
  const isAlive = (): boolean => startTicks !== undefined && readStat(pid)?.startTicks === startTicks;
  while (isAlive()) await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
}
