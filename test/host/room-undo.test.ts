// What programs of a room have done to their home's files since a mark can be undone. KRG_LONG=1 tries more.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  chownSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { FRAME } from '../../agent/native/frames';
import { markedProgram } from '../../agent/rooms/file-servers';
import { output, PYTHON, Room, runOutside, VICTIMS } from '../helpers/room';
import { scratchCgroup, scratchDirectory } from '../helpers/scratch';

const UID = 1234;
const [JOB, OTHER] = [11, 22];
const STEPS = '40';
const SEEDS = Array.from({ length: process.env.KRG_LONG === '1' ? 150 : 8 }, (_, seed) => seed);

const scratch = scratchDirectory();
chmodSync(scratch.path, 0o755);
const cgroups = scratchCgroup();

let room: Room;
beforeEach(async () => (room = await Room.open({ uid: UID })));
afterEach(() => room.close());
afterAll(() => [scratch, cgroups].forEach(({ remove }) => remove()));

function ownDirectory(): string {
  const path = mkdtempSync(join(scratch.path, 'of-user-'));
  chownSync(path, UID, UID);
  return path;
}

/** What all names below `directory` lead to. */
function treeOf(directory: string): Record<string, string> {
  const names = readdirSync(directory, { recursive: true }) as string[];
  const entries = names.sort().map((name) => {
    const path = join(directory, name);
    const file = lstatSync(path);
    return [name, file.isSymbolicLink() ? readlinkSync(path) : file.isFile() ? text(path) : ''] as const;
  });
  return Object.fromEntries(entries);
}

// Each run of the same letter by its length: a difference is to be read.
const text = (path: string): string =>
  readFileSync(path, 'latin1').replace(/(.)\1*/gs, (run, letter: string) => `${letter}${run.length} `);

const markAs = (mark: number, { home } = room, pid = JOB): Promise<Buffer> =>
  home.ask(FRAME.mark, markedProgram({ mark, pid }));

/** `leftMs`: when the job went to the next room (Unix time). */
async function undoTo(mark: number, { home } = room, leftMs?: number): Promise<number> {
  const until = Buffer.from(BigUint64Array.of(BigInt(leftMs ?? -1)).buffer);
  return (
    await home.ask(FRAME.undo, Buffer.concat([until, markedProgram({ mark, pid: JOB })]))
  ).readUInt32LE();
}

/** As an agent has a body: in a cgroup with this name. */
function startAs(body: string, command: readonly string[], there = room): ChildProcess {
  const cgroup = join(cgroups.path, 'krg/bodies', body, 'none');
  mkdirSync(cgroup, { recursive: true });
  return there.start(command, { cgroup });
}

const runAs = (body: string, directory: string, script: string, there = room): Promise<string> =>
  output(startAs(body, ['/bin/sh', '-c', `cd ${directory}; ${script}`], there));
const run = (directory: string, script: string, there = room): Promise<string> =>
  runAs(`${JOB}.1`, directory, script, there);

test.each(SEEDS)('whatever they have done, at random (%i)', async (seed) => {
  const directory = ownDirectory();
  await runOutside(UID, 'changes.py', directory, String(1000 + seed), '60');
  const trees = [];
  for (const mark of [1, 2]) {
    trees.push(treeOf(directory));
    await markAs(mark);
    expect(await run('/', `${PYTHON} ${VICTIMS}/changes.py ${directory} ${100 * mark + seed} ${STEPS}`)).toBe(
      '',
    );
  }
  const mark = 1 + (seed % 2);
  expect(await undoTo(mark)).toBe(0);
  expect(treeOf(directory)).toEqual(trees[mark - 1]);
});

// More than there is room for in the journals of names and contents.
test.each([
  { files: 'one after the other', overlap: 0, outcome: 'is undone' },
  { files: 'that overlap', overlap: 1, outcome: 'is said to be left' },
])(
  'what came before thousands of brief files $files $outcome',
  async ({ overlap }) => {
    const directory = ownDirectory();
    await run(directory, 'echo old > base');
    await markAs(1);
    const brief = `import os
for at in range(4200 + ${overlap}):
    if at < 4200: open(str(at), "x").close()
    if at >= ${overlap}: os.unlink(str(at - ${overlap}))`;
    await run(directory, `echo new 1<> base; /usr/bin/python3 -c '${brief}'`);
    const left = await undoTo(1);
    expect([Math.sign(left), readFileSync(join(directory, 'base'), 'utf8')]).toEqual(
      overlap === 0 ? [0, 'old\n'] : [1, 'new\n'],
    );
  },
  120_000,
);

const AT_ONCE = `
import mmap, os, sys, threading
file = os.open(sys.argv[1], os.O_RDWR); memory = mmap.mmap(file, 0)
def write(own):
    for at in range(own, 800, 8):
        os.pwrite(file, b'new', 2500 * at)
        memory[2500 * at + 3] = 110
threads = [threading.Thread(target=write, args=(own,)) for own in range(8)]
for thread in threads: thread.start()
for thread in threads: thread.join()`;

test('what a program has written at once is not taken for the work of others', async () => {
  const file = join(ownDirectory(), 'file');
  writeFileSync(file, Buffer.alloc(2_000_000, 'old'));
  chownSync(file, UID, UID);
  const before = readFileSync(file);
  await markAs(1);
  expect(await output(startAs(`${JOB}.1`, [PYTHON, '-c', AT_ONCE, file]))).toBe('');
  expect(readFileSync(file).equals(before)).toBe(false);
  expect(await undoTo(1)).toBe(0);
  expect(readFileSync(file).equals(before)).toBe(true);
});

test.each([
  { deed: 'echo more >>new; echo more >>old', left: 0 },
  // What the next home makes again is another file than the one that was written over.
  { deed: 'echo other >other; mv other old', left: 1 },
])('what was done in one room and then in the next ($deed)', async ({ deed, left }) => {
  const directory = ownDirectory();
  writeFileSync(join(directory, 'old'), 'old');
  chownSync(join(directory, 'old'), UID, UID);
  const next = await Room.open({ uid: UID });
  try {
    await markAs(1);
    expect(await run(directory, 'echo new >new; echo new >old')).toBe('');
    const [leftMs, between] = [Date.now(), treeOf(directory)];
    await markAs(1, next);
    expect(await run(directory, deed, next)).toBe('');
    expect(await undoTo(1, next)).toBe(0);
    expect(treeOf(directory)).toEqual(between);
    expect(Math.sign(await undoTo(1, room, leftMs))).toBe(left);
    expect(treeOf(directory)).toEqual(left === 0 ? { old: 'o1 l1 d1 ' } : between);
  } finally {
    await next.close();
  }
});

const mapped = (text: string, wait = ''): string =>
  `import mmap, sys; file = open('mapped', 'r+b'); memory = mmap.mmap(file.fileno(), 0); memory[:3] = b'${text}'; memory.flush(); ${wait}`;

test.each([
  { who: 'another job', body: `${OTHER}.1`, isSaved: true, files: 3 },
  { who: 'another program, with more files than are noted', body: `${OTHER}.1`, isSaved: false, files: 4200 },
  { who: 'what it has left behind', body: `${JOB}.-1`, isSaved: false, files: 3 },
])(
  "what a job's children and mappings have done is undone beside $who",
  async ({ body, isSaved, files }) => {
    const [own, others] = [ownDirectory(), ownDirectory()];
    const work = `sh -c 'echo new 1<> old'; mkdir made; rm gone; sh -c 'echo more >> log'; ${PYTHON} -c "${mapped('new')}"`;
    for (const directory of [own, others]) await run(directory, 'echo old | tee old gone log > mapped');
    const before = treeOf(own);
    await markAs(1);
    if (isSaved) await markAs(2, room, OTHER);
    expect(await runAs(`@1.limits/${JOB}.1`, own, work)).toBe('');
    expect(await runAs(body, others, `${work}; seq ${files} | xargs touch`)).toBe('');
    const theirs = treeOf(others);
    expect(await undoTo(1)).toBe(0);
    expect([treeOf(own), treeOf(others)]).toEqual([before, theirs]);
  },
  60_000,
);

describe.each([true, false])('beside a program that is saved (%s)', (isSaved) => {
  test.each([
    { job: 'echo job 1<> old', other: 'echo O 1<> old' },
    { job: 'echo job 1<> old', other: 'echo other > new; mv new old' },
    { job: 'echo job 1<> old', other: 'mv old older' },
    { job: 'echo job 1<> old', other: 'rm old' },
    { job: 'echo job >> old', other: 'echo other >> old' },
    { job: 'echo job > new', other: 'echo other >> new' },
    { job: 'echo job > new', other: 'echo O 1<> new' },
    { job: 'echo job > new; mv new old', other: 'echo other >> old' },
    { job: 'ln -s job new', other: 'sleep 0.02; rm new; ln -s other new' },
    { job: 'echo job 1<> old', other: 'echo half > old-journal' },
  ])('what that has done stays, and is told of: $job; $other', async ({ job, other }) => {
    const directory = ownDirectory();
    await run(directory, 'echo old > old');
    await markAs(1);
    if (isSaved) await markAs(2, room, OTHER);
    expect((await run(directory, job)) + (await runAs(`${OTHER}.1`, directory, other))).toBe('');
    const after = treeOf(directory);
    expect(await undoTo(1)).toBeGreaterThan(0);
    expect(treeOf(directory)).toEqual(after);
  });

  test('what that has made, and a job has taken away, is there again', async () => {
    const directory = ownDirectory();
    await markAs(1);
    if (isSaved) await markAs(2, room, OTHER);
    await runAs(`${OTHER}.1`, directory, 'echo to do > task');
    const before = treeOf(directory);
    await run(directory, 'rm task');
    expect([await undoTo(1), treeOf(directory)]).toEqual([0, before]);
  });
});

test('a log that was forgotten for those of another job is said to be left', async () => {
  const directory = ownDirectory();
  await run(directory, 'echo old > log');
  for (let name = 1; name <= 9000; name++) {
    writeFileSync(join(directory, String(name)), '');
    chownSync(join(directory, String(name)), UID, UID);
  }
  await markAs(1);
  await markAs(2, room, OTHER);
  await run(directory, 'echo job >> log');
  await runAs(`${OTHER}.1`, directory, 'for name in $(seq 9000); do echo >> $name; done');
  const left = await undoTo(1);
  expect(readFileSync(join(directory, 'log'), 'utf8')).toBe(left === 0 ? 'old\n' : 'old\njob\n');
}, 60_000);

test('a file that two programs have mapped stays as it is', async () => {
  const directory = ownDirectory();
  await run(directory, 'echo old > mapped');
  await markAs(1);
  const waiting = `cd ${directory}; ${PYTHON} -c "${mapped('two', 'print(flush=True); sys.stdin.read()')}"`;
  const other = startAs(`${OTHER}.1`, ['/bin/sh', '-c', waiting]);
  await once(other.stdout as NodeJS.ReadableStream, 'data');
  expect(await run(directory, `${PYTHON} -c "${mapped('new')}"`)).toBe('');
  other.stdin?.end();
  await output(other);
  expect([await undoTo(1), readFileSync(join(directory, 'mapped'), 'utf8')]).toEqual([1, 'new\n']);
});

test('names of one file are its names again', async () => {
  const directory = ownDirectory();
  await markAs(1);
  expect(await run(directory, 'echo old >old')).toBe('');
  const { ino } = lstatSync(join(directory, 'old'));
  await markAs(2);
  const lock = 'echo new >own; ln own lock; rm own';
  expect(await run(directory, `${lock}; ln old older; rm old; echo more >>older`)).toBe('');
  expect(await undoTo(2)).toBe(0);
  expect(treeOf(directory)).toEqual({ old: 'o1 l1 d1 \n1 ' });
  expect(lstatSync(join(directory, 'old')).ino).toBe(ino);
});

test('files that are removed under all their names are as they were', async () => {
  const directory = ownDirectory();
  await markAs(1);
  expect(await run(directory, 'echo old >old')).toBe('');
  await markAs(2);
  const lock = 'echo new >own; ln own lock; rm own; rm lock';
  expect(await run(directory, `${lock}; echo new >old; ln old older; rm old; rm older`)).toBe('');
  expect(await undoTo(2)).toBe(0);
  expect(treeOf(directory)).toEqual({ old: 'o1 l1 d1 \n1 ' });
});

test('what programs of root have removed belongs again to whom it did', async () => {
  await room.close();
  room = await Room.open({ uid: 0 });
  const directory = ownDirectory();
  const paths = ['folder', 'folder/program', 'folder/link'].map((name) => join(directory, name));
  const [folder = '', program = '', link = ''] = paths;
  mkdirSync(folder);
  writeFileSync(program, 'text');
  symlinkSync('program', link);
  for (const path of paths) lchownSync(path, UID, UID + 1);
  chmodSync(folder, 0o2750);
  chmodSync(program, 0o4755);
  const look = (): unknown[] =>
    paths.map((path) => lstatSync(path)).map(({ uid, gid, mode }) => [uid, gid, mode]);
  const before = look();
  await markAs(1);
  expect(await run('/', `rm -r ${folder}`)).toBe('');
  expect(await undoTo(1)).toBe(0);
  expect(look()).toEqual(before);
  expect(readdirSync(directory)).toEqual(['folder']);
});

test('nobody hinders with a name that a removed file comes back', async () => {
  const directory = ownDirectory();
  writeFileSync(join(directory, 'old'), 'old');
  mkdirSync(join(directory, '.krg-undo'));
  await markAs(1);
  expect(await run(directory, 'rm -f old')).toBe('');
  expect(await undoTo(1)).toBe(0);
  expect(treeOf(directory)).toEqual({ '.krg-undo': '', old: 'o1 l1 d1 ' });
});
