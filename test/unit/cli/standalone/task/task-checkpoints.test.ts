// Tests the checkpoint files that krgrun writes for a task. A task is a JavaScript program that declares its
// own state, so that krg can checkpoint and migrate the program without CRIU.
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskCheckpoints } from '../../../../../cli/standalone/task/task-checkpoints';
import { formatRefusal } from '../../../../../proto/errors';
import { refusalText } from '../../../../helpers/refusal-matchers';

let scratch: string;
let directory: string;
beforeEach(() => {
  scratch = mkdtempSync(join(tmpdir(), 'krg-kept-'));
  directory = join(scratch, 'made', 'here');
});
afterEach(() => rmSync(scratch, { recursive: true }));

const openStore = (isRestart = false): TaskCheckpoints => {
  const result = TaskCheckpoints.open(directory, 'count.ts', isRestart);
  if (!result.ok) throw new Error(result.error.message);
  return result.value;
};
const refusalMessage = (isRestart: boolean): string | undefined => {
  const result = TaskCheckpoints.open(directory, 'count.ts', isRestart);
  return result.ok ? undefined : formatRefusal(result.error);
};

test('gives a restart the latest checkpoint and the same key, and keeps both files private', () => {
  const first = openStore();
  expect(first.read()).toBeUndefined();
  first.save([Buffer.from('old')]);
  first.save([Buffer.from('ne'), Buffer.from('w')]);
  const second = openStore(true);
  expect(second.read()?.toString()).toBe('new');
  expect(second.key.equals(first.key)).toBe(true);
  expect(readdirSync(directory).map((name) => [name, statSync(join(directory, name)).mode & 0o777])).toEqual([
    ['count.ts.checkpoint', 0o600],
    ['key', 0o600],
  ]);
  second.remove();
  expect(refusalMessage(false)).toBeUndefined();
});

test('refuses to start a new task over an existing checkpoint', () => {
  openStore().save([Buffer.from('hours of work')]);
  expect(refusalMessage(false)).toMatch(
    refusalText('task-checkpoint-exists', 'count.ts.checkpoint', '--restart'),
  );
  expect(refusalMessage(true)).toBeUndefined();
});

test('rejects a group-writable directory, a group-readable key and a key of the wrong size', () => {
  openStore();
  chmodSync(directory, 0o770);
  expect(refusalMessage(true)).toMatch(refusalText('task-directory-unsafe', directory));
  chmodSync(directory, 0o755);
  chmodSync(join(directory, 'key'), 0o640);
  expect(refusalMessage(true)).toMatch(refusalText('task-key-invalid', join(directory, 'key')));
  writeFileSync(join(directory, 'key'), '');
  chmodSync(join(directory, 'key'), 0o600);
  expect(refusalMessage(true)).toMatch(refusalText('task-key-invalid', '32 bytes'));
});

test('keeps using the checked directory after another directory has taken its path', () => {
  const store = openStore();
  const [moved, precious] = [join(scratch, 'moved'), join(scratch, 'precious')];
  writeFileSync(precious, 'intact');
  renameSync(directory, moved);
  mkdirSync(directory);
  symlinkSync(precious, join(directory, 'count.ts.checkpoint.new'));
  store.save([Buffer.from('state')]);
  expect(readFileSync(precious, 'utf8')).toBe('intact');
  expect(readFileSync(join(moved, 'count.ts.checkpoint'), 'utf8')).toBe('state');
});
