// Tests the check of callers in an agent that has a seccomp filter of its own, as from a hardened systemd unit.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';

const CONFINE = join(__dirname, '../fixtures/confine.py');
const CALLER_CHECK = join(__dirname, '../../dist/agent/migration/trees/caller-check');

test("does not take a caller's filter for the agent's because the numbers of filters are equal", () => {
  // The process checks itself, and so has exactly as many filters as the agent.
  const script = `const agent = {
      config: {}, guests: { ofCgroup() {} }, guestNamespace: {},
      cgroups: { nameOf() {}, pathOf() {}, recordAt: () => '' },
      files: { labels: { probe: async () => [] } },
    };
    new (require('${CALLER_CHECK}').CallerCheck)(agent).mayBeConfined(process.pid, 0, 'control').then(console.log);`;
  const check = (...prefix: string[]): string => {
    const { stdout, stderr } = spawnSync('env', [...prefix, process.execPath, '-e', script], {
      encoding: 'utf8',
    });
    return stdout + stderr;
  };
  expect(check()).toBe('false\n');
  expect(check('python3', CONFINE, 'privileged-seccomp')).toBe('true\n');
});
