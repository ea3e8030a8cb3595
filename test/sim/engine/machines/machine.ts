// One simulated computer: memory, and processes that share its CPUs evenly (processor sharing). Every call
// says when it is.
import type { Process } from './process';

export interface MachineShape {
  /** CPUs; 1 unless said. */
  readonly cpus?: number;
  /** Speed of one CPU; 1 unless said. */
  readonly speed?: number;
  /** 16 GiB unless said. */
  readonly memoryBytes?: number;
  /** What its network card carries each way, in bytes a second; 10 Gbit/s unless said. */
  readonly nicBytesPerS?: number;
}

/** Work below this many CPU seconds is done: rounding of the arithmetic, far below a microsecond. */
const EPSILON_SECONDS = 1e-9;
/**
 * A machine that has promised more memory than it has spends this much of its time computing; the rest it
 * pages.
 */
const THRASHING_SHARE = 0.1;

export class Machine {
  readonly cpus: number;
  readonly speed: number;
  readonly memoryBytes: number;
  readonly nicBytesPerS: number;
  readonly processes: Process[] = [];
  up = true;
  hasInteractiveUser = false;
  /** Memory used by what is no process of ours, set by faults. */
  otherBytes = 0;
  usedBytes = 0;
  /** Runnable threads now. */
  runnable = 0;
  /** Grows with every change that could alter who ends when: an older FINISH event is void. */
  finishVersion = 0;

  private lastUs = 0;
  /** CPU seconds a thread has been given since the start. */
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
   * What the kernel would call `some avg10` of memory pressure, in percent: none until 95 % are used, all
   * when there is no more.
   */
  pressure(): number {
    const used = (this.usedBytes + this.otherBytes) / this.memoryBytes;
    return Math.max(0, Math.min(100, (used - 0.95) * 2000));
  }

  /** CPU seconds a thread gets in a second now. */
  rate(): number {
    const share = this.runnable > this.cpus ? this.cpus / this.runnable : 1;
    return this.usedBytes + this.otherBytes > this.memoryBytes ? share * THRASHING_SHARE : share;
  }

  /** Lets time pass. */
  advance(nowUs: number): void {
    const seconds = (nowUs - this.lastUs) / 1e6;
    this.lastUs = nowUs;
    if (this.runnable === 0 || seconds <= 0) return;
    this.service += seconds * this.rate();
  }

  /** Takes a process into memory, not yet running. */
  load(process: Process, nowUs: number): void {
    this.advance(nowUs);
    process.slot = this.processes.push(process) - 1;
    this.usedBytes += process.rssBytes;
    this.finishVersion += 1;
  }

  /** Takes a process out of memory; it must not be running. */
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

  /** Memory that a copy takes which does not run; negative: gives back. */
  reserve(bytes: number, nowUs: number): void {
    this.advance(nowUs);
    this.usedBytes += bytes;
    this.finishVersion += 1;
  }

  /** Its memory is empty: it lost power. */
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
   * The process that ends or sleeps next, and when, in whole microseconds; undefined when nothing runs or
   * nothing ever ends.
   */
  next(): { process: Process; atUs: number } | undefined {
    if (this.runnable === 0) return undefined;
    this.earliest ??= this.findEarliest();
    const process = this.earliest;
    if (process === undefined || process.segment === Infinity) return undefined;
    const seconds = Math.max(0, this.endOf(process) - this.service) / this.rate();
    return { process, atUs: this.lastUs + Math.ceil(seconds * 1e6) };
  }

  /** Whether what was due is done by now. */
  isDone(process: Process): boolean {
    return this.endOf(process) - this.service <= EPSILON_SECONDS;
  }

  /** Begins a sample; when the last one began, in microseconds. */
  startSample(nowUs: number): number {
    this.advance(nowUs);
    const { sampledUs } = this;
    this.sampledUs = nowUs;
    return sampledUs;
  }

  /** Brings one process's figures up to date. */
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
