// Saves of a running program: whatever becomes of one, the program and the saves before it stay; and what has computed
// for long is saved without being asked for.
import { readdirSync } from 'node:fs';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { refusalText } from '../../helpers/refusal-matchers';

const savedFailpoints = process.env.KRG_FAILPOINTS;
const AGENT = "pgrep -of '^[^ ]*/node .*dist/agent/main.js --config'";
// Whoever asks while there is no agent is told so.
const UNTIL_SERVED = 'until krgadm jobs > /dev/null 2>&1; do sleep 0.1; done';
let lab: Lab;

/** A script that changes a line of the configuration, and has the agent read that. */
const settings = (before: string, after: string): string =>
  `sed -i 's/^${before}$/${after}/' /run/krg/krg.toml; kill -HUP $(${AGENT})`;
const inNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

interface Job {
  readonly pid: number;
  readonly savedMs: number;
  readonly command: string;
  readonly reason: string;
}

async function jobWhen(word: string, isWanted: (job: Job | undefined) => boolean): Promise<Job | undefined> {
  const find = async (): Promise<Job | undefined> =>
    (JSON.parse(await inNode('krgadm jobs --json')) as Job[]).find(({ command }) => command.includes(word));
  return eventually(find, isWanted, 60_000);
}

/** Names of the whole saves of a job. */
function savesOf(pid: number): string[] {
  const jobs = `/run/krglab-${lab.name}/n1/kept/krg/jobs`;
  const own = readdirSync(jobs).find((name) => name.endsWith(`.${pid}`)) ?? '';
  return readdirSync(`${jobs}/${own}/${pid}`)
    .filter((name) => name.startsWith('v')) // others are being written or removed
    .sort();
}

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1'; // the lab passes it on to its agents
  lab = await startLab({ nodes: 1 });
  await inNode(settings('interval = "auto"', 'interval = "1s"'));
  await inNode(settings('after = "never"', 'after = "3s"'));
}, 60_000);

afterAll(async () => {
  await lab.stop();
  if (savedFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = savedFailpoints;
});

test('two whole saves stay; one that fails or is killed harms neither them nor the program', async () => {
  const script = 'for i in $(seq 1000); do echo $i; sleep 0.1; done';
  const user = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
  const command = [...user, 'krgrun', '--home', '--survive', 'bash', '-c', script];
  const run = lab.spawn('n1', command, { stdin: '', cwd: '/' });
  const job = await jobWhen('seq 1000', (found) => (found?.savedMs ?? 0) > 0);
  const pid = job?.pid ?? 0;
  await eventually(
    () => Promise.resolve(savesOf(pid).join()),
    (names) => /^v(\d+),v(?!1$)\d+$/.test(names),
  );
  await inNode('echo CRIU_FAULT=1 > /run/krg/failpoints/criu-dump');
  await jobWhen('seq 1000', (found) => refusalText('criu-dump-failed').test(found?.reason ?? ''));
  const before = savesOf(pid);
  expect(before).toHaveLength(2);
  await inNode(settings('saved_percent = 10', 'saved_percent = 0'));
  await jobWhen('seq 1000', (found) => /limits\.saved_percent/.test(found?.reason ?? ''));
  expect(savesOf(pid)).toEqual(before.slice(1)); // the last of each job stays
  // not before, or it might be saved once more until the agent has read that it may not
  await inNode(`rm /run/krg/failpoints/criu-dump; ${settings('saved_percent = 0', 'saved_percent = 10')}`);
  const agent = await inNode(AGENT);
  await inNode('echo exit > /run/krg/failpoints/source-frozen');
  await eventually(
    () => inNode(`${AGENT} || :`),
    (now) => now !== agent,
    60_000, // what was not saved is tried later and later
  );
  await inNode(`rm /run/krg/failpoints/source-frozen; ${UNTIL_SERVED}`);
  await jobWhen('seq 1000', (found) => found?.reason === '' && found.savedMs > 0);
  await eventually(
    () => Promise.resolve(savesOf(pid).join()),
    (names) => names !== before.join(),
  );
  const printed = run.stdout.trim().split('\n').map(Number);
  expect(printed).toEqual(printed.map((_, index) => index + 1));
  await inNode(`kill ${pid}`);
  await jobWhen('seq 1000', (found) => found === undefined);
  await eventually(
    () => inNode('ls /run/krg/lib/jobs'),
    (names) => names === 'node.json',
  );
}, 120_000);

test('with survive.after what has computed for so long is saved by itself', async () => {
  const script = 'while :; do : busy; done';
  const run = lab.spawn('n1', ['krgrun', '--home', 'bash', '-c', script], { stdin: '' });
  const job = await jobWhen(': busy', (found) => (found?.savedMs ?? 0) > 0);
  expect(await inNode('krgadm log')).toMatch(
    new RegExp(`${job?.pid ?? 0} \\(bash\\) has computed for [\\d.]+ s: it is saved from now on`),
  );
  expect(await inNode(`krgps --no-headers -p ${job?.pid ?? 0} -o saved,comm`)).toMatch(/^ *\d+s bash$/);
  await inNode(`kill ${job?.pid ?? 0}`);
  await run.result();
}, 90_000);
