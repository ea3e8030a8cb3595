// Tests locks on a file system that all nodes mount. If a migrated program shares a locked open file with a
// process on its home node, no third process may get the lock until both have released it. A lock that only
// the program holds prevents the migration.
import { startLab, type Lab } from '../../helpers/lab';
import { compareWithMigration } from '../../helpers/compare';
import { migrateTo, scratchDirectory } from '../../helpers/migration';
import { killFixture, startFixture } from '../../helpers/refusals';
import { refusalText } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
const LOCK = `${scratch.path}/lock`;
const PID = `${scratch.path}/pid`;
const GO = `${scratch.path}/go`;
const LEFT = `${scratch.path}/left`;
const STOP = `${scratch.path}/stop`;
const TRIES = `${scratch.path}/tries`;
const PYTHON = '/usr/bin/python3';
let lab: Lab;

beforeAll(async () => {
  // The scratch directory acts as a network file system. test/cluster/sandbox/locks.test.ts covers files that
  // the home node serves.
  lab = await startLab({ nodes: 3, scratch: 'everywhere' });
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// Shell functions for the tests. `intruder` tries to take the lock in a loop. `tried` returns after one more
// complete attempt. `stop` ends the loop and prints the number of successful attempts.
const SETUP = `rm -rf ${LOCK} ${GO} ${LEFT} ${STOP} ${PID}; : > ${TRIES}
trap '[ -e ${STOP} ] || kill $loop' EXIT
child() { exec ${PYTHON} -c 'import os, time
open("${PID}", "w").write(str(os.getpid()))
while not os.path.exists("${GO}"): time.sleep(0.01)'; }
try() { flock -n ${LOCK} true; }
intruder() { until [ -e ${STOP} ]; do if try; then echo got it; fi >> ${TRIES}; echo >> ${TRIES}; sleep 0.01; done; }
tried() { local seen=$(wc -l < ${TRIES}); until [ $(wc -l < ${TRIES}) -gt $((seen + 1)) ]; do sleep 0.01; done; }
begin() { until_file ${PID}; pid=$(cat ${PID}); intruder 9>&- & loop=$!; tried; }
stop() { tried; echo > ${STOP}; wait $loop; grep -c got ${TRIES}; }
`;

test('holds the lock of flock FILE COMMAND until the migrating command exits', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
flock ${LOCK} bash -c 'echo $$ > ${PID}; until [ -e ${GO} ]; do sleep 0.01; done; exit 7' & holder=$!
begin; for node in n2 n3 n1; do hop $pid $node; tried; done; stop
echo > ${GO}; wait $holder; echo $?; try; echo $?`,
  );
  expect(baseline).toBe('0\n7\n0\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test.each(['9>', '9>>', '9<'])(
  'holds a lock from exec %sFILE until the remote child exits, although the shell has closed the file',
  async (open) => {
    const { baseline, migrated } = await compareWithMigration(
      lab,
      `${SETUP}
${open === '9<' ? 'mkdir' : ': >'} ${LOCK}; exec ${open}${LOCK}; flock 9
child & begin; hop $pid n2; exec 9>&-; tried; hop $pid n3; stop
echo > ${GO}; wait $pid; echo $?; try; echo $?`,
    );
    expect(baseline).toBe('0\n0\n0\nexit 0\n');
    expect(migrated).toBe(baseline);
  },
);

test('holds the lock until a background child of the migrated command has also exited', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}export -f child
flock ${LOCK} bash -c 'child < /dev/null > /dev/null 2>&1 & until [ -s ${PID} ]; do sleep 0.01; done; echo $$ > ${LOCK}; until [ -e ${LEFT} ]; do sleep 0.01; done' & holder=$!
begin; until_file ${LOCK}; hop $(cat ${LOCK}) n2; tried; echo > ${LEFT}; wait $holder; echo $?; stop
echo > ${GO}; while kill -0 $pid; do sleep 0.01; done 2> ${TRIES}; try; echo $?`,
  );
  expect(baseline).toBe('0\n0\n0\nexit 0\n');
  expect(migrated).toBe(baseline);
});

const SET_LOCK = `import fcntl, os, struct, sys, time
fd = os.open("${LOCK}", os.O_RDWR | os.O_CREAT)
def ofd(): fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 5, 10, 0))
`;

test('holds a close-on-exec OFD lock until the migrated child exits, although the parent exits first', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
try() { ${PYTHON} -c '${SET_LOCK}ofd()' 2> ${scratch.path}/said; }
${PYTHON} -c '${SET_LOCK}ofd()
mine, child = "${LEFT}", os.fork()
if child: open("${PID}", "w").write(str(child))
else: mine = "${GO}"
while not os.path.exists(mine): time.sleep(0.01)
os._exit(0)' & holder=$!
begin; hop $pid n2; tried; echo > ${LEFT}; wait $holder; echo $?; tried; hop $pid n3; stop; grep -o BlockingIOError ${scratch.path}/said
echo > ${GO}; while kill -0 $pid; do sleep 0.01; done 2> ${TRIES}; try; echo $?`,
  );
  expect(baseline).toBe('0\n0\nBlockingIOError\n0\nexit 0\n');
  expect(migrated).toBe(baseline);
});

// The shared files below are opened for appending. homefs would serve a file with a shared offset, and its locks too.
const refusalPattern = (kind: string, pid: number): RegExp =>
  refusalText('holds-file-lock', pid, kind, LOCK, /descriptor \d+/);

test.each([
  ['an unshared flock', 'FLOCK', ['flock', '--no-fork', LOCK, 'bash', '-c', 'echo ready $$; exec sleep 600']],
  [
    'a POSIX lock',
    'POSIX',
    [
      PYTHON,
      '-c',
      `${SET_LOCK}fcntl.lockf(fd, fcntl.LOCK_EX); print("ready", os.getpid(), flush=True); time.sleep(600)`,
    ],
  ],
  [
    'a POSIX lock on a file that its parent has also opened and locked',
    'POSIX',
    [
      'bash',
      '-c',
      `exec 9>> ${LOCK}; flock 9; ${PYTHON} -c 'import fcntl, os, time
fcntl.lockf(9, fcntl.LOCK_EX); print("ready", os.getpid(), flush=True); time.sleep(600)'; true`,
    ],
  ],
])('refuses to migrate a process that holds %s', async (_name, kind, argv) => {
  const fixture = await startFixture(lab, argv);
  // This refusal depends on the target, so only `migrate` can report it, and krgps cannot.
  expect((await lab.exec('n1', ['migrate', String(fixture.pid), 'n2'])).stderr).toMatch(
    refusalPattern(kind, fixture.pid),
  );
  await killFixture(lab, fixture);
});

test('refuses to migrate home a process that took a lock remotely on a file shared with home', async () => {
  const fixture = await startFixture(lab, [
    'bash',
    '-c',
    `rm -f ${LOCK} ${GO} ${LEFT}; exec 9>> ${LOCK}; ${PYTHON} -c 'import fcntl, os, time
print("ready", os.getpid(), flush=True)
while not os.path.exists("${GO}"): time.sleep(0.01)
fcntl.flock(9, fcntl.LOCK_EX); open("${LEFT}", "w"); time.sleep(600)'; true`,
  ]);
  await migrateTo(lab, fixture.pid, 'n2');
  await lab.output('n1', ['bash', '-c', `echo > ${GO}; until [ -e ${LEFT} ]; do sleep 0.01; done`]);
  expect((await lab.exec('n1', ['migrate', String(fixture.pid), 'home'])).stderr).toMatch(
    refusalPattern('FLOCK', fixture.pid),
  );
  await killFixture(lab, fixture);
});
