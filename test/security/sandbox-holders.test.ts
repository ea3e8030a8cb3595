// Security tests for root's entry into a sandbox. A user can end their sandbox, and give the PID of its holder to
// a process in namespaces of their own choice. Needs no lab.
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { findHolder, holderArgument, holderRef } from '../../agent/migration/sandbox/holder';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { attempt, readProcLink, readStat, readStatus } from '../../agent/platform/linux/proc/proc';
import { decodeControl, encodeControl, type ShimPlan } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { NativeSockets } from '../../agent/platform/native/native-sockets';
import { encodeRequest } from '../../agent/platform/linux/helper-calls';
import { ATTACKER } from '../helpers/attacker';
import { BYSTANDER_PID, LoneShim, NATIVE_DIRECTORY } from '../helpers/lone-shim';
import { eventually, scratchDirectory } from '../helpers/migration';
import { loopback, SandboxEndpoint } from '../helpers/sandbox';

const scratch = scratchDirectory();
const sockets = new NativeSockets(NATIVE_DIRECTORY, scratch.path);
const started: ChildProcess[] = [];
const HAS_ENDED = 'the sandbox has ended';
const UNUSED_PID = 4_194_299;

type Holder = Parameters<typeof holderArgument>[0];

async function startHolder(uid: number, options: readonly string[]): Promise<Required<Holder>> {
  const child = spawn('unshare', [...options, 'sh', '-c', 'echo; read -r line'], { uid, gid: uid, cwd: '/' });
  started.push(child);
  await once(child.stdout, 'data');
  const holderPid = child.pid ?? 0;
  return { holderPid, holderStartTicks: readStat(holderPid)?.startTicks ?? 0 };
}

let genuine: Required<Holder>;
let impostors: Record<string, Holder>;

beforeAll(async () => {
  genuine = await startHolder(0, ['--mount', '--net']);
  impostors = {
    "the PID now belongs to another of root's processes": {
      ...genuine,
      holderStartTicks: genuine.holderStartTicks - 1,
    },
    "a user's process took the PID within the same clock tick": await startHolder(ATTACKER, [
      '--user',
      '--mount',
      '--net',
    ]),
    'the record has no start time': { holderPid: genuine.holderPid },
  };
});

afterAll(() => {
  for (const child of started) child.kill('SIGKILL');
  sockets.close();
  scratch.remove();
});

const errorOf = (program: string, args: readonly string[], input?: Buffer): string =>
  spawnSync(join(NATIVE_DIRECTORY, program), args, { input }).stderr.toString();

// Returns the error output of a dump's "CRIU", which prints its time namespace. The input stays open, because
// the end of the input kills CRIU.
async function runDump(holder: Holder, options: readonly string[] = []): Promise<string> {
  const worker = spawn(join(NATIVE_DIRECTORY, 'krg-criu-worker'), [
    ...['--user', 'root', '--freezer', new Cgroups().pathOf(process.pid) ?? '', ...options],
    ...['--sandbox', holderArgument(holder), '--', 'sh', '-c', 'readlink /proc/self/ns/time'],
  ]);
  let output = '';
  worker.stderr.on('data', (data: Buffer) => (output += data.toString()));
  await once(worker, 'close');
  return output.trim();
}

// Plans a restore, and returns the shim's failure or the first output of the "CRIU" that the shim starts.
async function runRestore(holder: Holder, plan: Pick<ShimPlan, 'channels'> = {}): Promise<string> {
  const id = String(randomBytes(3).readUIntLE(0, 3));
  const env = { ...process.env, KRG_ADDRESS: sockets.address('shim', id) };
  execFileSync(join(NATIVE_DIRECTORY, 'krg-shim'), [String(UNUSED_PID), id], { env });
  const shim = await sockets.open('shim', id);
  const log = join(scratch.path, `${id}.log`);
  const criu = { log, args: ['/bin/sh', '-c', 'echo started >&2'], isRoot: true, images: scratch.path };
  let failure = '';
  shim.on('frame', ({ type, payload }) => {
    if (type === FRAME.failed) failure = decodeControl('ShimFailure', payload).reason;
  });
  shim.send(FRAME.plan, encodeControl('ShimPlan', { ...plan, criu, sandboxHolder: holderArgument(holder) }));
  const outcome = await eventually(
    () => Promise.resolve(`${failure}${attempt(() => readFileSync(log, 'utf8')) ?? ''}`),
    (text) => text !== '',
  );
  shim.close();
  return outcome;
}

describe.each([
  "the PID now belongs to another of root's processes",
  "a user's process took the PID within the same clock tick",
  'the record has no start time',
])('if %s', (situation) => {
  const NOT_FOUND = 'cannot find the sandbox: No such process';
  const impostor = (): Holder => impostors[situation] as Holder;

  test('no dump starts', async () => expect(await runDump(impostor())).toContain(NOT_FOUND));

  test('no restore starts', async () => expect(await runRestore(impostor())).toContain(NOT_FOUND));

  test("no channel's socket is created", async () => {
    const channels = [{ id: 0, kind: 'sock', direction: 'io', fd: 200 }];
    expect(await runRestore(impostor(), { channels })).toContain(HAS_ENDED);
  });

  test('no file is prefetched', () => {
    const input = encodeRequest('PrefetchTarget', { sandboxHolder: holderRef(impostor()), uid: 0, gid: 0 });
    expect(errorOf('krg-user-files', ['prefetch'], input)).toContain(NOT_FOUND);
  });

  test('no network proxy starts', async () => {
    const proxy = await SandboxEndpoint.start('remote', 'krg-netproxy');
    const connect = encodeControl('NetproxyConnect', {
      transport: { address: loopback(1), token: randomBytes(32) },
      sandboxHolder: holderArgument(impostor()),
    });
    const outcome = await proxy
      .request(FRAME.connect, connect, FRAME.sandbox)
      .then(() => proxy.end(), String);
    expect(outcome).toContain("cannot enter the sandbox's network namespace");
  });

  test('the agent does not take the process for the holder', () => {
    const listed = started.map(({ pid = 0 }) => ({ pid, outerPid: pid, kind: 'guest', stat: readStat(pid) }));
    const table = { all: () => listed as never };
    expect([findHolder(table, genuine), findHolder(table, impostor())]).toEqual([
      genuine.holderPid,
      undefined,
    ]);
  });
});

test('no remote exec starts in the namespaces of a later process with the PID', async () => {
  const shim = await LoneShim.start(sockets, undefined, `${BYSTANDER_PID}@1/0`);
  const outcome = await shim.run(['/bin/cat']).catch(String);
  shim.stop();
  expect(outcome).toContain(HAS_ENDED);
});

test("a dump recognizes the holder although the guest's clocks shift all start times", async () => {
  const { holderPid: guest } = await startHolder(0, [
    '--time',
    '--boottime',
    '1000',
    '--fork',
    '--kill-child',
  ]);
  const inside = Number(readFileSync(`/proc/${guest}/task/${guest}/children`, 'utf8'));
  expect(await runDump(genuine, ['--clocks-of', String(inside)])).toContain(readProcLink(inside, 'ns/time'));
});

test('a sandbox is not reported as ready if the user has killed the holder during the setup', async () => {
  const silentHome = createServer((socket) => socket.on('error', () => undefined).resume()).listen(
    0,
    '127.0.0.1',
  );
  await once(silentHome, 'listening');
  const remote = await SandboxEndpoint.start('remote');
  const connect = encodeControl('HomefsConnect', {
    transport: { address: loopback((silentHome.address() as AddressInfo).port), token: randomBytes(32) },
    user: { uid: ATTACKER, gid: ATTACKER },
    name: 'elsewhere',
  });
  const outcome = remote.request(FRAME.connect, connect, FRAME.sandbox).then(() => remote.end(), String);
  const holder = await eventually(
    () =>
      Promise.resolve(
        remote
          .pids()
          .map(Number)
          .find((pid) => readStatus(pid)?.uid === ATTACKER),
      ),
    (pid) => pid !== undefined,
  );
  process.kill(holder as number, 'SIGKILL');
  const error = await outcome;
  silentHome.close();
  expect(error).toContain('the process that builds the sandbox was killed');
});
