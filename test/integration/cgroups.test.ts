// Tests that the agent survives when a cgroup disappears while the agent is using the cgroup.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

// Each case runs in a separate Node.js process, because Jest would swallow an unhandled promise rejection.
test.each([
  ['kill', 'done'],
  ['thaw', 'done'],
  ['freeze', 'ENOENT'],
])('does not crash the agent when asked to %s a cgroup that has disappeared', (method, expected) => {
  const program = `(async () => require(process.argv[1]).Cgroups.${method}('/nowhere'))().then(() => 'done', ({ code }) => code).then((outcome) => setTimeout(console.log, 50, outcome))`;
  const outcome = execFileSync(
    process.execPath,
    ['-e', program, join(__dirname, '../../dist/agent/platform/linux/cgroups.js')],
    { encoding: 'utf8' },
  );
  expect(outcome).toBe(`${expected}\n`);
});
