// Security tests for the images and manifests that an untrusted node sends home, in a migration or as a
// checkpoint. The node is compromised, and lies about paths, PIDs and credentials.
import { status } from '@grpc/grpc-js';
import { Writer } from 'protobufjs/minimal';
import { formatRefusal } from '../../proto/errors';
import { guestRange } from '../../proto/pid';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { HostileAgent } from '../helpers/hostile-agent';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, migrateTo, tryMigrate } from '../helpers/migration';
import { refusalText } from '../helpers/refusal-matchers';
import type { TestProcess } from '../helpers/running';

// Passes each outgoing description, and the directory of its images, through `hostile.lie`.
const INSTALL_LIES = `
  const withLie = (manifest, images) => ({ ...manifest, description: hostile.lie(manifest.description, images) });
  patch('agent/migration/source/send-images', 'finishSending', (original) => (agent, tree, manifest) =>
    original(agent, tree, withLie(manifest, tree.directory)));
  patch('agent/checkpoint/remote-checkpoints', 'sendCheckpoint', (original) => (agent, request, images, manifest) =>
    original(agent, request, images, withLie(manifest, images)));`;
// `hostile.hold` sends a request to n1 without ending the call. `hostile.finish` ends the call, and returns the
// outcome.
const INSTALL_HELD_CALLS = `
  hostile.hold = async (method, request) => {
    const client = connect(1);
    const start = (name, callback) => {
      const { path, requestSerialize, responseDeserialize } = load('proto').packageDefinition['krg.Peer'][name];
      return client.makeClientStreamRequest(path, requestSerialize, responseDeserialize, callback);
    };
    let stream;
    const outcome = new Promise((resolve) => (stream = start(method, (error, reply) => resolve(error ?? reply))));
    await new Promise((resolve) => stream.write(request, resolve));
    await new Promise((resolve) => start('Locate', resolve).end({})); // n1 reads the connection in order
    hostile.finish = (last) => (stream.end(last), outcome.finally(() => client.close()));
  };
  patch('agent/migration/source/send-images', 'finishSending', (original) => async (...args) => {
    await hostile.beforeManifest?.();
    return original(...args);
  });`;
let lab: Lab;
let hostile: HostileAgent;
let guest: TestProcess;
let pid: number;

beforeAll(async () => {
  lab = await startLab({ nodes: 2, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  hostile = await HostileAgent.join(lab, 'n2');
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
  await hostile.run(INSTALL_LIES);
  await lab.output('n1', ['install', '-d', '-o', String(ATTACKER), '/srv/work']);
}, 120_000);
afterAll(() => lab.stop());

beforeEach(async () => {
  const script = 'cd /srv/work; echo $$ started; while read -r line; do eval "$line"; done 2>&1';
  guest = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  pid = Number((await guest.waitForOutput(/^(\d+) started$/m))[1]);
  await migrateTo(lab, pid, 'n2');
});
afterEach(() => guest.kill());

/**
 * Sets the lie: the source of a function from the honest description and the image directory to the forgery.
 */
async function lie(forger: string): Promise<void> {
  await hostile.run(`hostile.lie = ${forger}`);
}

async function returnHome(): Promise<string> {
  const result = await tryMigrate(lab, pid, 'n1');
  return result.ok ? 'migrated' : formatRefusal(result.error);
}

const checkpointError = async (): Promise<string> =>
  (await lab.exec('n1', ['checkpoint', String(pid)])).stderr;

test('does not let root open or reveal a directory that the node names as the working directory', async () => {
  const script = 'mkdir -p /srv/closed/open; chmod 700 /srv/closed; stat -c "%i %d" /srv/closed/open';
  const [inode = '', device = ''] = (await lab.output('n1', ['sh', '-c', script])).trim().split(' ');
  const returnWithCwd = async (path: string): Promise<string> => {
    await lie(`(description, images) => {
      const { changeImage, changeEntries, changeField, bytesIn, withFields } = load('agent/platform/criu/image-format');
      const rename = (file) =>
        String(bytesIn(file, 6)) === '/srv/work' ? withFields(file, new Map([[6, Buffer.from('${path}')]])) : file;
      changeImage(images, 'files.img', (image) => changeEntries(image, (entry) => changeField(entry, 3, rename)));
      const fileSystem = hostile.lastRequest.Prepare.files.kernelId + ' ${device}';
      return { ...description, files: [{ use: 'cwd', path: '${path}', mode: 0o40755, inode: ${inode}, fileSystem }] };
    }`);
    return (await returnHome()).replace(path.slice(1), 'PATH');
  };
  const existing = await returnWithCwd('/srv/closed/open');
  expect(existing).toMatch(refusalText('criu-restore-failed', 'Permission denied'));
  expect(await returnWithCwd('/srv/closed/none')).toBe(existing);
});

// A guest that waits for a withheld page in getdents(2) holds the directory's lock, and would block the agent.
test('resumes a tree only when all of its memory has arrived, even if the node announces post-copy', async () => {
  await lie('(description) => description');
  guest.stdin.write('printf -v text %16000000s; echo grown\n');
  await guest.waitForOutput(/^grown$/m);
  const requested = await lab.exec('n1', ['migrate', '--mode', 'postcopy', String(pid), 'n1']);
  expect(requested.stderr).toMatch(refusalText('mode-unavailable', 'untrusted node'));
  await hostile.run(`
    hostile.isLazy = true;
    patch('agent/migration/source/send-images', 'finishSending', (original) => (agent, tree, manifest) =>
      original(agent, tree, hostile.isLazy ? { ...manifest, mode: 'postcopy' } : manifest));`);
  const result = await tryMigrate(lab, pid, 'n1').finally(() => hostile.run('hostile.isLazy = false'));
  expect(result.ok ? result.value.steps.map(({ name }) => name) : result.error).toContain('memory');
});

// A process that can list a directory can hold the directory's lock, and so block the agent's cleanup.
test('lets neither CRIU nor the tree list the image directory', async () => {
  await lie(`(description, images) => {
    const { changeImage, changeEntries, changeField, bytesIn, withFields } = load('agent/platform/criu/image-format');
    const rename = (file) =>
      String(bytesIn(file, 6)) === '/srv/work' ? withFields(file, new Map([[6, Buffer.from('/proc/self/cwd')]])) : file;
    changeImage(images, 'files.img', (image) => changeEntries(image, (entry) => changeField(entry, 3, rename)));
    return description;
  }`);
  expect(await returnHome()).toMatch(refusalText('criu-restore-failed', 'Permission denied'));
});

test('refuses a description with thousands of processes', async () => {
  await hostile.run(`hostile.forgers.Describe = ({ description }) =>
    ({ description: { ...description, processes: Array(5000).fill({ pid: ${pid} }) } })`);
  expect(await returnHome().finally(() => hostile.stopForging())).toMatch(
    refusalText('tainted-tree-too-large'),
  );
});

test.each(['files.img', 'remap-fpath.img'])('does not parse a huge %s of a checkpoint', async (name) => {
  await lie(
    `(description, images) => (require('fs').appendFileSync(images + '/${name}', Buffer.alloc(1_200_000)), description)`,
  );
  expect(await checkpointError()).toContain(`${name} exceeds the size limit`);
});

test('keeps only a small record of a returning tree, whatever the node reports', async () => {
  const closed = `{ id: 20, kind: 'pipe', direction: 'out', fd: -1, pid: ${pid}, path: 'a'.repeat(100_000) }`;
  await lie(
    `(description) => ({ ...description, channels: [...description.channels, ${closed}, ${closed}] })`,
  );
  expect(await returnHome()).toMatch(refusalText('tainted-record-too-large'));
  await lie(
    `(description) => ({ ...description, code: Array(50_000).fill(1000), openDirectories: Array(50_000).fill('abc') })`,
  );
  expect(await returnHome()).toBe('migrated');
  expect(
    Number(await lab.output('n1', ['stat', '-c', '%s', `/run/krg/state/guests/${pid}.json`])),
  ).toBeLessThan(50_000);
});

test('refuses a checkpoint or a migration that names a process outside the tree', async () => {
  const victim = Number(await lab.output('n1', ['pgrep', '-ox', 'krgd']));
  const member = `{ ...description.processes[0], pid: ${victim} }`;
  for (const forgery of [
    `sockets: [{ pid: ${victim}, fd: 20, local: '10.0.0.1:1', remote: '10.0.0.2:1', state: 'lost' }]`,
    `processes: [${member}, ...description.processes]`,
    `processes: [...description.processes, ${member}]`,
  ]) {
    await lie(`(description) => ({ ...description, ${forgery} })`);
    expect(await checkpointError()).toMatch(refusalText('foreign-pid-claimed', victim));
  }
  expect(await returnHome()).toMatch(refusalText('foreign-pid-claimed', victim));
});

test('refuses images in which a thread has the PID of another remote process', async () => {
  const other = lab.spawn('n1', [...setprivFor(ATTACKER), 'sh', '-c', 'echo $$; read _'], { cwd: '/' });
  const victim = Number((await other.waitForOutput(/^\d+$/m))[0]);
  await migrateTo(lab, victim, 'n2');
  const claimed = refusalText('foreign-pid-claimed', victim);
  const threadsTag = 5 << 3; // in pstree.img
  for (const [field, expected] of [
    [Writer.create().uint32(threadsTag).uint32(victim), claimed],
    [
      Writer.create()
        .uint32(threadsTag)
        .uint64(2 ** 32 + victim),
      claimed,
    ],
    [
      Writer.create()
        .uint32(threadsTag | 2)
        .fork()
        .uint32(victim)
        .ldelim(),
      /not a number/,
    ], // packed
  ] as const) {
    await lie(`(description, images) => {
      const { changeImage, changeEntries, withFields } = load('agent/platform/criu/image-format');
      const field = Buffer.of(${field.finish().join()});
      changeImage(images, 'pstree.img', (image) => changeEntries(image, (entry) => Buffer.concat([entry, field])));
      require('fs').copyFileSync(images + '/core-${pid}.img', images + '/core-${victim}.img');
      const asThread = (core) => withFields(core, new Map([[3, undefined], [4, undefined]]));
      changeImage(images, 'core-${victim}.img', (image) => changeEntries(image, asThread));
      return description;
    }`);
    expect(await returnHome()).toMatch(expected);
  }
  other.kill();
});

test('refuses an unused PID of the home node, and a huge process name', async () => {
  const unused = guestRange(1).high - 1;
  const member = `{ ...description.processes[0], pid: ${unused} }`;
  await lie(`(description) => ({ ...description, processes: [...description.processes, ${member}] })`);
  expect(await checkpointError()).toMatch(refusalText('foreign-pid-claimed', unused));
  await lie(
    `(description) => ({ ...description, processes: [{ ...description.processes[0], comm: 'x'.repeat(999) }] })`,
  );
  expect(await checkpointError()).toContain('comm is too long');
});

test("takes a returning tree's parent and the PID of its shim from the home node's record", async () => {
  const parent = (await lab.output('n1', ['ps', '-o', 'ppid=', '-p', String(pid)])).trim();
  const [session, group] = [pid + 9001, pid + 9002];
  const leaders = `keepsSession: true, sessionLeader: { pid: ${session} }, groupLeader: { pid: ${group} }`;
  await lie(`(description) => ({ ...description, ppid: 4242, shimPid: ${pid + 9000}, ${leaders} })`);
  expect(await returnHome()).toBe('migrated');
  const pidsInUse = await lab.output('n1', ['sh', '-c', 'grep -sh ^NSpid: /proc/[0-9]*/status; true']);
  expect(pidsInUse).not.toMatch(new RegExp(`\\t\\d+\\t(${session}|${group})$`, 'm'));
  guest.stdin.write('read -ra stat </proc/self/stat; echo parent ${stat[3]}\n');
  expect((await guest.waitForOutput(/^parent (\d+)$/m))[1]).not.toBe(String(pid + 9000));
  expect((await lab.output('n1', ['krgps', '-o', 'ppid=', '-p', String(pid)])).trim()).toBe(parent);
});

test("edits large images outside the agent's main thread", async () => {
  const agent = await lab.output('n1', ['pgrep', '-ox', 'krgd']);
  // The image has 150,000 empty entries. CRIU ignores the image of a thread that does not exist.
  await lie(`(description, images) => {
    require('fs').writeFileSync(images + '/core-1.img', Buffer.alloc(600_000));
    return description;
  }`);
  // The edits read each image synchronously, so the thread that opens the image also parses the image.
  const trace = `echo $$; exec strace -f --detach-on=execve --trace=openat -p ${agent} 2>&1`;
  const tracer = lab.spawn('n1', ['sh', '-c', trace]);
  const [, tracerPid = ''] = await tracer.waitForOutput(/^(\d+)\n.* attached/);
  try {
    expect(await returnHome()).toBe('migrated');
  } finally {
    await lab.output('n1', ['kill', tracerPid]);
  }
  const opens = (await tracer.result()).stdout.matchAll(/^\[pid +(\d+)\] openat\(.*\/core-1\.img"/gm);
  const threads = Array.from(opens, ([, tid]) => (tid === agent ? 'main' : 'worker'));
  expect(new Set(threads)).toEqual(new Set(['worker']));
});

test("refuses a checkpoint with a file that would pass for the home node's own", async () => {
  await lie(`(description, images) => (require('fs').writeFileSync(images + '/checksums', ''), description)`);
  expect(await checkpointError()).toContain('"checksums" is not a CRIU image');
});

test("takes the credentials, limits and priorities from the home node's record", async () => {
  await lie(`(description) => ({ ...description, user: null, isRoot: true, hardLimits: Array(16).fill(7),
    scheduling: [{ tid: ${pid}, nice: -20 }] })`);
  expect(await checkpointError()).toBe('');
  const stored = await lab.output('n1', ['find', '/var/lib/krg', '-path', `*/${pid}/v1/checkpoint.json`]);
  expect(JSON.parse(await lab.output('n1', ['cat', stored.trim()]))).toMatchObject({
    user: { uid: ATTACKER },
    isRoot: false,
    hardLimits: expect.not.arrayContaining([7]) as number[],
    scheduling: [],
  });
  expect(await returnHome()).toBe('migrated');
  guest.stdin.write('echo uid $(id -u) nice $(nice)\n');
  await guest.waitForOutput(new RegExp(`^uid ${ATTACKER} nice 0$`, 'm'));
});

test('copies no file into a checkpoint through a path that leaves the exports', async () => {
  await lab.output('n1', ['install', '-o', String(ATTACKER), '-m', '600', '/etc/passwd', '/srv/private']);
  guest.stdin.write('exec 5>/srv/work/out; echo opened\n');
  await guest.waitForOutput(/^opened$/m);
  await lie(`(description, images) => {
    const { changeImage, changeEntries, changeField, bytesIn, withFields } = load('agent/platform/criu/image-format');
    const rename = (file) =>
      String(bytesIn(file, 6)) === '/srv/work/out' ? withFields(file, new Map([[6, Buffer.from('/srv/work/../private')]])) : file;
    changeImage(images, 'files.img', (image) => changeEntries(image, (entry) => changeField(entry, 3, rename)));
    return description;
  }`);
  expect(await checkpointError()).toContain('/srv/work/../private is listed as open for writing');
});

test("sets none of the home node's capacity aside for the node", async () => {
  const demand = 10_000;
  const reserve = (id: number): Promise<string> =>
    hostile
      .call(1, 'Reserve', { from: 2, id, purpose: 'move', pid, demand, limitRunnable: demand / 2 })
      .then(JSON.stringify);
  // The home node refuses until it has sampled its own load.
  await eventually(
    () => reserve(1),
    (reply) => reply.includes('"granted":true'),
  );
  expect(await reserve(2)).toContain('"granted":true');
});

describe('a call that the node keeps open', () => {
  beforeAll(() => hostile.run(INSTALL_HELD_CALLS));
  beforeEach(() => lie('(description) => description'));

  test('is authorized when its handler runs', async () => {
    await hostile.run(`await hostile.hold('Migrate', { pid: ${pid}, target: 'home', actor: {} })`);
    expect(await returnHome()).toBe('migrated');
    expect(await hostile.run('return hostile.finish()')).toMatchObject({ code: status.PERMISSION_DENIED });
  });

  test('writes no images for a later tree with the same PID', async () => {
    const record = await lab.output('n1', ['cat', `/run/krg/state/homes/${pid}.json`]);
    const generation = (JSON.parse(record) as { generation: number }).generation + 1;
    await hostile.run(
      `hostile.beforeManifest = () => hostile.hold('Transfer', { tree: { pid: ${pid}, generation: ${generation} }, round: 7 })`,
    );
    expect(await returnHome()).toBe('migrated');
    const round = `/run/krg/images/${pid}.${generation}.in/7`;
    await lab.output('n1', ['mkdir', '-p', round]);
    const outcome = await hostile.run(`delete hostile.beforeManifest;
      return hostile.finish({ file: 'pages-1.img', data: Buffer.from('forged'), last: true })`);
    expect(await lab.output('n1', ['ls', round])).toBe('');
    expect(outcome).toMatchObject({ refusal: { code: 'images-not-expected' } });
  });
});
