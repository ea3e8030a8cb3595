// Tests data that has been written but not yet read when a program migrates three times in a row. The tests
// cover both directions and several kinds of stream.
import type { Lab } from '../../helpers/lab';
import { compareWithMigration } from '../../helpers/compare';
import { scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
const FIFO = `${scratch.path}/fifo`;
const GO = `${scratch.path}/go`;
const READY = `${scratch.path}/ready`;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const SETUP = `rm -f ${GO} ${READY} ${FIFO}; mkfifo ${FIFO}\n`;
// Python prelude that writes its PID to READY and then waits for the file GO, so that the program reads
// nothing until the migrations are done.
const DELAYED_READER = `import hashlib, os, sys, time
open("${READY}", "w").write("%d\\n" % os.getpid())
while not os.path.exists("${GO}"): time.sleep(0.02)
`;
const SUM = `data = b"".join(iter(lambda: os.read(0, 65536), b""))
print(len(data), hashlib.md5(data).hexdigest())`;
const MIGRATE_SCRIPT = `until_file ${READY}; pid=$(cat ${READY}); hop $pid n2 n3 n1; echo > ${GO}`;

test.each([
  ['a pipe', `seq 200000 | python3 -c '${DELAYED_READER}${SUM}' & ${MIGRATE_SCRIPT}; wait $!`],
  [
    'a closed pipe with little data',
    `(echo a; echo b) | python3 -c '${DELAYED_READER}${SUM}' & ${MIGRATE_SCRIPT}; wait $!`,
  ],
  [
    'a named pipe',
    `python3 -c '${DELAYED_READER}${SUM}' < ${FIFO} & exec 3> ${FIFO}; seq 9000 >&3; ${MIGRATE_SCRIPT}; echo end >&3; exec 3>&-; wait $!`,
  ],
  [
    'a named pipe whose writer has exited',
    `python3 -c '${DELAYED_READER}${SUM}' < ${FIFO} & seq 9000 > ${FIFO}; ${MIGRATE_SCRIPT}; wait $!`,
  ],
  [
    'a named pipe with only end-of-file left',
    `python3 -c 'import os
os.read(0, 100)
${DELAYED_READER}${SUM}' < ${FIFO} & echo > ${FIFO}; ${MIGRATE_SCRIPT}; wait $!`,
  ],
  [
    'an unshared regular file',
    `python3 -c '${DELAYED_READER}${SUM}' < /usr/bin/bash & ${MIGRATE_SCRIPT}; wait $!`,
  ],
])('preserves unread input in %s', async (_name, script) => {
  const { baseline, migrated } = await compareWithMigration(lab, SETUP + script);
  expect(baseline).toMatch(/^\d+ [0-9a-f]{32}\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('preserves unread output that exceeds the capacity of a pipe', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
seq 400000 > ${READY}.rows
python3 -c '${DELAYED_READER}
os.execvp("cat", ["cat", "${READY}.rows"])' | (until_file ${GO}; until_file ${GO}2; md5sum) & all=$!
until_file ${READY}; pid=$(cat ${READY}); echo > ${GO}; hop $pid n2; hop $pid n3 n2; echo > ${GO}2
wait $all; rm ${GO}2`,
  );
  expect(baseline).toMatch(/^[0-9a-f]{32} {2}-\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('preserves unread data in both directions of a socket that is both input and output', async () => {
  const parent = `
import hashlib, os, socket, subprocess, sys
ours, theirs = socket.socketpair()
child = subprocess.Popen(["python3", "-c", sys.argv[1]], stdin=theirs, stdout=theirs)
theirs.close()
ours.sendall(b"question " * 5000)
print(open(sys.argv[2]).read(1))   # blocks until the shell has migrated the child
ours.sendall(b"more"); ours.shutdown(socket.SHUT_WR)
data = b"".join(iter(lambda: ours.recv(65536), b""))
print(len(data), hashlib.md5(data).hexdigest(), data[-40:], child.wait())`;
  const child = `import os
os.write(1, b"answer " * 5000)
${DELAYED_READER}${SUM}`;
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
python3 -c '${parent}' '${child}' ${FIFO} & all=$!
until_file ${READY}; pid=$(cat ${READY}); hop $pid n2 n3 n1; echo > ${GO}; echo go > ${FIFO}
wait $all`,
  );
  expect(baseline).toMatch(/^g\n35039 [0-9a-f]{32} b'.*45004 [0-9a-f]{32}\\n' 0\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test("preserves complete lines, an end-of-file and a partial line in a terminal's input", async () => {
  const child = `${DELAYED_READER}
for _ in range(5): print(os.read(0, 100))`;
  // The driver extracts the child's output with a regular expression, because the terminal's echo may be
  // interleaved with that output.
  const driver = `
import os, pty, re, sys, time
pid, master = pty.fork()
if pid == 0: os.execvp("python3", ["python3", "-c", sys.argv[1]])
while not os.path.exists("${READY}"): time.sleep(0.02)
os.write(master, b"one\\ntwo\\n\\x04half")
time.sleep(0.2)
open("${FIFO}").read(1)
os.write(master, b" a line\\nlast\\n")
data = b""
try:
    while True: data += os.read(master, 4096)
except OSError: pass
print(re.findall(b"b\\x27.*?\\x27", data), os.waitpid(pid, 0)[1])`;
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
python3 -c '${driver}' '${child}' & all=$!
until_file ${READY}; pid=$(cat ${READY}); hop $pid n2 n3 n2; echo go > ${FIFO}; echo > ${GO}
wait $all`,
  );
  expect(baseline).toBe(
    `[b"b'one\\\\n'", b"b'two\\\\n'", b"b''", b"b'half a line\\\\n'", b"b'last\\\\n'"] 0\nexit 0\n`,
  );
  expect(migrated).toBe(baseline);
});
