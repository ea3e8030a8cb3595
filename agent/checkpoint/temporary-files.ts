// The temporary files of a job, open or not: when its home has died it may have removed them since its save, and a machine
// that starts empties /tmp. So its home copies them while it stands still, with the rights of its user.
import { mkdir, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ok, legacyRefuse, type Result } from '../../proto';
import type { FileUser } from '../linux/proc/user-rights';
import type { NodeProcess } from '../linux/process-table';
import { userText } from '../migration/home/open-files';
import type { Machine } from '../units/machine';
import type { Room } from './disk-room';
import { newBytes, TEMPORARY, temporaryPlace, type Place } from './store';

const PLACES = ['/tmp', '/var/tmp']; // not /dev/shm: what is put there is meant to be on no disk
const OWN_PLACE = 'TMPDIR=';
const ARCHIVE = 'files'; // in a directory, which is sent to no other node
const NOTE = 'note';
const MOST_VARIABLES = 64;
const MOST_VARIABLE_BYTES = 4096;
const MOST_ENVIRONMENT_BYTES = 128 << 10;
const COPY_LIMIT_MS = 2000; // the job stands still, and its host does not wait for long
const SEARCH_LIMIT_MS = 300_000; // all of its memory is read

/** Those variables with which a process began that say where temporary files are, as NAME=VALUE. */
export async function readTemporaryVariables(
  { files }: Pick<Machine, 'files'>,
  process: NodeProcess,
): Promise<string[]> {
  const [text] = await files.memory.read('environ', [process], MOST_ENVIRONMENT_BYTES);
  return temporaryVariables(text?.toString().split('\0') ?? []);
}

/**
 * The same of a whole environment, or of what a host says. `mayWrite`: whether the job could have files in a directory.
 * Pure.
 */
export function temporaryVariables(
  environment: readonly string[],
  mayWrite: (path: string) => boolean = () => true,
): string[] {
  const all = environment.filter((text) => /^\w+=[^\0]*$/.test(text) && text.length < MOST_VARIABLE_BYTES);
  const own = all.find((text) => text.startsWith(`${OWN_PLACE}/`))?.slice(OWN_PLACE.length);
  // Of a home directory a host is not lent what begins with a dot.
  const owns = own !== undefined && mayWrite(join(own, '.any')) ? [own] : [];
  const naming = all.filter(
    (text) => !text.startsWith(OWN_PLACE) && [...PLACES, ...owns].some((place) => text.includes(place)),
  );
  return [...owns.map((place) => OWN_PLACE + place), ...naming].slice(0, MOST_VARIABLES);
}

/** The copies for one save. They lie beside it until its images are whole; `tidy` removes those that stay there. */
export class TemporaryCopies {
  private taken: Result<string> | undefined;

  constructor(
    private readonly agent: Pick<Machine, 'files'>,
    private readonly place: Place,
    private readonly room: Room,
  ) {}

  /** Copies those of a job that stands still. Never rejects: a save without them is better than none. */
  async take(user: FileUser, variables: readonly string[]): Promise<void> {
    const { temporarySinceMs } = this.room;
    if (temporarySinceMs === undefined) return;
    const head = [userText(user), temporaryPlace(this.place), String(Math.floor(temporarySinceMs))];
    const words = ['save-temporary', ...head, ...PLACES, ...variables];
    this.taken = await resultOf(this.agent.files.run(words, COPY_LIMIT_MS));
  }

  /** Makes them a part of the complete images, if there are any, and room for both. */
  async add(): Promise<void> {
    const { place, room, taken } = this;
    if (taken === undefined) return;
    const { size } = taken.ok ? await stat(temporaryPlace(place)) : { size: 0 };
    const fits = size === 0 || size + (await newBytes(place.complete)) <= room.mostBytes;
    const whyNot = taken.ok ? room.why : taken.error.sentence;
    const note = taken.ok && fits ? taken.value : `its temporary files are not copied: ${whyNot}`;
    if (size === 0 && note === '') return;
    const directory = join(place.complete, TEMPORARY);
    await mkdir(directory, { mode: 0o700 });
    if (note !== '') await writeFile(join(directory, NOTE), note, { mode: 0o600 });
    if (size > 0 && fits) await rename(temporaryPlace(place), join(directory, ARCHIVE));
  }
}

/** Why the save in this directory has not all of them; empty: nothing is known of that. */
export function temporaryNote(save: string): Promise<string> {
  return readFile(join(save, TEMPORARY, NOTE), 'utf8').catch(() => '');
}

/**
 * Makes those again that are gone, by a copy of its `images` that is this user's. Resolves with what he should know;
 * refused where the job has to wait.
 */
export async function restoreTemporaryFiles(
  { files }: Pick<Machine, 'files'>,
  images: string,
  user: FileUser,
): Promise<Result<string>> {
  const archive = join(images, TEMPORARY, ARCHIVE);
  if ((await stat(archive).catch(() => undefined)) === undefined) return ok('');
  return resultOf(files.run(['restore-temporary', userText(user), archive, images], SEARCH_LIMIT_MS));
}

function resultOf(running: Promise<string>): Promise<Result<string>> {
  return running.then(ok, (error: unknown) =>
    legacyRefuse('cannot-move', error instanceof Error ? error.message : String(error)),
  );
}
