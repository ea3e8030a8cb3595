// Tests that `krgrun --task --restart` resumes the checkpoints that released versions of krg have written, and
// that a checkpoint stays bound to the source of its task.
import { execFileSync } from 'node:child_process';
import { appendFileSync, cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundleTask, stopBundler } from '../../task/bundle';
import { relabelCheckpoint, verifyHeader } from '../../task/signed-checkpoint';
import { eventually } from '../helpers/eventually';
import { refusalText } from '../helpers/refusal-matchers';
import { startRootlessCluster, type RootlessNode } from '../helpers/rootless-cluster';
import type { TestProcess } from '../helpers/running';

const RELEASED = join(__dirname, '../fixtures/released');
const RESUMED = /^count [1-9]\d*, prototype null, index 2, text krg\n/;

let cluster: Awaited<ReturnType<typeof startRootlessCluster>>;
let node: RootlessNode;
beforeAll(async () => {
  cluster = await startRootlessCluster(1);
  node = cluster.nodes[0]!;
}, 120_000);
afterAll(async () => {
  await stopBundler();
  await cluster.stop();
});

const inHome = (path: string): string => join(node.home, path);
const restart = (): TestProcess =>
  node.spawn(
    'krgrun',
    ...'--checkpoint-dir kept --checkpoint-every 100ms --restart --task count.mjs'.split(' '),
  );
const restoreSource = (): void => cpSync(join(RELEASED, 'task-source'), node.home, { recursive: true });
const changeSource = (): void => appendFileSync(inHome('describe.mjs'), 'console.log("changed");\n');
const readCheckpoint = (): Buffer => readFileSync(inHome('kept/count.mjs.checkpoint'));

function copyFixture(commit: string): void {
  restoreSource();
  rmSync(inHome('end'), { force: true });
  cpSync(join(RELEASED, commit, 'task'), inHome('kept'), { recursive: true });
  execFileSync('chown', ['-R', `--reference=${node.home}`, inHome('kept')]);
  execFileSync('chmod', ['-R', 'go=', inHome('kept')]);
}

async function expectRefusal(
  code: 'task-checkpoint-unverifiable' | 'task-checkpoint-other-program',
): Promise<void> {
  const before = readCheckpoint();
  const { code: status, stdout, stderr } = await restart().result();
  expect([status, stdout]).toEqual([1, '']);
  expect(stderr).toMatch(refusalText(code));
  expect(readCheckpoint()).toEqual(before);
}

async function expectResume(): Promise<void> {
  writeFileSync(inHome('end'), '');
  const { code, stdout, stderr } = await restart().result();
  expect([code, stderr]).toEqual([0, '']);
  expect(stdout).toMatch(RESUMED);
}

test.each(['2bfda3876', 'b908f759'])(
  'resumes a checkpoint of %s only with the same source',
  async (commit) => {
    copyFixture(commit);
    changeSource();
    await expectRefusal('task-checkpoint-unverifiable');
    restoreSource();
    await expectResume();
  },
);

test('binds a new checkpoint to the source, and not to the bundle', async () => {
  copyFixture('2bfda3876');
  const [released, key] = [readCheckpoint(), readFileSync(inHome('kept/key'))];
  const running = restart();
  await eventually(
    () => Promise.resolve(readCheckpoint()),
    (stored) => !stored.equals(released),
  );
  running.kill('SIGKILL');
  await running.result();
  const { hash, sourceHash } = await bundleTask(inHome('count.mjs'));
  // Stored checkpoints contain this value, so no version of krg or esbuild may compute another.
  expect(sourceHash).toBe('1518192d3b6aa5ad272fddbb2046f05ffd340919b7aeeaef699bbac9f4d44c30');
  expect(verifyHeader(readCheckpoint(), key)).toMatchObject({ ok: true, value: { sourceHash } });

  const ofOtherBundler = { bundleHash: [...hash].reverse().join(''), sourceHash };
  writeFileSync(
    inHome('kept/count.mjs.checkpoint'),
    relabelCheckpoint(readCheckpoint(), key, ofOtherBundler),
  );
  changeSource();
  await expectRefusal('task-checkpoint-other-program');
  restoreSource();
  await expectResume();
});
