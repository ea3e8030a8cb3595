// Tests that a process group or session that a remote program creates also exists on the home node.
import type { Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

// The child leaves its parent's group and forks. Both processes then print the first signal that they receive.
// A signal with a lower number is taken first.
const CHILD = `
import os, signal, sys
wanted = {signal.SIGUSR1, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
getattr(os, sys.argv[1])()
is_parent = os.fork() > 0
if is_parent and sys.argv[2] == 'talks': os.write(1, b'ready\\n')
if is_parent and sys.argv[2] == 'silent': open(sys.argv[3], 'w').close()
os.write(1, signal.Signals(signal.sigwait(wanted)).name.encode() + b'\\n')
if is_parent: os.wait()
`;

const PARENT = `
import os, signal, subprocess, sys, tempfile, time
script, call, manner, *place = sys.argv[1:]
signal.signal(signal.SIGUSR1, lambda *_: None)
with tempfile.TemporaryDirectory() as directory:
    marker = directory + '/ready'
    command = ['krgrun', *place, sys.executable, '-c', script, call, manner, marker]
    child = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    if manner == 'talks': child.stdout.readline()
    else:
        while not os.path.exists(marker) or os.getpgid(child.pid) != child.pid: time.sleep(0.05)
    print('session', os.getsid(child.pid) == child.pid)
    os.kill(0, signal.SIGUSR1)
    os.killpg(child.pid, signal.SIGTERM)
    print(child.stdout.read(), child.wait(), sep='')
`;

let lab: Lab;

jest.setTimeout(120_000);
beforeAll(async () => (lab = await sharedLab()));
afterAll(() => lab.stop());

test.each([
  ['setpgrp', 'talks', '--home'],
  ['setpgrp', 'talks', '--node n2'],
  ['setsid', 'talks', '--node n2'],
  ['setsid', 'silent', '--node n2'],
])("after %s, gets only its own group's signals (%s, %s)", async (call, manner, place) => {
  const command = [
    'setsid',
    '--wait',
    '/usr/bin/python3',
    '-c',
    PARENT,
    CHILD,
    call,
    manner,
    ...place.split(' '),
  ];
  expect(await lab.output('n1', command, { cwd: '/' })).toBe(
    `session ${call === 'setsid' ? 'True' : 'False'}\nSIGTERM\nSIGTERM\n0`,
  );
});

test("krgrenice and krgkill reach the group's remote members, also after the leader's exit", async () => {
  const script = 'echo $$; sleep 1000 & echo child $!; read line';
  const run = lab.spawn('n1', ['sh', '-c', 'krgrun --node n2 setsid sh -c "$0"; echo exited', script], {
    cwd: '/',
  });
  const [, pid = '', child = ''] = await run.waitForOutput(/^(\d+)\nchild (\d+)\n/);
  await lab.output('n1', ['krgrenice', '7', '-g', pid]);
  expect(await lab.output('n2', ['sh', '-c', `krgps --no-headers -o ni -p ${child}`])).toMatch(/^ *7$/);
  run.stdin.end();
  await run.waitForOutput(/exited/);
  await lab.output('n1', ['krgkill', '-KILL', '--', `-${pid}`]);
  await run.result();
  await eventually(
    () => lab.exec('n1', ['krgkill', '-0', child]),
    ({ stderr }) => stderr.includes('No such process'),
  );
});
