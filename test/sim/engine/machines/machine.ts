// One simulated machine: its memory, and its processes, whose runnable threads share the CPUs equally. The
// machine has no clock, so callers pass the current simulation time as `nowUs`.
import type { Process } from './process';

export interface MachineShape {
  /** Default: 1. */
  readonly cpus?: number;
  /** Relative speed of one CPU. Default: 1. */
  readonly speed?: number;
  /** Default: 16 GiB. */
  readonly memoryBytes?: number;
  /** Bandwidth of the network card in each direction. Default: 10 Gbit/s. */
  readonly nicBytesPerS?: number;
}

/**
 * Remaining work below this many CPU seconds counts as done. The value absorbs floating-point error, and is
 * far below a microsecond.
 */
const EPSILON_SECONDS = 1e-9;
/** The fraction of time that a machine with overcommitted memory spends computing. Paging takes the rest. */
const THRASHING_SHARE = 0.1;

export class Machine {
  readonly cpus: number;
  readonly speed: number;
  readonly memoryBytes: number;
  readonly nicBytesPerS: number;
  readonly processes: Process[] = [];
  up = true;
  hasInteractiveUser = false;
  /** Memory used by something other than the simulated processes. Set by injected `memory` faults. */
  otherBytes = 0;
  usedBytes = 0;
  /** The current number of runnable threads. */
  runnable = 0;
  /**
   * Incremented by every change that could affect completion times. This invalidates the simulator's queued
   * FINISH events, which mark the predicted end of a process's CPU burst.
   */
  finishVersion = 0;

  private lastUs = 0;
  /**
   * Virtual time: the CPU seconds that a thread would have received if it had been runnable since the start.
   */
  private service = 0;
  private sampledUs = 0;
  private earliest: Process | undefined;

  constructor({ cpus = 1, speed = 1, memoryBytes = 16 * 2 ** 30, nicBytesPerS = 1.25e9 }: MachineShape) {
    this.cpus = cpus;
    this.speed = speed;
    this.memoryBytes = memoryBytes;
    this.nicBytesPerS = nicBytesPerS;
  }

  freeBytes(): number {
    return Math.max(0, this.memoryBytes - this.usedBytes - this.otherBytes);
  }

  /**
   * Models the kernel's memory pressure value (PSI `some avg10`), in percent. The value is 0 up to 95% memory
   * use, and rises linearly to 100 when memory is full.
   */
  pressure(): number {
    const used = (this.usedBytes + this.otherBytes) / this.memoryBytes;
    return Math.max(0, Math.min(100, (used - 0.95) * 2000));
  }

  /** The CPU seconds per second that each runnable thread currently receives. */
  rate(): number {
    const share = this.runnable > this.cpus ? this.cpus / this.runnable : 1;
    return this.usedBytes + this.otherBytes > this.memoryBytes ? share * THRASHING_SHARE : share;
  }

  /** Advances the machine's virtual time to `nowUs`. */
  advance(nowUs: number): void {
    const seconds = (nowUs - this.lastUs) / 1e6;
    this.lastUs = nowUs;
    if (this.runnable === 0 || seconds <= 0) return;
    this.service += seconds * this.rate();
  }

  /** Adds a process to the machine's memory, without running the process yet. */
  load(process: Process, nowUs: number): void {
    this.advance(nowUs);
    process.slot = this.processes.push(process) - 1;
    this.usedBytes += process.rssBytes;
    this.finishVersion += 1;
  }

  /** Removes a process from the machine's memory. The process must not be running. */
  unload(process: Process, nowUs: number): void {
    this.advance(nowUs);
    const last = this.processes.pop();
    if (last !== undefined && last !== process) {
      this.processes[process.slot] = last;
      last.slot = process.slot;
    }
    process.slot = -1;
    this.usedBytes -= process.rssBytes;
    this.finishVersion += 1;
  }

  /** Accounts for the memory of a frozen or paused copy of a process. A negative `bytes` releases memory. */
  reserve(bytes: number, nowUs: number): void {
    this.advance(nowUs);
    this.usedBytes += bytes;
    this.finishVersion += 1;
  }

  /** Removes all processes after a power loss. */
  clear(nowUs: number): void {
    this.advance(nowUs);
    this.processes.length = 0;
    this.usedBytes = 0;
    this.runnable = 0;
    this.earliest = undefined;
    this.finishVersion += 1;
  }

  run(process: Process, nowUs: number): void {
    this.advance(nowUs);
    process.state = 'running';
    process.serviceAtUpdate = this.service;
    process.runsFromUs = nowUs;
    this.runnable += process.threads;
    if (this.earliest !== undefined && this.endOf(process) < this.endOf(this.earliest))
      this.earliest = process;
    else if (this.runnable === process.threads) this.earliest = process;
    this.finishVersion += 1;
  }

  stop(process: Process, state: Process['state'], nowUs: number): void {
    this.advance(nowUs);
    this.updateAccounting(process);
    process.ranUs += nowUs - process.runsFromUs;
    process.state = state;
    this.runnable -= process.threads;
    if (this.earliest === process) this.earliest = undefined;
    this.finishVersion += 1;
  }

  /**
   * Returns the process that will exit or sleep next, and the time in whole microseconds. Returns undefined
   * if no process is running, or if all running processes run forever.
   */
  next(): { process: Process; atUs: number } | undefined {
    if (this.runnable === 0) return undefined;
    this.earliest ??= this.findEarliest();
    const process = this.earliest;
    if (process === undefined || process.segment === Infinity) return undefined;
    const seconds = Math.max(0, this.endOf(process) - this.service) / this.rate();
    return { process, atUs: this.lastUs + Math.ceil(seconds * 1e6) };
  }

  /** Whether the process has finished its current CPU burst, and so must now exit or sleep. */
  isDone(process: Process): boolean {
    return this.endOf(process) - this.service <= EPSILON_SECONDS;
  }

  /** Starts a new sampling period, and returns the start of the previous period in microseconds. */
  startSample(nowUs: number): number {
    this.advance(nowUs);
    const { sampledUs } = this;
    this.sampledUs = nowUs;
    return sampledUs;
  }

  /** Updates a running process's used and remaining CPU time to the machine's current virtual time. */
  updateAccounting(process: Process): void {
    if (process.state !== 'running') return;
    const used = (this.service - process.serviceAtUpdate) * process.threads;
    process.used += used;
    process.remaining -= used * this.speed;
    process.segment -= used * this.speed;
    process.serviceAtUpdate = this.service;
  }

  private endOf(process: Process): number {
    return process.serviceAtUpdate + process.segment / (process.threads * this.speed);
  }

  private findEarliest(): Process | undefined {
    let found: Process | undefined;
    for (const process of this.processes) {
      if (process.state === 'running' && (found === undefined || this.endOf(process) < this.endOf(found)))
        found = process;
    }
    return found;
  }
}
