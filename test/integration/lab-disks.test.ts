// Tests a lab (virtual nodes on one machine, started by krglab) whose nodes have private disks. No node sees
// another node's writes, and each disk lasts as long as the lab.
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { spawnKrglab, startLab, type Lab } from '../helpers/lab';
import { leftoversOf } from '../helpers/lab-leftovers';
import { scratchDirectory } from '../helpers/scratch';
import { makeSmallRoot } from '../helpers/small-root';
import { refusalStderr } from '../helpers/refusal-matchers';

let lab: Lab;
let minimalRoot: string;
const shell = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });

beforeAll(async () => {
  minimalRoot = mkdtempSync(join(tmpdir(), 'krg-root-'));
  makeSmallRoot(minimalRoot);
  lab = await startLab({ nodes: 3, agent: false, disks: 'own', roots: [`n3=${minimalRoot}`] });
});
afterAll(() => {
  rmSync(minimalRoot, { recursive: true });
});

test("shows a node the machine's files, and keeps the node's changes private", async () => {
  const file = `/usr/bin/krg-probe-${process.pid}`;
  await shell('n1', `echo mine >${file}; echo more >>/etc/passwd; rm /usr/bin/env; ls -ld /tmp`);
  expect(await shell('n2', `ls ${file} 2>&1; tail -n 1 /etc/passwd; ls /usr/bin/env`)).toMatch(
    /No such file.*\n(?!more).*\n\/usr\/bin\/env$/,
  );
  expect([file, '/usr/bin/env'].map((path) => existsSync(path))).toEqual([false, true]);
  expect(await shell('n1', 'stat -c %a / /tmp')).toBe('755\n1777');
});

test('shares a directory of the machine with one node only', async () => {
  const { path, remove } = scratchDirectory(); // shared with n1
  await shell('n1', `echo kept >${path}/n1`);
  await shell('n2', `mkdir -p ${path}; echo lost >${path}/n2`);
  expect(readdirSync(path)).toEqual(['n1']);
  remove();
});

test("preserves a node's disk across a power loss", async () => {
  await lab.kill('n1');
  await lab.boot('n1');
  expect(await shell('n1', `cat /usr/bin/krg-probe-*; ls /usr/bin/env 2>&1 || true`)).toMatch(
    /^mine\n.*No such file/,
  );
});

test('runs a node on another root file system, with only krg added from the machine', async () => {
  expect(
    await shell('n3', 'krglab --version; ls -d /usr/bin/python3 /usr/bin/gcc /home 2>&1 || true'),
  ).toMatch(/^krglab \d[.\d]+\n(.*No such file.*\n?){3}$/);
  await shell('n3', 'echo x >/usr/probe');
  expect(existsSync(join(minimalRoot, 'usr/probe'))).toBe(false);
});

test('removes the disks when the lab stops', async () => {
  await lab.stop();
  expect(leftoversOf(lab.name)).toEqual([]);
  expect(existsSync('/usr/bin/env') && existsSync(join(minimalRoot, 'usr/bin'))).toBe(true);
});

test('refuses an incomplete root file system and names the missing part', async () => {
  const empty = mkdtempSync(join(tmpdir(), 'krg-empty-'));
  const start = ['start', '--name', `${lab.name}e`, '--nodes', '1', '--root', `n1=${empty}`];
  expect(await spawnKrglab(start, { stdin: '' }).result()).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`${empty} lacks programs that a node needs: sh`) as string,
  });
  rmSync(empty, { recursive: true });
  expect(await spawnKrglab([...start.slice(0, -2), '--systemd'], { stdin: '' }).result()).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalStderr('krglab', 'lab-root-required', 'n1')) as string,
  });
});
