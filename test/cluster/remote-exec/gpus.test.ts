// Tests `krgrun --label` and `krgrun --gpus` as an ordinary user. No real GPU is involved: n2 has two stand-in
// devices with the device numbers of /dev/zero, and a text file in place of the driver's library.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, PRINT_NODE } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const AS_ANNA = ['setpriv', '--reuid=anna', '--regid=anna', '--init-groups', 'bash', '-c'];
const AGENT = "$(pgrep -o -f '^krgd --config')";
const TIMEOUT_MS = 90_000;

// Lab nodes share the machine's /dev, so n2 gets a copy, also in the mount namespace of its guests.
const ADD_DEVICES = `set -e; dev=/run/devices/dev; mkdir $dev; cp -ax /dev/. $dev; mkdir -p $dev/dri
  mknod -m 666 $dev/gpu0 c 1 5; mknod -m 666 $dev/dri/gpu1 c 1 5
  replace="for name in pts shm ptmx fuse; do mount --bind /dev/\\$name $dev/\\$name; done; mount --rbind $dev /dev"
  sh -ec "$replace"
  for init in $(pgrep -x krg-init); do nsenter -m -t $init sh -ec "[ -e /dev/gpu0 ] || { $replace; }"; done
  echo driver of n2 >/usr/lib/libcuda.so.555.1; ln -s libcuda.so.555.1 /usr/lib/libcuda.so.1`;

let lab: Lab;
const asRoot = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });
const asAnna = (script: string, node = 'n1'): Promise<string> =>
  lab.output(node, [...AS_ANNA, script], { cwd: '/' });
const outcomeOf = (command: string, node?: string): Promise<string> =>
  asAnna(`${command} 2>&1; echo "status $?"`, node);
const awaitOutput = (command: string, pattern: RegExp, node?: string): Promise<string> =>
  eventually(
    () => outcomeOf(command, node),
    (text) => pattern.test(text),
    TIMEOUT_MS,
  );
const configure = (node: string, key: string, value: string): Promise<string> =>
  asRoot(node, `sed -i 's|^${key} = .*|${key} = ${value}|' /run/krg/krg.toml; kill -HUP ${AGENT}`);

jest.setTimeout(240_000);

beforeAll(async () => {
  lab = await startLab({ nodes: 3, disks: 'own', latencyMs: 0.5 });
  await Promise.all(['n1', 'n2', 'n3'].map((node) => asRoot(node, 'useradd -m -u 52100 anna')));
  await asRoot('n2', ADD_DEVICES);
  await configure('n2', 'gpus', '["/dev/gpu0", "/dev/dri/gpu1"]');
  await configure('n2', 'labels', '["big", "rack-1"]');
  await configure('n3', 'labels', '["big", "rack-2"]');
  for (const node of ['n1', 'n2', 'n3'])
    await awaitOutput('krgadm nodes', /GPUS +LABELS\n.* - +-\n.* 0\/2 +big,rack-1\n.* - +big,rack-2\n/, node);
});

interface Job {
  readonly shell: TestProcess;
  readonly pid: number;
}

// The job prints its node, its variable and the GPUs that it can read. `action` runs next.
async function submit(options: string, home = 'n1', action = 'read -r line'): Promise<Job> {
  const readable = 'for gpu in /dev/gpu0 /dev/dri/gpu1; do head -c1 $gpu >/dev/null 2>&1 && echo $gpu; done';
  const job = `echo started $(${PRINT_NODE}) [$CUDA_VISIBLE_DEVICES] $(${readable}); ${action}; exit 7`;
  const script = `krgrun ${options} sh -c '${job}' <&0 & echo "pid $!"; wait $!; echo "status $?"`;
  const shell = lab.spawn(home, [...AS_ANNA, script], { cwd: '/' });
  return { shell, pid: Number((await shell.waitForOutput(/^pid (\d+)\n/m, TIMEOUT_MS))[1]) };
}

const startOf = async ({ shell }: Job): Promise<string | undefined> =>
  (await shell.waitForOutput(/^started (.*)\n/m, TIMEOUT_MS))[1];
const awaitQueued = ({ pid }: Job, home = 'n1'): Promise<string> =>
  awaitOutput(`krgadm why ${pid}`, /waits for enough free GPUs/, home);

async function finish({ shell }: Job): Promise<void> {
  shell.stdin.write('\n');
  await shell.waitForOutput(/^status 7$/m, TIMEOUT_MS);
}

test.each([
  ['--label tiny', 'no node has the label "tiny" (known labels: big, rack-1, rack-2)'],
  ['--queue --label rack-1 --label rack-2', 'no allowed node is labeled rack-1 and rack-2'],
  ['--home --label big', 'no allowed node is labeled big'],
  ['--gpus 3', '--gpus asks for 3, but no allowed node has more than 2'],
  ['--gpus 1 --label rack-2', 'no allowed node has a GPU'],
  ['--gpus 1 --node n3', 'no allowed node has a GPU'],
  ['--gpus some', '--gpus requires the number of GPUs'],
  ['--gpus 1 --survive', 'mutually exclusive'],
  ['--node n3 krgrun --gpus 1', '[gpus-in-job]'],
])('krgrun %s fails immediately', async (options, message) => {
  const output = await outcomeOf(`krgrun ${options} true`);
  expect(output).toContain(message);
  expect(output).toMatch(/status 2$/);
});

test('a label selects the node, and restricts later migrations and drains', async () => {
  expect(await asAnna(`krgrun --queue --label big --label rack-1 ${PRINT_NODE}`)).toBe('n2');
  const job = await submit('--label big --node n3');
  expect(await startOf(job)).toBe('n3 []');
  expect(await outcomeOf(`migrate ${job.pid} n1`)).toContain('[node-not-allowed]');
  await asRoot('n3', 'krgadm nodes drain');
  expect(await asAnna(`krgps -o node= -p ${job.pid}`)).toMatch(/n2/);
  await asRoot('n3', 'krgadm node noblock');
  await finish(job);
});

test('jobs of three homes get GPUs exclusively, across agent restarts and a kill', async () => {
  const first = await submit('--gpus 1');
  expect(await startOf(first)).toBe('n2 [0] /dev/gpu0');
  const second = await submit('--gpus 1');
  expect(await startOf(second)).toBe('n2 [0] /dev/dri/gpu1');
  expect(await asAnna('krgrun --node n2 sh -c "ls /dev /run | grep -c gpu; true"')).toBe('0');
  expect(await asAnna(`krgadm why ${second.pid}`)).toContain('holds /dev/dri/gpu1 of n2');
  expect(await outcomeOf(`krgcapset -k ${second.pid} --unlock; migrate ${second.pid} n1`)).toMatch(
    /status 1$/,
  );
  const [local, other] = [await submit('--gpus 1', 'n2'), await submit('--gpus 2', 'n3')];
  await awaitQueued(local, 'n2');
  await awaitQueued(other, 'n3');
  await Promise.all(['n2', 'n3'].map((node) => asRoot(node, `kill -9 ${AGENT}`)));
  await awaitQueued(local, 'n2');
  await awaitQueued(other, 'n3');
  await asAnna(`kill -9 ${second.pid}`);
  expect(await startOf(local)).toBe('n2 [1] /dev/gpu0 /dev/dri/gpu1');
  await finish(first);
  await awaitOutput('krgadm nodes', / 1\/2 /, 'n3');
  await awaitQueued(other, 'n3');
  await finish(local);
  expect(await startOf(other)).toBe('n2 [0,1] /dev/gpu0 /dev/dri/gpu1');
  await finish(other);
});

test("a remote job loads the remote node's driver, and needs permission for the device", async () => {
  const printDriver = `sh -c 'cat \${LD_LIBRARY_PATH%%:*}/libcuda.so.1; echo \${LD_LIBRARY_PATH#*:}'`;
  expect(await asAnna(`LD_LIBRARY_PATH=/opt krgrun --gpus 1 ${printDriver}`)).toBe('driver of n2\n/opt');
  await asRoot('n2', 'chmod 600 /dev/gpu0');
  try {
    const job = await submit('--gpus 1');
    expect(await startOf(job)).toBe('n2 [0] /dev/dri/gpu1');
    await asRoot('n2', 'chmod 600 /dev/dri/gpu1');
    await finish(job);
    expect(await outcomeOf('krgrun --gpus 1 true')).toMatch(/\[gpu-access-denied\]\nstatus 1$/);
  } finally {
    await asRoot('n2', 'chmod 666 /dev/gpu0 /dev/dri/gpu1');
  }
});

test('a GPU job on its home node has totals and a record', async () => {
  expect(await asAnna('krgrun --time --gpus 1 basename home-job 2>&1', 'n2')).toMatch(/^nodes n2$/m);
  await awaitOutput('krgadm history --command basename', /basename home-job/, 'n2');
});

test('a process that outlives its job keeps the GPUs until it exits', async () => {
  for (const home of ['n1', 'n2']) {
    const job = await submit('--gpus 2', home, 'sleep 9999 </dev/null >/dev/null 2>&1 & read -r line');
    await startOf(job);
    await finish(job);
    const waiting = await submit('--gpus 1', 'n2');
    await awaitQueued(waiting, 'n2');
    // The job's child may not have executed sleep yet.
    await asRoot('n2', "until pkill -u anna -fx 'sleep 9999'; do sleep 0.05; done");
    await startOf(waiting);
    await finish(waiting);
  }
});

test('programs stay on a busy home that has a GPU, unless they opt out', async () => {
  await asRoot('n2', 'krgadm cluster start');
  const spin = 'while :; do :; done';
  const busy = [await submit('--home', 'n2', spin), await submit('--home', 'n2', spin)];
  try {
    for (const { pid } of busy)
      await awaitOutput(`krgadm why ${pid}`, /might use the GPU.*\n[^]*does not leave automatically/, 'n2');
    await awaitOutput(`krgrun --gpus 0 ${PRINT_NODE}`, /n[13]/, 'n2');
    expect(await asAnna(`krgrun ${PRINT_NODE}; krgrun --best ${PRINT_NODE}`, 'n2')).toBe('n2\nn2');
    expect(await asAnna(`krgrun --deny n2 ${PRINT_NODE}`, 'n2')).toMatch(/^n[13]$/);
    const optedOut = await submit('--home --gpus 0', 'n2');
    await startOf(optedOut);
    expect(await outcomeOf(`krgadm why ${optedOut.pid}`, 'n2')).not.toContain('GPU');
    expect(await asRoot('n2', 'krgadm nodes expel 2>&1; true')).toContain('might use the GPU of its home');
    expect(await asAnna(`krgps -o node= -p ${optedOut.pid}`, 'n2')).toMatch(/n[13]/);
    await finish(optedOut);
    for (const { pid } of busy) expect(await asAnna(`krgps -o node= -p ${pid}`, 'n2')).toMatch(/n2/);
  } finally {
    await asAnna(`kill ${busy.map(({ pid }) => pid).join(' ')}`, 'n2');
  }
});
