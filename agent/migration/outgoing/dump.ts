// Writes the images of a frozen unit: runs CRIU and puts right in them what CRIU cannot carry.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { dumpRequest, explainFailure, missingFromDump, type DumpOptions } from '../../criu/criu';
import { renamePipes } from '../../criu/image-pipes';
import { changeFileLocks, type ImageLock } from '../../criu/image-locks';
import { disconnectServices, forgetAcceptedNames } from '../../criu/image-sockets';
import { forgetForeignSessions, forgetSizes, nameExternalFiles } from '../../criu/images';
import { makeEager } from '../../criu/image-pagemaps';
import { coreOf, isStopped, pendingSignals } from '../../criu/image-signals';
import { hasPosixTimers, makeTimersRelative, rearmTimers } from '../../criu/image-timers';
import { takeImages } from '../../criu/user-images';
import { FREEZER_INSIDE, type CriuWorker } from '../../criu/worker';
import { withFreezer } from './freezer-link';
import type { FrozenUnit, FrozenUnits } from './frozen-units';
import { Cgroups } from '../../linux/cgroups';
import { listTasks } from '../../linux/proc/proc';
import { readSignals } from '../../linux/proc/threads';
import type { NodeProcess } from '../../linux/process-table';
import type { HeldFd } from '../../native/channel';
import type { StepTimer } from '../../daemon/step-timer';
import { resumeWaits, type SeenThread } from './thread-waits';

const DUMP_LIMIT_MS = 120_000; // a dump that takes longer than this is stuck; the unit is thawed
// their numbers are handed to the deputy through the memory of the program it replaces
const MOST_SEEN = 1000;

/** What is known of a frozen unit besides its record. */
export interface Found {
  /** What its threads waited for when they were frozen. */
  readonly waits: ReadonlyMap<number, SeenThread>;
  /** Some of its memory stays out of the images. */
  readonly isLazy: boolean;
  /** Whoever restores it finds the very files that it has here, not copies. */
  readonly areSameFiles: boolean;
  /** As UnitFacts has it. */
  readonly elsewhere: ReadonlyMap<string, string>;
  /** Descriptors with locks on files that go along, and locks that are its home's to know: those count. */
  readonly going: readonly HeldFd[];
  readonly locks: readonly ImageLock[];
  /** Inodes of its connections to services of its home. */
  readonly services: ReadonlySet<number>;
}

interface ThreadSignals {
  readonly tid: number;
  readonly innerTid: number;
  readonly pending: bigint;
}

/** Dumps into the unit's directory by way of this worker. */
export async function runDump(
  frozen: FrozenUnits,
  unit: FrozenUnit,
  root: NodeProcess,
  criu: CriuWorker,
  { waits, isLazy, areSameFiles, elsewhere, going, locks, services }: Found,
  stepTimer: StepTimer,
): Promise<Refusal | undefined> {
  const { native, channels, members, pid } = unit.record;
  const guest = root.place === 'guest';
  const asked = askToDump(frozen, criu, unit, {
    pid: guest ? root.pid : root.hostPid,
    channels,
    elsewhere: [...elsewhere.keys(), ...[...services].map((inode) => `unix[${inode}]`)],
    locked: going.length > 0 || members.some((member) => member.kept.length > 0),
    parent: unit.ahead > 0 && unit.memory === undefined ? String(unit.ahead) : undefined,
  });
  unit.dumped = asked.catch(() => undefined);
  const status = await asked;
  stepTimer.end('dump');
  if (status !== 0)
    return refusal('criu-dump-failed', {
      pid,
      comm: root.stat.comm,
      error: explainFailure(unit.directory, 'dump', status),
    });
  if (isLazy) makeEager(unit.directory);
  forgetForeignSessions(
    unit.directory,
    members.map((member) => member.pid),
  );
  // Those that stay are held by processes there; taken at the target they would wait for those for ever.
  const isGoing = (holder: number, fd: number): boolean =>
    going.some((held) => held.pid === holder && held.fd.fd === fd) &&
    !locks.some((lock) => lock.pid === holder && lock.fd === fd);
  changeFileLocks(unit.directory, isGoing, locks);
  nameExternalFiles(unit.directory, elsewhere);
  forgetAcceptedNames(unit.directory);
  disconnectServices(unit.directory, services);
  forgetSizes(unit.directory, areSameFiles);
  renamePipes(unit.directory, channels);
  const rejection = native ? noteSignals(frozen, unit, guest) : undefined;
  resumeWaits(unit.directory, waits);
  makeTimersRelative(unit.directory);
  for (const { hostPid } of members)
    rearmDueTimers(unit.directory, hostPid, ({ tid, innerTid }) => (guest ? innerTid : tid));
  return rejection ?? missingFromDump(pid, unit.directory);
}

// Resolves with CRIU's status when the images are in the unit's directory. In a room it has the rights of the user
// whose room it is, writes where he may, and insists on being able to freeze the unit.
async function askToDump(
  frozen: FrozenUnits,
  criu: CriuWorker,
  unit: FrozenUnit,
  options: Omit<DumpOptions, 'directory' | 'freezeCgroup' | 'isUsers'>,
): Promise<number | null> {
  const { directory, freezeCgroup } = unit;
  const { inside } = criu;
  if (inside === undefined)
    return withFreezer(frozen, unit, (freezer) =>
      criu.ask(dumpRequest({ ...options, directory, freezeCgroup: freezer }), DUMP_LIMIT_MS),
    );
  const isUsers = inside.user !== null;
  const request = dumpRequest({ ...options, directory: '.', freezeCgroup: FREEZER_INSIDE, isUsers });
  if (isUsers) Cgroups.letFreeze(freezeCgroup, inside.user.uid);
  try {
    return await criu.ask(request, DUMP_LIMIT_MS);
  } finally {
    if (isUsers) Cgroups.letFreeze(freezeCgroup, 0);
    await takeImages(inside.place, directory);
  }
}

// The process is still frozen. `numberOf`: by which number the images know a thread.
function rearmDueTimers(
  directory: string,
  hostPid: number,
  numberOf: (thread: ThreadSignals) => number,
): void {
  const read = (tid: number): ThreadSignals[] => {
    const signals = readSignals(hostPid, tid);
    return signals === undefined ? [] : [{ ...signals, tid }];
  };
  const [first] = read(hostPid);
  if (first === undefined) return;
  const threads = hasPosixTimers(coreOf(directory, numberOf(first)))
    ? listTasks(hostPid).flatMap(read)
    : [first];
  const waiting = threads.reduce((all, { pending }) => all | pending, 0n);
  if (waiting === 0n) return;
  const known = threads.flatMap((thread) => pendingSignals(coreOf(directory, numberOf(thread))));
  const late = known.reduce((left, signal) => left & ~(1n << BigInt(signal - 1)), waiting);
  if (late !== 0n) rearmTimers(directory, numberOf(first), late);
}

// By what criu found, not by what /proc says now: a signal that came after it waits for the deputy.
function noteSignals(frozen: FrozenUnits, unit: FrozenUnit, guest: boolean): Refusal | undefined {
  const members = unit.record.members.map((member) => {
    const core = coreOf(unit.directory, guest ? member.pid : member.hostPid);
    return { ...member, seen: pendingSignals(core), wasStopped: isStopped(core) };
  });
  if (members.some((member) => member.seen.length > 0 || member.wasStopped)) frozen.write(unit, { members });
  const many = members.find((member) => member.seen.length > MOST_SEEN);
  return many === undefined
    ? undefined
    : refusal('too-many-pending-signals', {
        count: many.seen.length,
        pid: many.pid,
        comm: many.comm,
        limit: MOST_SEEN,
      });
}
