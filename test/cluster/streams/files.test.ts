// Tests regular files that a migrated program shares with processes on its home node. Every write must appear
// exactly once, and no data may be read twice. shared-offsets.test.ts has more cases that seek.
import type { Lab } from '../../helpers/lab';
import { compareWithMigration } from '../../helpers/compare';
import { scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
const LOG = `${scratch.path}/log`;
const GO = `${scratch.path}/go`;
const ROWS = `${scratch.path}/rows`;
const PID = `${scratch.path}/pid`;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const SETUP = `rm -f ${GO} ${GO}.moved ${PID} ${LOG}; seq 1000 > ${ROWS}
append() { python3 -c 'import fcntl, sys; print("append", bool(fcntl.fcntl(int(sys.argv[1]), fcntl.F_GETFL) & 1024))' $1; }
`;
// Defines `writer LETTER`, which prints 150 lines with that letter. The last lines wait until the migrations
// are done.
const WRITER = `writer() { exec python3 -c 'import os, sys, time
for i in range(150):
    os.write(1, b"%s %d\\n" % (sys.argv[1].encode(), i)); time.sleep(0.01)
    while i == 140 and not os.path.exists("${GO}.moved"): time.sleep(0.01)' $1; }
`;

test('rewrites a header in place if the parent keeps the output file open', async () => {
  const writer = 'syswrite STDOUT, "size=? body"; sysseek STDOUT, 0, 0; syswrite STDOUT, "size=4"';
  const script = `{ krgrun --node n2 perl -e '${writer}'; printf _; } > ${LOG}; cat ${LOG}`;
  expect(await lab.output('n1', ['bash', '-c', script])).toBe('size=4_body');
});

test('overwrites no line when one of two writers of an open file migrates', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}${WRITER}
exec 8> ${LOG}; echo first >&8
(writer a) >&8 & a=$!
(writer b) >&8 & b=$!
hop $a n2 n3; echo > ${GO}.moved
wait $a; echo $?; wait $b; append 8; echo last >&8
head -1 ${LOG}; tail -1 ${LOG}; sort ${LOG} | md5sum`,
  );
  expect(baseline).toMatch(/^0\nappend False\nfirst\nlast\n[0-9a-f]{32} {2}-\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('keeps the offset shared for the second of two migrated writers after the first exits, on any descriptor', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}${WRITER}
exec 8> ${LOG}
(writer a >&8) & a=$!
(exec 9>&8 8>&-; until_file ${GO}; echo b >&9; until_file ${PID}; echo b again >&9) & b=$!
hop $a n2; hop $b n3; echo > ${GO}.moved
wait $a; echo shell >&8; echo > ${GO}; sleep 0.2; echo shell again >&8; echo > ${PID}; wait $b; append 8; echo last >&8
sort ${LOG} | md5sum; tail -1 ${LOG}`,
  );
  expect(baseline).toMatch(/^append False\n[0-9a-f]{32} {2}-\nlast\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('shares the file offset between a migrated reader and its shell', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
exec 7< ${ROWS}; read -r line <&7; echo $line
bash -c 'read -r l; echo $$ > ${PID}; while [ ! -s ${GO} ]; do sleep 0.02; done; read -r m; echo $l $m' <&7 & pid=$!
until_file ${PID}; hop $pid n2 n3; echo > ${GO}; wait $pid; read -r line <&7; echo $line`,
  );
  expect(baseline).toBe('1\n2 3\n4\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test('shares the offset of a deleted input file, such as a long here-document', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
exec 7< ${ROWS}; rm ${ROWS}; read -r line <&7
bash -c 'read -r l; echo $$ > ${PID}; while [ ! -s ${GO} ]; do sleep 0.02; done; read -r m; echo $l $m' <&7 & pid=$!
until_file ${PID}; hop $pid n2; echo > ${GO}; wait $pid; read -r line <&7; echo $line`,
  );
  expect(baseline).toBe('2 3\n4\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test('writes to a deleted output file, as GNU parallel and make -O use for their jobs', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}${WRITER}
exec 7<> ${LOG}; rm ${LOG}; echo first >&7
(writer a) >&7 2>&7 & a=$!
hop $a n2 n3 home n2; echo > ${GO}.moved
wait $a; echo $?; echo last >&7; head -2 /proc/$$/fd/7; tail -1 /proc/$$/fd/7; md5sum < /proc/$$/fd/7`,
  );
  expect(baseline).toMatch(/^0\nfirst\na 0\nlast\n[0-9a-f]{32} {2}-\nexit 0\n$/);
  expect(migrated).toBe(baseline);
  // A remotely launched program can also use deleted files as input and output. Reading from its own output
  // fails with EBADF.
  const launched = await lab.exec('n1', [
    'bash',
    '-c',
    `printf 'one\\ntwo\\n' > ${ROWS}; exec 6<> ${ROWS} 7<> ${LOG}; rm ${ROWS} ${LOG}
krgrun --node n2 bash -c 'read -r line; echo got $line; python3 -c "import os; os.read(1, 1)" 2>&1 | tail -1; exit 4' <&6 >&7 2>&7
echo $?; read -r line <&6; echo $line; cat /proc/$$/fd/7`,
  ]);
  expect(launched.stdout).toBe('4\ntwo\ngot one\nOSError: [Errno 9] Bad file descriptor\n');
});

test('overwrites no line when concurrent remote launches share one output file', async () => {
  const done = await lab.exec('n1', [
    'bash',
    '-c',
    `cd ${scratch.path}; seq 4 | xargs -P 4 -n 1 krgrun --node n2 sh -c 'sleep 0.5; echo $0' > launched; sort launched`,
  ]);
  expect(done.stdout).toBe('1\n2\n3\n4\n');
});

test('migrates a program whose file, directory and cgroup names are not valid UTF-8', async () => {
  const script = `
as='setpriv --reuid 51000 --regid 51000 --clear-groups'
cd /; dir=$(printf '/tmp/gr\\366\\337e'); mkdir -m 777 "$dir"; cd "$dir"; echo hello > "$(printf '\\374')"
cgroup=$(findmnt -nt cgroup2 -o TARGET | head -1)$(sed -n s/^0:://p /proc/self/cgroup)/$(printf 's\\374d'); mkdir "$cgroup"
$as bash -c 'trap "read -r a; echo \\$a; pwd; exit" USR1; echo $$ > pid; while :; do sleep 0.05; done' < "$(printf '\\374')" > out &
pid=$!; until [ -s pid ]; do sleep 0.05; done; echo $pid > "$cgroup/cgroup.procs"
migrate $pid n2; migrate $pid n3
until node=$(krgps --no-headers -o node -p $pid 2>/dev/null); do sleep 0.1; done; echo $node; kill -USR1 $pid; wait $pid
cat out; $as krgrun --node n2 pwd; cd /; rm -r "$dir"; rmdir "$cgroup" && echo removed`;
  const { stdout, stderr } = await lab.exec('n1', ['bash', '-c', `{ ${script}; } | od -An -c -w99`]);
  expect({ stderr, stdout: stdout.replaceAll(/ +/g, '') }).toEqual({
    stderr: '',
    stdout: 'n3\\nhello\\n/tmp/gr366337e\\n/tmp/gr366337e\\nremoved\\n\n',
  });
});
