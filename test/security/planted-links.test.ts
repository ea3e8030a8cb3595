// Security test for the files of a process that is restored or started remotely. They are reopened by their
// paths, and another user who owns a directory in such a path must not redirect the process to another file.
import { ATTACKER, asUser, setprivFor } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { sharedLab } from '../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(() => lab.stop());

const asRoot = (script: string, node = 'n1'): Promise<string> => lab.output(node, ['sh', '-ec', script]);

async function createFiles(node: string, base: string): Promise<void> {
  const script = `
    mkdir -p ${base}/open/data ${base}/secret
    chmod 700 ${base}/secret
    echo public >${base}/open/data/file
    echo secret >${base}/secret/file
    chown -R ${ATTACKER} ${base}/open`;
  await asRoot(script, node);
}

/** Checkpoints and ends a process of root that will write to `base`/open/data/file. Returns its PID. */
async function checkpointWriter(base: string): Promise<string> {
  await createFiles('n1', base);
  const script = `
    import os, time
    file = os.open('${base}/open/data/file', os.O_RDWR)
    print(os.getpid(), flush=True)
    while not os.path.exists('${base}/go'): time.sleep(0.02)
    os.write(file, b'edited')`.replaceAll(/^ {4}/gm, '');
  const run = lab.spawn('n1', ['krgrun', 'python3', '-c', script]);
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  await asRoot(`checkpoint --kill ${pid}; touch ${base}/go`);
  await run.result();
  return pid;
}

test.each([
  ['file', 'ln -sf ../../secret/file data/file'],
  ['directory', 'rm -r data && ln -s ../secret data'],
])("a user who replaces a %s with a link does not redirect root's restored process", async (kind, attack) => {
  const base = `/tmp/planted-${kind}`;
  const pid = await checkpointWriter(base);
  expect((await asUser(lab, 'n1', `cd ${base}/open && ${attack}`)).stderr).toBe('');
  const restart = await lab.spawn('n1', ['restart', pid]).result();
  expect(await asRoot(`cat ${base}/secret/file`)).toBe('secret');
  expect(restart.stderr).toMatch(/symbolic links/);
});

test('a restore follows a link that only root controls', async () => {
  const base = '/tmp/planted-by-root';
  const pid = await checkpointWriter(base);
  await asRoot(`mv ${base}/open ${base}/moved; ln -s moved ${base}/open; restart ${pid}`);
  expect(await asRoot(`cat ${base}/moved/data/file`)).toBe('edited');
});

test("a user's link does not redirect the working directory of root's remote command", async () => {
  const base = '/tmp/planted-remotely';
  for (const node of ['n1', 'n2']) await createFiles(node, base);
  await asUser(lab, 'n2', `cd ${base}/open && rm -r data && ln -s ../secret data`);
  const command = `cd ${base}/open/data && krgrun --node 2 --files node cat file`;
  const run = await lab.spawn('n1', ['sh', '-c', command]).result();
  expect(run.stdout).toBe('');
  expect(run.stderr).toMatch(/symbolic links/);
});

test("a link that belongs to the user does not redirect the user's restored process", async () => {
  const base = '/tmp/planted-as-user';
  await createFiles('n1', base);
  await asRoot(`chown -R ${ATTACKER} ${base}`);
  const script = `exec 3<>${base}/open/data/file; echo $$; until [ -e ${base}/go ]; do :; done; echo edited >&3`;
  const run = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  await asRoot(`checkpoint --kill ${pid}; touch ${base}/go`);
  await run.result();
  await asUser(lab, 'n1', `ln -sf ${base}/secret/file ${base}/open/data/file`);
  const restart = await lab.spawn('n1', [...setprivFor(ATTACKER), 'restart', pid], { cwd: '/' }).result();
  expect(await asRoot(`cat ${base}/secret/file`)).toBe('secret');
  expect(restart.stderr).toMatch(/symbolic links/);
});

test.each([
  ['socket', 'kept = socket.socket(socket.AF_UNIX); kept.bind(path); kept.listen()', ':'],
  ['pipe', 'os.mkfifo(path); os.open(path, os.O_RDWR)', 'mkfifo -m 666 name'],
])(
  'a migration restores no %s in a directory that another user has created on the target',
  async (kind, setup, attack) => {
    const base = `/dev/shm/planted-${kind}`; // each node has its own /dev/shm
    const script = `import os, socket; os.mkdir('${base}', 0o700); path = '${base}/name'; ${setup}; print(os.getpid(), flush=True); input()`;
    const run = lab.spawn(
      'n1',
      ['krgrun', '--node', 'n2', '--files', 'node', '/usr/bin/python3', '-c', script],
      { cwd: '/' },
    );
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    expect((await asUser(lab, 'n1', `mkdir ${base} && cd ${base} && ${attack}`)).stderr).toBe('');
    expect((await lab.exec('n1', ['migrate', pid, 'n1'])).stderr).toMatch(/Permission denied/);
    await asRoot(`chown -R root ${base}; migrate ${pid} n1`);
    run.stdin.end('\n');
    expect((await run.result()).code).toBe(0);
  },
  60_000,
);
