// The agent's own cgroup, in a folder that looks like a hierarchy, and its place before the out-of-memory
// killer, in a file that looks like one.
import { mkdtempSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  enterAgentCgroup,
  isSystemdServiceCgroup,
  exemptFromOomKiller,
} from '../../../../../agent/platform/linux/agent-priority';

const mount = mkdtempSync(join(tmpdir(), 'krg-own-cgroup-'));
const agentCgroup = join(mount, 'krgd');
const read = (name: string): string => readFileSync(join(agentCgroup, name), 'utf8');

beforeEach(() => {
  rmSync(agentCgroup, { recursive: true, force: true });
  mkdirSync(mount, { recursive: true });
});
afterAll(() => rmSync(mount, { recursive: true }));

test('where the hierarchy hands out CPU and memory the agent has the highest weight and is protected', () => {
  writeFileSync(join(mount, 'cgroup.subtree_control'), 'cpuset cpu memory pids\n');
  expect(enterAgentCgroup(mount, join(mount, 'system.slice'))).toBe(
    join(mount, 'system.slice', 'cgroup.procs'),
  );
  expect(read('cpu.weight')).toBe('10000');
  expect(read('memory.min')).toBe(String(128 << 20));
  expect(read('cgroup.procs')).toBe(String(process.pid));
});

test('only what is handed out is asked for', () => {
  writeFileSync(join(mount, 'cgroup.subtree_control'), 'cpu\n');
  enterAgentCgroup(mount, mount);
  expect(read('cpu.weight')).toBe('10000');
  expect(existsSync(join(agentCgroup, 'memory.min'))).toBe(false);
});

test('where nothing is handed out the agent stays where it is', () => {
  writeFileSync(join(mount, 'cgroup.subtree_control'), '\n');
  expect(enterAgentCgroup(mount, mount)).toBeUndefined();
  expect(existsSync(agentCgroup)).toBe(false);
});

test.each([
  ['0', '0'],
  ['321', '321'],
  ['-1000', '0'],
])('an agent that began with %s is never killed, and starts programs with %s', (initialScore, childScore) => {
  const file = join(mount, 'oom_score_adj');
  writeFileSync(file, `${initialScore}\n`);
  const withDefaultScore = exemptFromOomKiller(file);
  const read = (): string => readFileSync(file, 'utf8');
  expect(read()).toBe('-1000');
  expect(withDefaultScore(read)).toBe(childScore);
  expect(read()).toBe('-1000');
  expect(() =>
    withDefaultScore(() => {
      throw new Error('it does not start');
    }),
  ).toThrow('it does not start');
  expect(read()).toBe('-1000');
});

test.each([
  ['/krg.slice/krgd.service', true],
  ['/krg.slice/krgd.service/below', true],
  ['/user.slice/session-1.scope', false],
  ['/', false],
])('in %s systemd looks after the agent: %s', (cgroup, expected) => {
  expect(isSystemdServiceCgroup(cgroup)).toBe(expected);
});
