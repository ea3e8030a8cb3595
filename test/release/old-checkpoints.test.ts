// Tests that this build restarts the process checkpoints of the released versions. Images depend on the machine, so
// the released commits are built and write their checkpoints in a lab: 2bfda3876 on n1 and n2, and b908f759 on n3
// and n4. Then all nodes lose power, and come back with this build.
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';
import { pathOfBuild, releasedBuild, type ReleasedCommit } from '../helpers/released-builds';

const CLUSTERS = [
  { commit: '2bfda3876', home: 'n1', remote: 'n2' },
  { commit: 'b908f759', home: 'n3', remote: 'n4' },
] as const;
const CASES = [
  { name: 'root', user: 'root', isRemote: false },
  { name: 'local', user: 'anna', isRemote: false },
  { name: 'remote', user: 'anna', isRemote: true },
] as const;
const NODES = ['n1', 'n2', 'n3', 'n4'];
const WORK = '/srv/work';
const WAIT_FOR = 'sub wait_for { select(undef, undef, undef, 0.05) until -e $_[0] }';
// The memory is large enough to be stored compressed.
const PROGRAM = `${WAIT_FOR} $| = 1; $data = "krg" x 1e6; print "$$\\n"; wait_for "go"; print "$$ $< ", length $data, "\\n"`;
// The job appends to its file what it has read there, so the result shows whether the file was rolled back.
const JOB = `${WAIT_FOR} open F, "+<", "data"; wait_for "change"; sysread F, $_, 99; syswrite F, "+$_"; close F; wait_for "go"; mkdir "finished"`;

let lab: Lab;
const pids = new Map<string, string>();

// Returns the arguments that run a command as `user`, with the commands of `commit` or else of this build.
function command(user: string, argv: readonly string[], commit?: ReleasedCommit): string[] {
  const path = commit === undefined ? [] : [`PATH=${pathOfBuild(releasedBuild(commit))}`];
  const asUser = user === 'root' ? [] : ['setpriv', '--reuid', user, '--regid', user, '--init-groups'];
  return ['env', '-C', WORK, ...path, ...asUser, ...argv];
}
const run = (node: string, script: string, commit?: ReleasedCommit, user = 'root'): Promise<string> =>
  lab.output(node, command(user, ['bash'], commit), { stdin: script, cwd: '/', timeoutMs: 90_000 });
const succeeds = (node: string, script: string): Promise<unknown> =>
  eventually(
    () => lab.exec(node, command('root', ['bash', '-c', script]), { cwd: '/' }),
    ({ code }) => code === 0,
    45_000,
  );

async function writeCheckpoints({ commit, home, remote }: (typeof CLUSTERS)[number]): Promise<void> {
  const [joinCommand = ''] = /krgadm join .*krg1\S+/.exec(await run(home, 'krgadm init', commit)) ?? [];
  await run(remote, joinCommand, commit);
  await run(home, 'krgadm cluster stop', commit);
  for (const { name, user, isRemote } of CASES) {
    const krgrun = ['krgrun', ...(isRemote ? ['--node', remote] : ['--home']), 'perl', '-e', PROGRAM];
    const program = lab.spawn(home, command(user, krgrun, commit), { cwd: '/' });
    await program.waitForOutput(/^\d+\n/);
    const pid = program.stdout.trim();
    await run(home, `checkpoint --kill ${pid}`, commit, user);
    await program.result();
    pids.set(`${commit} ${name}`, pid);
  }
}

async function startJob(): Promise<void> {
  const script = `printf old >data; krgrun --node n2 --survive perl -e '${JOB}' </dev/null >job.log 2>&1 &`;
  await run('n1', script, '2bfda3876', 'anna');
  await succeeds('n1', 'ls /var/lib/krg/jobs/*/*/v*/rewritten && ls /var/lib/krg/undo/*/*');
  await run('n1', 'touch change');
  await succeeds('n1', 'grep -x old+old data');
}

beforeAll(async () => {
  for (const { commit } of CLUSTERS) releasedBuild(commit);
  lab = await startLab({ nodes: NODES.length, bare: true });
  for (const node of NODES)
    await lab.output(node, ['sh', '-c', `useradd -m -u 4321 anna && mkdir -m 777 ${WORK}`]);
  await Promise.all(CLUSTERS.map(writeCheckpoints));
  await startJob();
  for (const node of NODES) await lab.kill(node);
  for (const node of ['n1', 'n2', 'n3']) await lab.boot(node);
  for (const { home } of CLUSTERS) await succeeds(home, 'krgadm nodes');
}, 1_800_000);

test('restarts a job of 2bfda3876 that has left an undo log, and rolls back its file', async () => {
  await succeeds('n1', 'krgadm log | grep "restarted from a checkpoint" || { krgadm jobs; false; }');
  await run('n1', 'touch go');
  await succeeds('n1', 'test -d finished');
  expect(await run('n1', 'cat job.log data')).toBe('old+old');
}, 120_000);

describe.each(CLUSTERS)('a checkpoint of $commit', ({ commit, home }) => {
  test.each(CASES)('of a $name process is listed, restarts and can be removed', async ({ name, user }) => {
    const pid = pids.get(`${commit} ${name}`) ?? '';
    const row = new RegExp(`^ *${pid} +1 .*[KM] perl`, 'm');
    await run(home, 'touch go');
    expect(await run(home, 'checkpoint --list', undefined, user)).toMatch(row);
    for (const caller of new Set([user, 'root']))
      expect(await run(home, `restart ${pid} </dev/null`, undefined, caller)).toBe(
        `${pid} ${user === 'root' ? 0 : 4321} 3000000`,
      );
    await run(home, `checkpoint --remove ${pid}`, undefined, user);
    expect(await run(home, 'ls /var/lib/krg/checkpoints')).not.toContain(pid);
  });
});
