// Tests that an agent without free descriptors does not take a running process for an exited one. The agent would
// otherwise start a second guest namespace, and kill the guests of the first.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

const READ_OWN_STAT = `
const { readStat } = require(process.argv[1]);
try { for (;;) fs.openSync('/dev/null'); } catch {}
try { fs.writeSync(1, readStat(process.pid) === undefined ? 'exited' : 'running'); }
catch ({ code }) { fs.writeSync(1, code); }`;

test('fails to read a process instead of reporting its exit', () => {
  const module = join(__dirname, '../../dist/agent/platform/linux/proc/proc');
  const command = ['--nofile=64:64', process.execPath, '-e', READ_OWN_STAT, module];
  expect(execFileSync('prlimit', command, { encoding: 'utf8' })).toBe('EMFILE');
});
