// A bare lab: nodes as machines before krg, whose /etc and /var/lib are their own, and nobody's but the lab's
// when it ends.
import { existsSync } from 'node:fs';
import { startLab, type Lab } from '../helpers/lab';
import { leftoversOf } from '../helpers/lab-leftovers';

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
});

test('no agent runs, and nobody has made a cluster', async () => {
  expect(
    await lab.output('n1', [
      'sh',
      '-c',
      'ps -e -o comm= | sort | uniq | tr "\\n" " "; ls /run/krg; ls -d /etc/krg /var/lib/krg 2>/dev/null || echo none',
    ]),
  ).toBe('krg-init ps sh sort tr uniq krgd.log\nnone');
});

test('what a node writes to /etc and /var/lib is its own, and survives a loss of power', async () => {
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

test('what is started in the background ends with the lab', async () => {
  await lab.output('n2', ['sh', '-c', 'setsid sleep 1000 </dev/null >/dev/null 2>&1 &']);
  await lab.stop();
  expect(leftoversOf(lab.name)).toEqual([]);
});
