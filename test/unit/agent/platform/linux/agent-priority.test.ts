// Tests how the agent protects itself with its own cgroup and its OOM score. A temporary directory imitates
// the cgroup hierarchy, and a regular file imitates oom_score_adj.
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

test('takes the highest CPU weight and protects its memory if both controllers are enabled', () => {
  writeFileSync(join(mount, 'cgroup.subtree_control'), 'cpuset cpu memory pids\n');
  expect(enterAgentCgroup(mount, join(mount, 'system.slice'))).toBe(
    join(mount, 'system.slice', 'cgroup.procs'),
  );
  expect(read('cpu.weight')).toBe('10000');
  expect(read('memory.min')).toBe(String(128 << 20));
  expect(read('cgroup.procs')).toBe(String(process.pid));
});

test('configures only the enabled controllers', () => {
  writeFileSync(join(mount, 'cgroup.subtree_control'), 'cpu\n');
  enterAgentCgroup(mount, mount);
  expect(read('cpu.weight')).toBe('10000');
  expect(existsSync(join(agentCgroup, 'memory.min'))).toBe(false);
});

test('stays in its cgroup if no controller is enabled', () => {
  writeFileSync(join(mount, 'cgroup.subtree_control'), '\n');
  expect(enterAgentCgroup(mount, mount)).toBeUndefined();
  expect(existsSync(agentCgroup)).toBe(false);
});

test.each([
  ['0', '0'],
  ['321', '321'],
  ['-1000', '0'],
])(
  'exempts an agent with the initial score %s from the OOM killer, and starts children with %s',
  (initialScore, childScore) => {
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
  },
);

test.each([
  ['/krg.slice/krgd.service', true],
  ['/krg.slice/krgd.service/below', true],
  ['/user.slice/session-1.scope', false],
  ['/', false],
])("decides whether %s is the cgroup of the agent's systemd service: %s", (cgroup, expected) => {
  expect(isSystemdServiceCgroup(cgroup)).toBe(expected);
});
