// What ties a unit to processes outside it so that it cannot go without them: memory and nameless files that
// both use, tracing.
import { textOf } from '../../proto/byte-text';
import { refusal, type Refusal } from '../../proto/errors';
import { descriptorName, directionOf, fileName, isRegular, writesAtEnd } from './plan-descriptors';
import { type HeldFd } from '../native/channel';
import type { NodeProcess } from '../linux/process-table';
import type { UserFiles } from '../native/user-files';
import { Turn } from '../daemon/turn';
import { listTasks, parseMaps, readFdLinks, readTracer, type ProcFd, type ProcMap } from '../linux/proc/proc';

const KERNEL_THREAD = 0x00200000; // PF_KTHREAD: has neither memory nor files
const MOST_AT_ONCE = 200; // processes whose mappings are asked for
const MOST_MAPS_BYTES = 1 << 20; // of one
// cannot be opened again by path: it travels in the images, as a copy
const NAMELESS = /^\/memfd:|^\/.* \(deleted\)$/;
const IN_MEMORY = /^\/(memfd:|dev\/zero )/;
const OUTPUTS: ReadonlySet<number> = new Set([1, 2]); // standard output and error

/** What of a unit can tie it. */
export interface Unit {
  readonly members: readonly NodeProcess[];
  readonly held: readonly HeldFd[];
  readonly maps: readonly ProcMap[];
}

/**
 * What all processes share and trace at one moment; read when first asked for, and once for a whole listing.
 */
export class OutsideTies {
  private tracees: Promise<ReadonlyMap<number, NodeProcess>> | undefined;
  private shared: Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> | undefined;

  constructor(
    private readonly processes: readonly NodeProcess[],
    private readonly files: UserFiles,
  ) {}

  private async ofEach<T>(read: (process: NodeProcess) => T): Promise<(readonly [NodeProcess, T])[]> {
    const found: (readonly [NodeProcess, T])[] = [];
    const turn = new Turn();
    for (const other of this.processes) {
      if (!isLookedAt(other)) continue;
      found.push([other, read(other)]);
      await turn.pause();
    }
    return found;
  }

  /** By the number of the thread that traces them. */
  traced(): Promise<ReadonlyMap<number, NodeProcess>> {
    return (this.tracees ??= this.ofEach(({ hostPid }) => readTracer(hostPid)).then(
      (all) => new Map(all.filter(([, tracer]) => tracer !== 0).map(([tracee, tracer]) => [tracer, tracee])),
    ));
  }

  /** The mappings of each process that others may have too. */
  sharedMaps(): Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> {
    return (this.shared ??= this.readShared());
  }

  // Of one whose memory cannot be looked at: none.
  private async readShared(): Promise<ReadonlyMap<NodeProcess, readonly ProcMap[]>> {
    const all = this.processes.filter(isLookedAt);
    const unknown = all.filter((other) => !known.has(other));
    const turn = new Turn();
    for (let at = 0; at < unknown.length; at += MOST_AT_ONCE) {
      const some = unknown.slice(at, at + MOST_AT_ONCE);
      const texts = await this.files.memory.read('shared', some, MOST_MAPS_BYTES);
      for (const [index, process] of some.entries()) {
        known.set(process, parseMaps(textOf(texts[index] ?? Buffer.alloc(0)), process.hostPid));
        await turn.pause();
      }
    }
    return new Map(all.map((other) => [other, known.get(other) ?? []]));
  }

  /** Nameless files that processes outside the unit have open; of one that cannot be looked at, none. */
  async namelessOutside(unit: ReadonlySet<number>): Promise<(readonly [NodeProcess, ProcFd])[]> {
    const holders = await this.ofEach(
      ({ hostPid }) => !unit.has(hostPid) && readFdLinks(hostPid).some(({ link }) => NAMELESS.test(link)),
    );
    const found: (readonly [NodeProcess, ProcFd])[] = [];
    for (const [holder] of holders.filter(([, holds]) => holds)) {
      const files = await this.files.descriptors([holder.hostPid]);
      const fds = 'open' in files ? files.open.flat() : [];
      found.push(...fds.filter(({ link }) => NAMELESS.test(link)).map((fd) => [holder, fd] as const));
    }
    return found;
  }
}

// The agent has a great many mappings, none of them in common.
function isLookedAt({ stat, hostPid }: NodeProcess): boolean {
  return (stat.flags & KERNEL_THREAD) === 0 && hostPid !== process.pid;
}

// A process that has not run since has the same mappings as then.
const known = new WeakMap<NodeProcess, readonly ProcMap[]>();

/** Why the unit cannot leave the processes outside it; undefined when nothing ties it to them. */
export async function tiesReason(unit: Unit, outsideTies: OutsideTies): Promise<Refusal | undefined> {
  const hostPids = new Set(unit.members.map((member) => member.hostPid));
  return (
    (await tracerReason(hostPids, outsideTies)) ??
    (await memoryReason(unit.maps.filter(isShared), hostPids, outsideTies)) ??
    (await namelessFileReason(unit.held, hostPids, outsideTies))
  );
}

async function tracerReason(
  unit: ReadonlySet<number>,
  outsideTies: OutsideTies,
): Promise<Refusal | undefined> {
  const traced = await outsideTies.traced();
  if (traced.size === 0) return undefined;
  const threads = new Set([...unit].flatMap(listTasks));
  const tracee = [...traced].find(
    ([tracer, process]) => threads.has(tracer) && !unit.has(process.hostPid),
  )?.[1];
  return tracee === undefined
    ? undefined
    : refusal('traces-other-process', { other: tracee.pid, comm: tracee.stat.comm });
}

// Both only reading is harmless: each has the same bytes for ever.
async function memoryReason(
  maps: readonly ProcMap[],
  unit: ReadonlySet<number>,
  outsideTies: OutsideTies,
): Promise<Refusal | undefined> {
  if (maps.length === 0) return undefined;
  const shared = new Map(maps.map((map) => [`${map.dev}:${map.inode}`, false]));
  for (const map of maps) if (map.perms[1] === 'w') shared.set(`${map.dev}:${map.inode}`, true);
  for (const [other, theirs] of await outsideTies.sharedMaps()) {
    if (unit.has(other.hostPid)) continue;
    const common = theirs.find((map) =>
      isWritten(shared.get(`${map.dev}:${map.inode}`), map.perms[1] === 'w'),
    );
    if (common !== undefined)
      return refusal('shared-memory', {
        path: common.path || 'anonymous',
        other: other.pid,
        comm: other.stat.comm,
      });
  }
  return undefined;
}

function isShared(map: ProcMap): boolean {
  return map.perms[3] === 's' && map.inode !== 0;
}

function isWritten(byUs: boolean | undefined, byThem: boolean): boolean {
  return byUs !== undefined && (byUs || byThem);
}

/**
 * Descriptors ("pid:fd") of files without a name through which a unit tells processes outside what it has to say, as jobs of
 * GNU parallel do: its standard output or error, written at the end only, and read and mapped by no member.
 */
export async function outputFiles(
  { members, held, maps }: Unit,
  outsideTies: OutsideTies,
): Promise<ReadonlySet<string>> {
  const nameless = held.filter(({ fd }) => isNameless(fd) && !IN_MEMORY.test(fd.link));
  const mapped = new Set(maps.map(({ path }) => path));
  const isOther = ({ fd }: HeldFd): boolean => !writesAtEnd(fd) || mapped.has(fd.link);
  const others = new Set(nameless.filter(isOther).map(({ fd }) => fileName(fd)));
  const outputs = nameless.filter(({ fd }) => OUTPUTS.has(fd.fd) && !others.has(fileName(fd)));
  if (outputs.length === 0) return new Set();
  const outside = await outsideTies.namelessOutside(new Set(members.map(({ hostPid }) => hostPid)));
  const theirs = new Set(outside.map(([, fd]) => fileName(fd)));
  const files = new Set(outputs.map(({ fd }) => fileName(fd)).filter((name) => theirs.has(name)));
  return new Set(nameless.filter(({ fd }) => files.has(fileName(fd))).map(descriptorName));
}

async function namelessFileReason(
  held: readonly HeldFd[],
  unit: ReadonlySet<number>,
  outsideTies: OutsideTies,
): Promise<Refusal | undefined> {
  const nameless = new Map(
    held.filter(({ fd }) => isNameless(fd)).map((entry) => [fileName(entry.fd), entry]),
  );
  if (nameless.size === 0) return undefined;
  for (const [other, theirs] of await outsideTies.namelessOutside(unit)) {
    const ours = nameless.get(fileName(theirs));
    if (ours === undefined || (directionOf(ours.fd) === 'in' && directionOf(theirs) === 'in')) continue;
    return refusal('shared-unlinked-file', {
      pid: ours.pid,
      fd: ours.fd.fd,
      path: ours.fd.link,
      other: other.pid,
      comm: other.stat.comm,
    });
  }
  return undefined;
}

function isNameless(fd: ProcFd): boolean {
  return NAMELESS.test(fd.link) && isRegular(fd);
}
