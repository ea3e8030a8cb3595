// One save of a job: what its user's part of the disk takes, which files it appends to, and then `checkpoint`.
import { ok, legacyRefuse, type Refusal, type Result } from '../../proto';
import type { Checkpoints } from '../checkpoint/checkpoints';
import { keepOpenFiles } from '../migration/home/open-files';
import { readRewritten } from '../checkpoint/rewritten-files';
import { bytesOnDisk, checkpointAt, discard } from '../checkpoint/store';
import { temporaryNote } from '../checkpoint/temporary-files';
import { readStatus } from '../linux/proc/proc';
import type { NodeProcess } from '../linux/process-table';
import { SYSTEM_ACTOR } from '../native/may-signal';
import type { Machine } from '../units/machine';
import { findAppended, findAppendedAway, type AppendedFile } from './appended-files';
import type { JobRecord, JobStore } from './job-store';
import type { Room } from '../checkpoint/disk-room';
import { makeRoom } from './ration';

const COARSE_MS = 2000; // times of files are, and that of a start
const KEPT_VERSIONS = 2; // beside the one that is being made

export interface Saved {
  readonly record: JobRecord;
  readonly frozenMs: number;
  /** What its user should know; empty: nothing. */
  readonly note: string;
}

/** Resolves when it would survive a loss of power. Whatever goes wrong, the program and its earlier saves stay. */
export async function saveJob(
  agent: Machine,
  checkpoints: Pick<Checkpoints, 'own'>,
  store: JobStore,
  record: JobRecord,
): Promise<Result<Saved>> {
  const { unit, comm, isAway } = find(agent, record);
  const last = (await store.saves(record)).slice(-1);
  const room = await makeRoom(agent, store, record, isAway ? await bytesOnDisk(last) : memoryOf(unit));
  if (!room.ok) return room;
  const version = 1 + (last[0]?.manifest.version ?? 0);
  const kept = Object.entries(record.appended).filter(([key]) => Number(key) >= version - KEPT_VERSIONS);
  const noted = (appended: readonly AppendedFile[]): JobRecord => ({
    ...{ ...record, comm },
    appended: { ...Object.fromEntries(kept), [version]: appended },
  });
  const appended = isAway ? [] : await findAppended(agent, unit);
  await store.write(noted(appended));
  const temporarySinceMs = (record.startedMs ?? 0) - COARSE_MS;
  const given = room.value.room && { ...room.value.room, temporarySinceMs };
  const saved = await save(agent, checkpoints, record.pid, store.directoryOf(record), given);
  if (!saved.ok) return saved;
  const { directory, frozenMs } = saved.value;
  const found = isAway ? await findAppendedAway(agent, record.pid, directory) : appended;
  const costMs = (record.costMs + frozenMs) / 2;
  const { whyNot } = await readRewritten(directory);
  const notes = [
    room.value.note,
    whyNot && `what it writes over would stay if its home died: ${whyNot}`,
    await temporaryNote(directory),
  ];
  return ok({ record: { ...noted(found), costMs }, frozenMs, note: notes.filter(Boolean).join('; ') });
}

async function save(
  agent: Machine,
  checkpoints: Pick<Checkpoints, 'own'>,
  pid: number,
  base: string,
  room: Room | undefined,
): Promise<Result<{ readonly directory: string; readonly frozenMs: number }>> {
  const { refusal, frozenMs, checkpoint } = await checkpoints.own(
    { pid, directory: base, kill: false, actor: SYSTEM_ACTOR, incarnation: 0 },
    room,
  );
  if (refusal) return { ok: false, error: refusal as Refusal };
  const directory = checkpoint?.directory ?? '';
  const gone = await keepAtHome(agent, pid, directory);
  return gone === undefined ? ok({ directory, frozenMs: Number(frozenMs ?? 0) }) : legacyRefuse('busy', gone);
}

// One that is away had that done before the save counted.
async function keepAtHome(agent: Machine, pid: number, directory: string): Promise<string | undefined> {
  if (agent.awayUnits.withMember(pid) !== undefined) return undefined;
  const found = await checkpointAt(directory, 0);
  const gone = found.ok
    ? await keepOpenFiles(agent, directory, found.value.manifest.user)
    : found.error.sentence;
  if (gone !== undefined && found.ok) await discard(directory);
  return gone;
}

// By the time it is saved it is not krgrun any more.
function find(
  { awayUnits, peers, table }: Machine,
  { pid, comm }: JobRecord,
): { readonly unit: readonly NodeProcess[]; readonly comm: string; readonly isAway: boolean } {
  const away = awayUnits.withMember(pid)?.record;
  const process = table.byPid(pid);
  return {
    unit: process === undefined ? [] : table.unitOf(process),
    comm: away?.comm ?? process?.stat.comm ?? comm,
    isAway: away !== undefined && away.node !== peers.self.id,
  };
}

function memoryOf(unit: readonly NodeProcess[]): number {
  return unit.reduce((sum, { hostPid }) => sum + (readStatus(hostPid)?.anonymousBytes ?? 0), 0);
}
