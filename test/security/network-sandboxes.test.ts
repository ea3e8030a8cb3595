// Tests the sandbox of a tree that returns home with a socket, and so has the node's own files but a proxied network.
// The user controls that network, in which a setuid program such as `su` could look up accounts.
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { migrateTo } from '../helpers/migration';
import type { TestProcess } from '../helpers/running';

let lab: Lab;
let shell: TestProcess;
let pid: number;

const onHome = (script: string): Promise<string> => lab.output('n1', ['sh', '-ec', script], { cwd: '/' });

let commandCount = 0;
async function run(command: string): Promise<string | undefined> {
  shell.stdin.write(`echo "${++commandCount}: $(${command})."\n`);
  return (await shell.waitForOutput(new RegExp(`^${commandCount}: (.*)\\.$`, 'm')))[1];
}

async function roundTrip(): Promise<void> {
  await migrateTo(lab, pid, 'n2');
  await migrateTo(lab, pid, 'n1');
}

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
  await onHome('mkdir -p /snap/core /srv/late; install -m 4755 /usr/bin/id /srv/id');
  const script = 'exec 3<>/dev/udp/127.0.0.1/9; echo pid $$; while read -r line; do eval "$line"; done';
  shell = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  pid = Number((await shell.waitForOutput(/^pid (\d+)$/m))[1]);
});
afterAll(() => lab.stop());

test('runs no setuid program with privileges', async () => {
  expect(await run('/srv/id -u')).toBe('0');
  await roundTrip();
  expect(await run('/srv/id -u')).toBe(String(ATTACKER));
});

test("shows the node's later mounts, except for snaps, which contain setuid programs", async () => {
  await onHome('for path in /snap/core /srv/late; do mount -t tmpfs none $path; touch $path/file; done');
  expect([await run('ls /srv/late'), await run('ls /snap/core')]).toEqual(['file', '']);
});

test('runs setuid programs again after the tree has returned without a socket', async () => {
  shell.stdin.write('exec 3<&-\n');
  await run('true');
  await roundTrip();
  expect(await run('/srv/id -u')).toBe('0');
});
