// Cgroups that vanish while an agent uses them.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

// A process of its own, since jest keeps to itself what nobody waits for.
test.each([
  ['kill', 'done'],
  ['thaw', 'done'],
  ['freeze', 'ENOENT'],
])('a cgroup that vanishes before its agent can %s it does not end that agent', (method, expected) => {
  const program = `(async () => require(process.argv[1]).Cgroups.${method}('/nowhere'))().then(() => 'done', ({ code }) => code).then((outcome) => setTimeout(console.log, 50, outcome))`;
  const outcome = execFileSync(
    process.execPath,
    ['-e', program, join(__dirname, '../../dist/agent/platform/linux/cgroups.js')],
    { encoding: 'utf8' },
  );
  expect(outcome).toBe(`${expected}\n`);
});
