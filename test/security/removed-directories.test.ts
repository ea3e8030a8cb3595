// Somebody removes the directory in which a program stands and puts a link to one of root's in its place, then
// has the program moved. What had lost its name is made anew by name.
import { chmodSync, chownSync, mkdirSync, mkdtempSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, asUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { migrateTo, scratchDirectory, locateProcess } from '../helpers/migration';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;
let scratch: { path: string; remove: () => void };
let rootDir: string;

beforeAll(async () => {
  lab = await sharedLab();
  scratch = scratchDirectory();
  chmodSync(scratch.path, 0o755);
  rootDir = join(scratch.path, 'roots');
  mkdirSync(rootDir, { mode: 0o755 });
  mkdirSync(join(rootDir, 'etc'), { mode: 0o700 });
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/** What would show that anything of root's was touched, if only for a moment. */
const statRootDirs = (): unknown =>
  [rootDir, join(rootDir, 'etc')].map((path) => {
    const { uid, mode, mtimeMs, ctimeMs } = statSync(path);
    return { uid, mode, mtimeMs, ctimeMs };
  });

const PROGRAM = 'exec 7<>../../f/new; echo $$; read; echo >&7 && echo goes on; read';

/** Starts the program in a directory that is not there any more; what was above it leads to root's now. */
async function start(uid: number, linkPrefix: string): Promise<{ running: TestProcess; pid: number }> {
  const attackerDir = mkdtempSync(join(scratch.path, 'own-'));
  chownSync(attackerDir, ATTACKER, ATTACKER);
  await asUser(lab, 'n1', `cd ${attackerDir}; mkdir -p d/etc f; chmod 777 d/etc`);
  const setprivArgs = ['setpriv', '--reuid', String(uid), '--regid', String(uid), '--clear-groups'];
  const running = lab.spawn('n1', [...setprivArgs, 'bash', '-c', PROGRAM], {
    cwd: join(attackerDir, 'd/etc'),
  });
  const pid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  const exchange = `rm -f f/new; rmdir d/etc d f; ln -s ${linkPrefix}${rootDir} d; ln -s ${linkPrefix}${rootDir} f`;
  await asUser(lab, 'n1', `cd ${attackerDir}; ${exchange}`);
  return { running, pid };
}

async function expectToContinue(running: TestProcess): Promise<void> {
  running.stdin.write('\n');
  await running.waitForOutput(/goes on/);
  running.stdin.end('\n');
  await running.result();
}

test.each([
  ['a program of his own', ATTACKER, ''],
  ["a program of root's that was started there", 0, ''],
  ["a program of his own, by way of a process of root's", ATTACKER, '/proc/1/root'],
])('%s moves and goes on, and root has what root had', async (_title, uid, linkPrefix) => {
  const before = statRootDirs();
  const { running, pid } = await start(uid, linkPrefix);
  await migrateTo(lab, pid, 'n2');
  expect(statRootDirs()).toEqual(before);
  expect(await locateProcess(lab, pid)).toBe('n2');
  await expectToContinue(running);
});

test.each([
  ['of his own', ATTACKER],
  ["of root's", 0],
])('so it is when root starts a saved program %s again', async (_title, uid) => {
  const before = statRootDirs();
  const { running, pid } = await start(uid, '');
  await lab.output('n1', ['checkpoint', '--kill', String(pid)]);
  await running.result();
  const restarted = lab.spawn('n1', ['restart', String(pid)]);
  await expectToContinue(restarted);
  expect(statRootDirs()).toEqual(before);
});
