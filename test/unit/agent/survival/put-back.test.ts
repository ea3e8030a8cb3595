// Which files of a job are copied when it is saved, and which of them are put back.
import { existsSync, mkdirSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import {
  FileCopies,
  type JobFileNames,
  readRewritten,
  type Rewritten,
} from '../../../../agent/checkpoint/rewritten-files';
import { withoutShared } from '../../../../agent/survival/put-back';
import { scratchDirectory } from '../../../helpers/scratch';

const open = (...rewritten: string[]): JobFileNames => ({ rewritten, variables: [] });
const ANNA = { uid: 1000, gid: 1000, groups: [] };
const FILE = { mode: 0o100600, sizeBytes: 4096, mayRead: true, mayWrite: true };
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

interface Circumstances {
  readonly there?: Readonly<Record<string, object>>;
  readonly mostBytes?: number;
  readonly mayWrite?: (path: string) => boolean;
  readonly run?: () => Promise<void>;
}

/** What a save has of a job with /a/base open. */
async function saved({
  there = { '/a/base': {} },
  mostBytes = Infinity,
  mayWrite,
  run = () => Promise.resolve(),
}: Circumstances): Promise<Rewritten> {
  const complete = join(mkdtempSync(join(scratch.path, 'save-')), '.v1');
  mkdirSync(complete);
  const find = async (_user: unknown, _root: string, names: string[]): Promise<unknown[]> =>
    names.map((path) => there[path] && { ...FILE, path, ...there[path] });
  const place = { version: 1, images: '', complete, directory: '' };
  const room = { mostBytes, why: 'it is full' };
  const copies = new FileCopies({ files: { find, run } } as never, place, room, async () => []);
  await copies.take(ANNA, open('/a/base'), mayWrite);
  await copies.add();
  await expect(copies.take(ANNA, open('/a/base'))).rejects.toThrow('not to be copied now');
  return readRewritten(complete);
}

test('journals beside a database are copied with it, or noted as not there', async () => {
  expect(await saved({ there: { '/a/base': {}, '/a/base-journal': {} } })).toMatchObject({
    copied: [
      { path: '/a/base', isOpen: true },
      { path: '/a/base-journal', isOpen: false },
    ],
    absent: ['/a/base-wal'],
    whyNot: '',
  });
});

test.each<[string, Circumstances]>([
  ['none that its node could have open', { mayWrite: () => false }],
  ['no file that its user may read and write', { there: { '/a/base': { path: '/home/anna/.profile' } } }],
  ['no file that its user may read and write', { there: { '/a/base': { mayWrite: false } } }],
  ['no room for copies: it is full', { mostBytes: 4095 }],
  ['copying failed: no disk', { run: () => Promise.reject(new Error('no disk')) }],
])('it is saved without copies: %s', async (why, circumstances) => {
  const { copied, whyNot } = await saved(circumstances);
  expect(copied).toEqual([]);
  expect(whyNot).toContain(why);
});

test('a file whose name no program could be told is not copied', async () => {
  const place = { version: 1, images: '', complete: mkdtempSync(join(scratch.path, 'odd-')), directory: '' };
  const copies = new FileCopies({} as never, place, { mostBytes: Infinity, why: '' }, async () => []);
  await copies.take(ANNA, open('/a/\udcff'));
  await copies.add();
  expect((await readRewritten(place.complete)).whyNot).toContain('is no UTF-8');
});

test('nobody is asked anything for a job without such files', async () => {
  const place = { version: 1, images: '', complete: join(scratch.path, 'none'), directory: '' };
  const copies = new FileCopies({} as never, place, { mostBytes: 0, why: '' }, jest.fn());
  await copies.take(ANNA, open());
  await copies.add();
  expect(existsSync(place.complete)).toBe(false);
});

test('a database that another job writes to is left with its journals, and the rest is put back', () => {
  const copied = ['/theirs', '/theirs-shm', '/own'].map((path) => ({
    path,
    mode: 384,
    sizeBytes: 1,
    isOpen: true,
  }));
  const rewritten = { copied, absent: ['/theirs-journal', '/own-journal'], shared: [], whyNot: '' };
  expect(withoutShared(rewritten, ['/theirs'])).toEqual({
    lines: ['back=-1:0:/own-journal', 'back=2:384:/own'],
    shared: ['/theirs', '/theirs-shm'],
  });
});
