// Tests that an agent without free descriptors does not take a running process for an exited one. The agent would
// otherwise start a second guest namespace, and kill the guests of the first. Also tests that the shortage does not
// crash the agent.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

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

// `exhaust` takes all descriptors for longer than any of the poll intervals.
const PRELUDE = `
const [, root, scratch] = process.argv;
const load = (name) => require(root + '/dist/agent/' + name);
const { setTimeout: pause } = require('timers/promises');
const exhaust = async () => {
  const taken = [];
  try { for (;;) taken.push(fs.openSync('/dev/null')); } catch {}
  await pause(250);
  for (const fd of taken) fs.closeSync(fd);
};`;

test.each([
  [
    "the wait for a guest's last process",
    `const cgroups = new (load('platform/linux/cgroups').Cgroups)();
    const guests = new (load('migration/trees/guests').Guests)(scratch, undefined, cgroups);
    const [record, shortage] = [{ pid: 7, generation: -1 }, exhaust()];
    guests.trackLeftBehind(record);
    await shortage;
    assert.equal(guests.leftBehind.size, 1);
    while (guests.leftBehind.size > 0) await pause(10);`,
  ],
  [
    'the sampling of resumed waits',
    `const agent = { guests: { outerPidsOf: () => [process.pid] }, sleepTimes: { observe() {} } };
    load('migration/target/resumed-waits').sampleResumedWaits(agent);
    await exhaust();`,
  ],
  [
    'a slow query',
    `const files = new (load('platform/native/user-files').UserFiles)(root + '/native/build');
    await files.findForRoot('/', ['/etc']);
    const helper = Number(child_process.execSync('pgrep -x krg-user-files -P ' + process.pid));
    process.kill(helper, 'SIGSTOP');
    process.on('exit', () => process.kill(helper, 'SIGKILL'));
    const query = files.findForRoot('/', ['/etc']);
    await exhaust();
    process.kill(helper, 'SIGCONT');
    await query;`,
  ],
  [
    'the start of krg-user-files',
    `const files = new (load('platform/native/user-files').UserFiles)(root + '/native/build');
    await Promise.all([exhaust(), assert.rejects(files.findForRoot('/', ['/etc']))]);
    await files.findForRoot('/', ['/etc']);`,
  ],
  [
    'the admission of a local connection',
    `const [{ SocketListener }, socket] = [load('platform/native/socket-listener'), new net.Socket()];
    void exhaust();
    SocketListener.prototype.admit({ pid: process.pid }, socket);
    assert(socket.destroyed);`,
  ],
])('survives a shortage of descriptors during %s', (_, steps) => {
  const script = `${PRELUDE} (async () => { ${steps} fs.writeSync(1, 'survived'); process.exit(); })();`;
  const command = ['--nofile=64:64', process.execPath, '-e', script, join(__dirname, '../..'), scratch.path];
  expect(execFileSync('prlimit', command, { encoding: 'utf8', timeout: 60_000 })).toBe('survived');
});
