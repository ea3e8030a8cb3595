// Tests `--json` of the commands against real agents: stdout is one JSON value, with the expected values, and
// with only keys that docs/reference/json.md documents. Also tests completion with real node names and PIDs.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { sharedLab } from '../../helpers/shared-lab';
import { eventually, untilExecuted } from '../../helpers/migration';

const ROOT = join(__dirname, '../../..');
const DOCUMENTATION = readFileSync(join(ROOT, 'docs/reference/json.md'), 'utf8');
const NUMBER = expect.any(Number) as number;

let lab: Lab;
let pid: number;

beforeAll(async () => {
  lab = await sharedLab();
  pid = await startSleep(4321);
});
afterAll(() => lab.stop());

async function startSleep(seconds: number): Promise<number> {
  const script = `setsid sleep ${seconds} </dev/null >/dev/null 2>&1 & ${untilExecuted('sleep')}; echo $!`;
  return Number(await lab.output('n1', ['sh', '-c', script]));
}

// The keys below `knobs` are the names of the scheduler's settings.
function keysOf(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  if (Array.isArray(value)) return value.flatMap(keysOf);
  return Object.entries(value).flatMap(([key, inner]: [string, unknown]) => [
    key,
    ...keysOf(key === 'knobs' ? Object.values(inner as object) : inner),
  ]);
}

async function json(commandLine: string, status = 0): Promise<unknown> {
  const { code, stdout, stderr } = await lab.exec('n1', ['bash', '-c', `${commandLine} --json`]);
  expect({ code, stderr }).toMatchObject({ code: status });
  const value = JSON.parse(stdout) as unknown;
  expect(keysOf(value).filter((key) => !DOCUMENTATION.includes(`\`${key}\``))).toEqual([]);
  return value;
}

const including = (fields: object): unknown => expect.arrayContaining([expect.objectContaining(fields)]);

test('reports a migration, and lists the migrated process with every process tool', async () => {
  expect(await json(`migrate ${pid} n2`)).toMatchObject({
    pid,
    node: 2,
    nodeName: 'n2',
    downtimeMs: NUMBER,
    mode: 'copy',
    steps: including({ node: 2, ms: NUMBER }),
  });
  const sleep = {
    pid,
    node: 2,
    nodeName: 'n2',
    home: 1,
    nmigs: 1,
    args: ['sleep', '4321'],
    rssBytes: NUMBER,
  };
  expect(await json(`krgps -p ${pid}`)).toMatchObject([sleep]);
  expect(await json(`krgps -p ${pid} -o node,time,nice`)).toEqual([
    { node: 2, nodeName: 'n2', cpuMs: NUMBER, nice: 0 },
  ]);
  expect(await json('krgpgrep -f "^sleep 4321"')).toMatchObject([sleep]);
  expect(await json(`krgpstree ${pid}`)).toMatchObject([{ ...sleep, children: [] }]);
  const withChild = `sleep 100 >/dev/null 2>&1 & trap "kill $!" EXIT; ${untilExecuted('sleep')}`;
  expect(await json(`${withChild}; krgpstree $$`)).toMatchObject([
    { comm: 'bash', children: including({ comm: 'sleep' }) },
  ]);
  for (const command of ['krgps', 'mps', 'krgtop', 'mtop'])
    expect(await json(command)).toEqual(including(sleep));
  expect(await json(`krgadm why ${pid}`)).toEqual({
    pid,
    reasons: expect.arrayContaining([expect.stringContaining('n2')]) as string[],
  });
  expect(await json(`krgcapset -k ${pid}`)).toMatchObject({ pid, effective: ['CHANGE_KERRIGHED_CAP'] });
  expect(await json(`krgadm log ${pid} -n 1`)).toMatchObject({ pid, timeMs: NUMBER });
});

test.each([
  ['krgps -p 4000000', 1],
  ['krgpgrep no-such-name', 1],
  ['krgadm jobs', 0],
  ['checkpoint --list --dir /run/no-checkpoints', 0],
  ['restart --list --dir /run/no-checkpoints', 0],
])('%s prints an empty array and exits with status %d', async (command, status) => {
  expect(await json(command, status)).toEqual([]);
});

test.each([
  ['krgadm nodes', including({ id: 2, name: 'n2', state: 'online', memTotalBytes: NUMBER })],
  ['mosmon', including({ id: 2, load: NUMBER })],
  ['bpstat', including({ id: 3, name: 'n3', status: 'up' })],
  ['krgadm cluster', { up: true, online: 3, nodes: 3 }],
  [
    'krgadm node status n2',
    {
      id: 2,
      name: 'n2',
      state: 'online',
      switches: { stay: false, lstay: false, block: false, quiet: false },
    },
  ],
  ['mosctl getmem', { id: 1, name: 'n1', memFreeBytes: NUMBER, memTotalBytes: NUMBER }],
  ['mosctl isup 3', { id: 3, name: 'n3', up: true }],
  ['krgadm scheduler', { nodes: including({ id: 1, speed: NUMBER }), unreachable: [] }],
  [
    'krgkill -l 137 stop',
    [
      { number: 9, name: 'KILL' },
      { number: 19, name: 'STOP' },
    ],
  ],
])('%s', async (command, expected) => {
  const check = async (): Promise<void> => expect(await json(command)).toEqual(expected);
  // Poll, because a node may be briefly suspected of failure when the test machine is busy.
  await eventually(
    () => check().then(() => '', String),
    (failure) => failure === '',
  );
});

test('reports a new checkpoint, and lists it', async () => {
  const directory = '--dir /run/json-checkpoints';
  const local = await startSleep(100);
  const checkpoint = {
    pid: local,
    version: 1,
    command: 'sleep 100',
    timeMs: NUMBER,
    sizeBytes: NUMBER,
  };
  expect(await json(`checkpoint ${directory} ${local}`)).toMatchObject({ ...checkpoint, downtimeMs: NUMBER });
  expect(await json(`restart ${directory} --list`)).toMatchObject([checkpoint]);
  await lab.output('n1', ['rm', '-r', '/run/json-checkpoints']);
});

test('a refusal leaves stdout empty', async () => {
  expect(await lab.exec('n1', ['migrate', '--json', '4000000', 'n2'])).toMatchObject({ code: 1, stdout: '' });
});

test('completes the names of real nodes, and real PIDs', async () => {
  const generate = `node ${ROOT}/dist/cli/standalone/completions-main.js | node -p 'JSON.parse(fs.readFileSync(0)).migrate'`;
  const complete = 'COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _krg_migrate; echo "${COMPREPLY[*]}"';
  const script = `eval "$(${generate})"; COMP_WORDS=(migrate ${pid}); ${complete}; COMP_WORDS+=(''); ${complete}`;
  expect((await lab.output('n1', ['bash', '-c', script])).trim()).toBe(`${pid}\nn1 n2 n3 home balance`);
});
