// Tests that invalid frames harm neither the deputy nor the user's terminal on the home node. A fixture plays the
// shell and the shim around a real deputy.
import { execFileSync } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { join } from 'node:path';
import { RemoteTree } from '../../agent/migration/trees/remote-tree';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { encodeFrame, FRAME, ReceivedFrame } from '../../agent/platform/wire/frames';
import { encodeControl } from '../../agent/platform/wire/control';
import { NATIVE_DIRECTORY } from '../helpers/lone-shim';

const FIXTURE = join(__dirname, '../fixtures/deputy-terminal.py');
const PLAN = encodeDeputyPlan({
  pid: 1,
  channels: [
    { id: 0, kind: 'tty', direction: 'io', fd: 0, isShared: true },
    { id: 1, kind: 'pipe', direction: 'out', fd: 1 },
  ],
});

test.each([
  ['cannot select a line discipline', 'discipline', { discipline: 0, applied: true }],
  ["cannot keep the deputy busy with a terminal's end-of-input mark in a pipe", 'empty', { closed: true }],
  ["cannot fill the deputy's memory with output that must wait", 'flood', { bounded: true }],
])('a shim %s', (_title, scenario, expected) => {
  const args = [FIXTURE, NATIVE_DIRECTORY, JSON.stringify(FRAME), scenario, PLAN];
  expect(JSON.parse(execFileSync('python3', args, { encoding: 'utf8', timeout: 60_000 }))).toEqual(expected);
});

test("lets the remote node continue a deputy after the user's SIGSTOP", () => {
  const relay = Object.assign(new EventEmitter(), { send: () => true });
  const record = { pid: process.pid, pids: [process.pid], channels: [], generation: 1 };
  const [peers, limits, unused] = [{ relay: () => relay }, { remote_timeout_s: 60 }, {} as never];
  const tree = new RemoteTree(record as never, unused, peers as never, limits, unused);
  const payload = encodeControl('DeputyStop', { pid: process.pid, stopId: 7 });
  tree.resume();
  for (const type of [FRAME.joined, FRAME.continued])
    relay.emit('frame', new ReceivedFrame(type, [encodeFrame(type, payload)]));
  expect(tree.takeContinued(process.pid, 7)).toBe(true);
});
