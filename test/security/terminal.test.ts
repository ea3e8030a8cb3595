// Tests what an untrusted node can do to its guest's terminal on the home node. A fixture plays the shell and the
// node around a real deputy. forged-responses.test.ts tests that the agent restricts the deputy.
import { execFileSync } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { RemoteTree } from '../../agent/migration/trees/remote-tree';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { encodeFrame, FRAME, ReceivedFrame } from '../../agent/platform/wire/frames';
import { encodeControl } from '../../agent/platform/wire/control';
import { NATIVE_DIRECTORY } from '../helpers/lone-shim';

const FIXTURE = join(__dirname, '../fixtures/hostile-terminal.py');
const PLAN = encodeDeputyPlan({
  pid: 1,
  channels: [
    { id: 0, kind: 'tty', direction: 'io', fd: 0, isShared: true },
    { id: 1, kind: 'pipe', direction: 'out', fd: 1 },
  ],
});

test.each([
  [
    'neither reads nor configures the terminal in the background',
    'background',
    { stolen: false, unchanged: true, output: true, appliedInForeground: true },
  ],
  [
    "only writes to a terminal that is not the job's controlling terminal",
    'detached',
    { stolen: false, unchanged: true, output: true },
  ],
  [
    'writes nothing in the background after `stty tostop`',
    'tostop',
    { background: '', foreground: 'output' },
  ],
  ['cannot select a line discipline', 'discipline', { discipline: 0, applied: true }],
  ['leaves no settings behind while the job is stopped', 'stop', { restored: true, reapplied: true }],
  ['loses the terminal when the job ends', 'ended', { restored: true, unchanged: true, output: '' }],
  ['can end the raw mode that the program had set at home', 'editor', { normal: true }],
  ["cannot keep the deputy busy with a terminal's end-of-input mark in a pipe", 'empty', { closed: true }],
  ["cannot fill the deputy's memory with output that must wait", 'flood', { bounded: true }],
])('an untrusted node %s', (_title, scenario, expected) => {
  const args = [FIXTURE, NATIVE_DIRECTORY, JSON.stringify(FRAME), scenario, PLAN];
  expect(JSON.parse(execFileSync('python3', args, { encoding: 'utf8', timeout: 60_000 }))).toEqual(expected);
});

test.each([
  ['a trusted', undefined, true],
  ['no untrusted', { node: 'n2' }, false],
])("lets %s node continue a deputy after the user's SIGSTOP", (_kind, taint, isContinued) => {
  const relay = Object.assign(new EventEmitter(), { send: () => true });
  const record = { pid: process.pid, pids: [process.pid], channels: [], generation: 1, taint };
  const [peers, limits, unused] = [{ relay: () => relay }, { remote_timeout_s: 60 }, {} as never];
  const tree = new RemoteTree(record as never, unused, unused, peers as never, limits, unused);
  const payload = encodeControl('DeputyStop', { pid: process.pid, stopId: 7 });
  tree.resume();
  for (const type of [FRAME.joined, FRAME.continued])
    relay.emit('frame', new ReceivedFrame(type, [encodeFrame(type, payload)]));
  expect(tree.takeContinued(process.pid, 7)).toBe(isContinued);
});
