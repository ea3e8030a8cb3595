// Files that a job has open to read and write, such as databases: when its home has died they are newer than its memory.
// So its home copies them while it stands still for a save, with the rights of its user.
import { constants } from 'node:fs';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { CheckpointRequest__Output } from '../../proto';
import { isPlain } from '../../proto/byte-text';
import { bytesText } from '../../scheduler/state/quantities';
import { rewrittenFiles } from '../criu/images';
import type { FileUser } from '../linux/proc/user-rights';
import type { NodeProcess } from '../linux/process-table';
import { isOnDisk, userText } from '../migration/home/open-files';
import { SYSTEM_ACTOR } from '../native/may-signal';
import type { FoundFile } from '../native/user-files';
import type { Machine } from '../units/machine';
import type { Room } from './disk-room';
import { copiesPlace, newBytes, REWRITTEN, type Place } from './store';
import { readTemporaryVariables, TemporaryCopies, temporaryVariables } from './temporary-files';

const MOST_FILES = 64; // native/files/keep.c
const MOST_BYTES = 64 << 20; // of all: the job stands still while they are copied
const LIST = 'files.json';
const JOURNALS = ['-journal', '-wal']; // SQLite's, behind the name of a database
const BESIDE_DATABASE = /-(journal|wal|shm)$/;

/** A file of which there is a copy. */
export interface CopiedFile {
  readonly path: string;
  readonly mode: number;
  readonly sizeBytes: number;
  /** False: it is a journal that lay beside one that is. */
  readonly isOpen: boolean;
}

/** What a save knows of such files. */
export interface Rewritten {
  /** In the order of their copies; those that are open first. */
  readonly copied: readonly CopiedFile[];
  /** Journals that were not there. */
  readonly absent: readonly string[];
  /** Those that somebody else had open for writing. */
  readonly shared: readonly string[];
  /** Why none was copied, for half of them would be worse than nothing; empty: all were. */
  readonly whyNot: string;
}

/** What the node where a job runs says of its files. */
export interface JobFileNames {
  /** Paths of those that it has open to read and write. */
  readonly rewritten: readonly string[];
  /** What its environment says of temporary ones (temporary-files.ts). */
  readonly variables: readonly string[];
}

const NONE: Rewritten = { copied: [], absent: [], shared: [], whyNot: '' };

/** Whether this is the save of a job, which nobody has asked for. */
export function isOfJob({ actor }: Pick<CheckpointRequest__Output, 'actor'>): boolean {
  return actor?.pid === SYSTEM_ACTOR.pid;
}

/** Of a job that stands still here, by its images. Of those that it has open: one more than can be copied, at most. */
export async function jobFileNames(
  agent: Pick<Machine, 'files'>,
  root: NodeProcess,
  images: string,
): Promise<JobFileNames> {
  const rewritten = rewrittenFiles(images)
    .filter(({ path, mode }) => isRegular(mode) && isOnDisk(path))
    .map(({ path }) => path)
    .slice(0, MOST_FILES + 1);
  return { rewritten, variables: await readTemporaryVariables(agent, root) };
}

/** The database to which a journal belongs; of any other file its own path. Pure. */
export function databaseOf(path: string): string {
  return path.replace(BESIDE_DATABASE, '');
}

/**
 * Why a job with these files open is not begun again after its home's death; undefined: it is. SQLite has a lock for as
 * long as it uses a write-ahead log, which the job would be without: the next who closes the database removes the log. Pure.
 */
export function writeAheadReason(paths: readonly string[]): string | undefined {
  const base = paths.find((path) => paths.includes(`${path}-wal`) && paths.includes(`${path}-shm`));
  return base && `${base} has a write-ahead log, whose locks go with its home`;
}

/** What the save in this directory has of them. */
export async function readRewritten(save: string): Promise<Rewritten> {
  const text = await readFile(join(save, REWRITTEN, LIST), 'utf8').catch(() => undefined); // it had none
  return text === undefined ? NONE : (JSON.parse(text) as Rewritten);
}

/** The copies for one save. They lie beside it until its images are whole; `tidy` removes those that stay there. */
export class FileCopies {
  private taken: Rewritten | undefined;
  private taking: Promise<void> | undefined;
  private isClosed = false;
  private readonly directory: string;
  private readonly temporary: TemporaryCopies;

  /** `writtenByOthers`: which of some files somebody else has open for writing. */
  constructor(
    private readonly agent: Pick<Machine, 'files'>,
    private readonly place: Place,
    private readonly room: Room,
    private readonly writtenByOthers: (paths: ReadonlySet<string>) => Promise<Iterable<string>>,
  ) {
    this.directory = copiesPlace(place);
    this.temporary = new TemporaryCopies(agent, place, room);
  }

  /**
   * Copies these files of a job that stands still, and its temporary ones, in place of earlier copies. Of root's there are
   * none (`user` null): it does not begin by itself. `mayWrite`: whether the job could have such a file. Rejects
   * when a file system is silent.
   */
  async take(
    user: FileUser | null,
    { rewritten: paths, variables }: JobFileNames,
    mayWrite: (path: string) => boolean = () => true,
  ): Promise<void> {
    if (this.isClosed || this.taking !== undefined) throw new Error('its files are not to be copied now');
    this.taken = undefined;
    if (user === null) return;
    this.taking = this.temporary
      .take(user, temporaryVariables(variables, mayWrite))
      .then(
        async () =>
          void (this.taken = paths.length === 0 ? undefined : await this.copy(user, paths, mayWrite)),
      )
      .finally(() => (this.taking = undefined));
    await this.taking;
  }

  /** Resolves when nothing is being copied, and nothing will be: a host may ask for it whenever it likes. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.taking?.catch(() => undefined); // who has asked for it hears of that
  }

  /** Makes them a part of the complete images, if there is room for both. The job may run again by now. */
  async add(): Promise<void> {
    await this.close();
    if (this.taken !== undefined) await this.addRewritten(this.taken);
    await this.temporary.add();
  }

  private async addRewritten(taken: Rewritten): Promise<void> {
    const { room, place } = this;
    const isFitting = bytesOf(taken.copied) + (await newBytes(place.complete)) <= room.mostBytes;
    const kept = isFitting || taken.whyNot !== '' ? taken : noRoom(room);
    const shared = [...(await this.writtenByOthers(new Set(kept.copied.map(({ path }) => path))))];
    const directory = join(place.complete, REWRITTEN);
    await (kept.whyNot === '' ? rename(this.directory, directory) : mkdir(directory, { mode: 0o700 }));
    await writeFile(join(directory, LIST), JSON.stringify({ ...kept, shared }), { mode: 0o600 });
  }

  private async copy(
    user: FileUser,
    paths: readonly string[],
    mayWrite: (path: string) => boolean,
  ): Promise<Rewritten> {
    const { files } = this.agent;
    const open = new Set(paths.slice(0, MOST_FILES + 1));
    const foreign = [...open].find((path) => !isOnDisk(path) || !mayWrite(path));
    if (foreign !== undefined) return none(`${foreign} is none that its node could have open`);
    const odd = [...open].find((path) => !isPlain(path));
    const whyNot = odd === undefined ? writeAheadReason([...open]) : `the name of ${odd} is no UTF-8`;
    if (whyNot !== undefined) return none(whyNot);
    const databases = [...open].filter((path) => databaseOf(path) === path);
    const journals = databases.flatMap((path) => JOURNALS.map((end) => path + end)).filter(mayWrite);
    const names = [...new Set([...open, ...journals])];
    const plan = planCopies(open, names, await files.find(user, '', names), this.room);
    if (plan.whyNot !== '') return plan;
    await rm(this.directory, { recursive: true, force: true });
    await mkdir(this.directory, { mode: 0o700 });
    const wanted = plan.copied.map(({ path, sizeBytes }) => `${sizeBytes}:${path}`);
    // A save without them is still better than none.
    return files.run(['copy', userText(user), this.directory, ...wanted]).then(
      () => plan,
      (error: unknown) => none(`copying failed: ${error instanceof Error ? error.message : String(error)}`),
    );
  }
}

// By what its user has `found` under these names.
function planCopies(
  open: ReadonlySet<string>,
  names: readonly string[],
  found: readonly (FoundFile | undefined)[],
  room: Room,
): Rewritten {
  const copied: CopiedFile[] = [];
  const absent: string[] = [];
  for (const [index, path] of names.entries()) {
    const file = found[index];
    const isOpen = open.has(path);
    if (file === undefined && !isOpen) absent.push(path);
    else if (file?.path === path && isRegular(file.mode) && file.mayRead && file.mayWrite)
      copied.push({ path, mode: file.mode, sizeBytes: file.sizeBytes, isOpen });
    else return none(`${path} is no file that its user may read and write`);
  }
  if (copied.length > MOST_FILES) return none(`there are more than ${MOST_FILES} such files`);
  const bytes = bytesOf(copied);
  if (bytes > MOST_BYTES)
    return none(`such files have ${bytesText(bytes)}, and at most ${bytesText(MOST_BYTES)} are copied`);
  return bytes > room.mostBytes ? noRoom(room) : { ...NONE, copied, absent };
}

function none(whyNot: string): Rewritten {
  return { ...NONE, whyNot };
}

function noRoom({ why }: Room): Rewritten {
  return none(`there is no room for copies: ${why}`);
}

function bytesOf(files: readonly CopiedFile[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

function isRegular(mode: number): boolean {
  return (mode & constants.S_IFMT) === constants.S_IFREG;
}
