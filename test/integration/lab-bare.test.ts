// Tests a bare lab: virtual nodes, started by krglab, that resemble machines on which krg has not been set up
// yet. Each node has a private /etc and /var/lib, which never affect the test machine and disappear with the
// lab.
import { existsSync } from 'node:fs';
import { startLab, type Lab } from '../helpers/lab';
import { leftoversOf } from '../helpers/lab-leftovers';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
});

test('starts with no agent and no cluster configuration', async () => {
  expect(
    await lab.output('n1', [
      'sh',
      '-c',
      'ps -e -o comm=; ls /run/krg; ls -d /etc/krg /var/lib/krg 2>/dev/null || echo none',
    ]),
  ).toBe('krg-init\nsh\nps\nadmit-outside-callers\nkrgd.log\nnone');
});

test('keeps writes to /etc and /var/lib private to the node, and preserves them across a power loss', async () => {
  await lab.output('n1', [
    'sh',
    '-c',
    'mkdir -p /etc/krg /var/lib/krg; echo 1 >/etc/krg/probe; echo 2 >/var/lib/krg/probe; head -c 0 /etc/passwd',
  ]);
  expect(existsSync('/etc/krg/probe') || existsSync('/var/lib/krg/probe')).toBe(false);
  expect(
    await lab.output('n2', ['sh', '-c', 'ls /etc/krg /var/lib/krg 2>/dev/null; wc -l </etc/passwd']),
  ).toMatch(/^[1-9]\d*$/);
  await lab.kill('n1');
  await lab.boot('n1');
  expect(await lab.output('n1', ['cat', '/etc/krg/probe', '/var/lib/krg/probe'])).toBe('1\n2');
});

test('kills background processes when the lab stops', async () => {
  await lab.output('n2', ['sh', '-c', 'setsid sleep 1000 </dev/null >/dev/null 2>&1 &']);
  await lab.stop();
  expect(leftoversOf(lab.name)).toEqual([]);
});
