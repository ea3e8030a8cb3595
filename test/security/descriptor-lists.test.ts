// Tests that another node cannot occupy krg-procfs, the server of /run/krg/proc, with a process's descriptor list.
import { execFileSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { UserFiles } from '../../agent/platform/native/user-files';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
let program: string;

beforeAll(() => {
  const objects = [
    ...['descriptors', 'entries', 'live-view', 'paths'].map((name) => `commands/procfs/${name}.o`),
    'shared.a',
  ];
  const flags = ['-lprotobuf-c', '-Wl,--wrap=live_view'];
  program = compileWithNative(scratch.path, 'list-descriptors', objects, flags);
});
afterAll(() => scratch.remove());

// The limit on CPU time ends a quadratic listing, which would take minutes.
const list = (input: string): string =>
  execFileSync('prlimit', ['--cpu=20', program], { input, encoding: 'utf8', maxBuffer: 16 << 20 });

test('lists and resolves a long list of descriptors with one request, even if the node is slow', () => {
  const lines = Array.from({ length: 500_000 }, (_, fd) => `${fd}\t/${fd % 7}\n`).join('');
  expect(list(lines) === lines).toBe(true); // a diff would be too large
});

test('skips malformed, repeated and unordered lines', () => {
  expect(list('\n0\t/a\nx\t/b\n3\t/c\td\n3\t/e\n2\t/f\n4\n-5\t/g\n4294967302\t/h\n9\t/i')).toBe(
    '0\t/a\n3\t/c\td\n9\t/i\n',
  );
});

test('a file name cannot add a line to the list, which would hide the later descriptors', async () => {
  const files = new UserFiles(NATIVE_DIRECTORY);
  const fd = openSync(join(scratch.path, 'a\n99999\tb'), 'w');
  const [text] = await files.procMemory.read('fd', [{ outerPid: process.pid, uid: 0 }], 1 << 20);
  closeSync(fd);
  files.close();
  expect(String(text)).toContain(`\n${fd}\t${scratch.path}/a?99999\tb\n`);
});
