// Security tests for deleted directories. An attacker deletes a directory that a process has open, replaces
// the parent directory with a symlink to a root-owned directory, and has the process migrated or restarted.
// The restore recreates deleted files and directories by name, and must not follow the symlink. Nor may another
// user reach the recreated files while they have a name.
import { chmodSync, chownSync, mkdirSync, mkdtempSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { ATTACKER, asUser, setprivFor } from '../helpers/attacker';
import { HOLD_GHOSTS, startUpgradedProgram, watchForGhosts } from '../helpers/ghosts';
import type { Lab } from '../helpers/lab';
import { migrateTo, scratchDirectory, locateProcess, tryMigrate } from '../helpers/migration';
import { refusalLike } from '../helpers/refusal-matchers';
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

/** Returns the attributes of root's directories that would reveal even a temporary change. */
const statRootDirs = (): unknown =>
  [rootDir, join(rootDir, 'etc')].map((path) => {
    const { uid, mode, mtimeMs, ctimeMs } = statSync(path);
    return { uid, mode, mtimeMs, ctimeMs };
  });

const PROGRAM = 'exec 7<>../../f/new 8<.; cd /; echo $$; read; echo >&7 && echo goes on; read';

/**
 * Starts PROGRAM as `uid`. The attacker then deletes the open directory and the open file of the process,
 * and replaces their parent directories with symlinks to root's directory.
 */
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
  ["the attacker's process", ATTACKER, ''],
  ["a root process in the attacker's directory", 0, ''],
  ["the attacker's process with a symlink through /proc/1/root", ATTACKER, '/proc/1/root'],
])("migrates %s without touching root's directory", async (_title, uid, linkPrefix) => {
  const before = statRootDirs();
  const { running, pid } = await start(uid, linkPrefix);
  await lab.output('n1', ['migrate', '--force', String(pid), 'n2']); // a deleted directory is no safe point
  expect(statRootDirs()).toEqual(before);
  expect(await locateProcess(lab, pid)).toBe('n2');
  await expectToContinue(running);
});

test.each([
  ["the attacker's checkpoint", ATTACKER],
  ["root's checkpoint", 0],
])("lets root restart %s without touching root's directory", async (_title, uid) => {
  const before = statRootDirs();
  const { running, pid } = await start(uid, '');
  await lab.output('n1', ['checkpoint', '--kill', String(pid)]);
  await running.result();
  const restarted = lab.spawn('n1', ['restart', String(pid)]);
  await expectToContinue(restarted);
  expect(statRootDirs()).toEqual(before);
});

test('keeps a process whose working directory is deleted where ".." is still its parent', async () => {
  const parent = mkdtempSync(join(scratch.path, 'own-'));
  chownSync(parent, ATTACKER, ATTACKER);
  const program =
    'mkdir build; cd build; rmdir ../build; echo $$; read; echo 42 >../result; cd ..; cat result; read';
  const user = ['setpriv', '--reuid', String(ATTACKER), '--regid', String(ATTACKER), '--clear-groups'];
  const running = lab.spawn('n1', [...user, 'bash', '-c', program], { cwd: parent });
  const pid = Number((await running.waitForOutput(/^(\d+)\n/))[1]);
  expect(await tryMigrate(lab, pid, 'n2')).toMatchObject({
    error: refusalLike('working-directory-deleted', `${parent}/build`),
  });
  running.stdin.write('\n');
  await running.waitForOutput(/^42$/m);
  await migrateTo(lab, pid, 'n2');
  running.stdin.end('\n');
  await running.result();
});

test.each([
  ['a user', ATTACKER],
  ['root', 0],
])('lets no other user reach the deleted files of %s in a migration or a restart', async (_title, uid) => {
  const cwd = mkdtempSync(join(scratch.path, 'own-'));
  chownSync(cwd, uid, uid);
  const stopWatching = await watchForGhosts(lab, uid);
  const running = lab.spawn('n1', [...setprivFor(uid), ...HOLD_GHOSTS], { cwd });
  const [, pid = ''] = await running.waitForOutput(/^pid (\d+)\n/);
  await lab.output('n1', ['checkpoint', pid]);
  for (const node of ['n2', 'n3', 'n1']) await lab.output('n1', ['migrate', '--force', pid, node]);
  running.stdin.end('\n');
  const migrated = await running.result();
  const restarted = await lab.exec('n1', ['restart', pid], { stdin: '\n' });
  expect(await stopWatching()).toEqual({ reached: [], left: [] });
  for (const { stdout } of [migrated, restarted]) expect(stdout).toContain('unchanged');
});

test("does not make another user's deleted setuid file a setuid program of the tree's user", async () => {
  const path = join(scratch.path, 'setuid');
  await lab.output('n1', ['install', '-m', '6755', '-o', '51078', '/bin/true', path]);
  const script = `exec 3<${path}; echo $$; read -r _; stat -Lc '%u %a' /dev/fd/3`;
  const running = lab.spawn('n1', [...setprivFor(ATTACKER), 'sh', '-c', script], { cwd: '/' });
  const [, pid = ''] = await running.waitForOutput(/^(\d+)\n/);
  await lab.output('n1', ['sh', '-c', `rm ${path}; migrate ${pid} n2`]);
  running.stdin.end('\n');
  expect((await running.result()).stdout).toBe(`${pid}\n${ATTACKER} 755\n`);
});

test.each([
  ['a user', ATTACKER],
  ['root', 0],
])('lets no other user take the path of an upgraded executable of %s', async (_title, uid) => {
  const { running, pid } = await startUpgradedProgram(lab, uid, join(scratch.path, `upgraded-${uid}`));
  await lab.output('n1', ['checkpoint', String(pid)]);
  for (const node of ['n2', 'n1']) {
    await migrateTo(lab, pid, node);
    running.stdin.write(`${node}\n`);
    expect((await running.waitForOutput(new RegExp(`^${node} (.*)\n`, 'm')))[1]).toBe('[]');
  }
  running.stdin.end();
  await running.result();
  expect((await lab.exec('n1', ['restart', String(pid)], { stdin: 'restart\n' })).stdout).toContain(
    'restart []',
  );
});
