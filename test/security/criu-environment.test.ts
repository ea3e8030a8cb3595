// Tests that a user's CRIU loads no library from its working directory, which holds another node's files.
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { scratchDirectory } from '../helpers/scratch';

const WORKER = join(__dirname, '../../native/build/krg-criu-worker');
const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test.each([
  ['/opt/a:/opt/b', true],
  ['/opt/a:', false],
  [':/opt/a', false],
  ['/opt/a;lib', false],
])("passes LD_LIBRARY_PATH=%s to a user's CRIU: %s", async (LD_LIBRARY_PATH, isKept) => {
  const args = ['--user', '65534:65534:0:', '--freezer', scratch.path, '--', '/bin/sh', '-c', '/usr/bin/env'];
  const worker = spawn(WORKER, args, { env: { LD_LIBRARY_PATH } });
  const environment = await text(worker.stderr);
  expect(environment).toContain('KRG_CRIU=');
  expect(environment.includes('LD_LIBRARY_PATH=')).toBe(isKept);
});
