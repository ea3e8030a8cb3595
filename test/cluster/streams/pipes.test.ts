// Tests named pipes, and pipes of which a migrated program holds both ends. The program must behave as it
// does without migration.
import type { Lab } from '../../helpers/lab';
import { compareWithMigration } from '../../helpers/compare';
import { scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
const FIFO = `${scratch.path}/fifo`;
const OUT = `${scratch.path}/out`;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const SETUP = `rm -f ${FIFO} ${OUT}; mkfifo ${FIFO}\n`;

test('migrates the reader of a named pipe', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
cat < ${FIFO} > ${OUT} & pid=$!
exec 3> ${FIFO}; echo one >&3; until_file ${OUT}
hop $pid n2
echo two >&3; hop $pid n3 n1; seq 100000 >&3
exec 3>&-; wait $pid; echo $?; md5sum < ${OUT}`,
  );
  expect(baseline).toMatch(/^0\n[0-9a-f]{32} {2}-\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('migrates the writer of a named pipe, and delivers unread data exactly once', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
exec 4<> ${FIFO}
python3 -u -c 'import sys
print("unread")
for line in sys.stdin: print("got", line, end="")' > ${FIFO} 4>&- < <(echo before; until_file ${OUT}; echo after) & pid=$!
exec 3< ${FIFO} 4<&-
hop $pid n2 n3
echo > ${OUT}; cat <&3; wait $pid; echo $?`,
  );
  expect(baseline).toBe('unread\ngot before\ngot after\n0\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test('sends SIGPIPE to a migrated writer whose reader closes the pipe', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
yes > ${FIFO} & pid=$!
exec 3< ${FIFO}; hop $pid n2; head -c 100000 <&3 | md5sum; exec 3<&-
wait $pid; echo $?`,
  );
  expect(baseline).toMatch(/- *\n141\nexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('connects a migrated program to a reader and a writer that open their named pipes later', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
mkfifo ${FIFO}2; exec 4<> ${FIFO}
python3 -c 'import os, select
fd = os.open("${FIFO}2", os.O_RDONLY | os.O_NONBLOCK)
os.set_blocking(fd, True)
open("${OUT}1", "w").write("x")
os.read(0, 1)
os.write(1, b"to the late reader\\n")
open("${OUT}", "w").write("x")
select.select([fd], [], [])
data = os.read(fd, 100)
os.write(2, data + b"end %d\\n" % len(os.read(fd, 1)))' > ${FIFO} 4>&- < <(until_file ${OUT}3; echo) & pid=$!
until_file ${OUT}1; exec 4<&-; hop $pid n2
cat < ${FIFO} & : > ${FIFO}; echo > ${OUT}3; until_file ${OUT}; hop $pid n3
echo from the late writer > ${FIFO}2; wait $pid; status=$?; wait; echo $status; rm ${FIFO}2 ${OUT}1 ${OUT}3`,
  );
  // compareWithMigration appends standard error after standard output.
  expect(baseline).toBe('to the late reader\n0\nfrom the late writer\nend 0\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test('migrates a program that shares both ends of a pipe with its parent', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
exec 5<> ${FIFO} 6< ${FIFO} 7> ${FIFO} 5<&-; rm ${FIFO}
python3 -u -c 'import os, sys
for line in sys.stdin:
    token = os.read(6, 1)
    print("token", token, flush=True)
    os.write(7, token.upper())' < <(echo; until_file ${OUT}; echo; until_file ${OUT}2; echo) & pid=$!
printf abcd >&7
hop $pid n2; echo > ${OUT}; hop $pid n3; echo > ${OUT}2
wait $pid; echo $?; rm ${OUT}2; head -c 4 <&6`,
  );
  expect(baseline).toMatch(/token b'a'\ntoken b'b'\ntoken b'c'\n0\ndABCexit 0\n$/);
  expect(migrated).toBe(baseline);
});

test('migrates a program that opens a named pipe read-write and also sends commands to itself', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
python3 -uc '
import os, select
fifo = os.open("${FIFO}", os.O_RDWR)
while select.select([fifo], [], []):
    for order in os.read(fifo, 100).decode().splitlines():
        print("got", order)
        if order.startswith("own"): os.write(fifo, f"again {order}\\n".encode())
        if order.startswith("again"): print(file=open("${OUT}", "w"), flush=True)
        if order == "end": raise SystemExit(3)' & pid=$!
echo one > ${FIFO}; hop $pid n2; echo own 2 > ${FIFO}; until_file ${OUT}; rm ${OUT}
hop $pid n3; echo own 3 > ${FIFO}; until_file ${OUT}; rm ${OUT}
hop $pid n1; echo end > ${FIFO}; wait $pid; echo $?`,
  );
  expect(baseline).toMatch(
    /^got one\ngot own 2\ngot again own 2\ngot own 3\ngot again own 3\ngot end\n3\nexit 0\n$/,
  );
  expect(migrated).toBe(baseline);
});

test('returns each command from a shared pipe in a single read', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
exec 5<> ${FIFO}; mkfifo ${OUT}.in; exec 6<> ${OUT}.in
python3 -uc '
import os, select
both = os.open("${FIFO}", os.O_RDWR); reader = os.open("${OUT}.in", os.O_RDONLY)
while ready := select.select([both, reader], [], [])[0]:
    order = os.read(ready[0], 100); print(order); os.mkdir(b"${OUT}." + order.strip())
    if order == b"end\\n": break' & pid=$!
order() { printf "$1" >&$2; until rmdir "${OUT}.$(printf "$1")" 2>/dev/null; do sleep 0.02; done; }
order 'first order\n' 5; hop $pid n2; order 'another order\n' 5; order 'a third\n' 6
hop $pid n3; order 'end\n' 6; wait $pid; echo $?; rm ${OUT}.in`,
  );
  expect(baseline).toContain("b'first order\\n'\nb'another order\\n'\nb'a third\\n'\n");
  expect(migrated).toBe(baseline);
});

test('lets a migrated program take and return tokens in an unlinked named pipe', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
exec 5<> ${FIFO}; rm ${FIFO}; printf ab >&5
(read -rn 1 -u 5 one; until_file ${OUT}; read -rn 1 -u 5 other; echo "has $one$other"; printf yz >&5) & pid=$!
hop $pid n2; echo > ${OUT}; wait $pid; echo $?; head -c 2 <&5`,
  );
  expect(baseline).toBe('has ab\n0\nyzexit 0\n');
  expect(migrated).toBe(baseline);
});

test('migrates anonymous pipes that were reopened read-write through /proc', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
python3 -uc '
import os, time
reader, writer = os.pipe(); both = os.open(f"/proc/self/fd/{reader}", os.O_RDWR)
other, end = os.pipe(); alone = os.open(f"/proc/self/fd/{end}", os.O_RDWR); os.close(other); os.close(end)
os.write(writer, b"one"); os.write(alone, b"two")
while not os.path.exists("${OUT}"): time.sleep(0.02)
for fd in both, alone: said = os.read(fd, 9); os.write(fd, said + b"!"); print(said, os.read(fd, 9))' & pid=$!
hop $pid n2 n3 n1; echo > ${OUT}; wait $pid; echo $?`,
  );
  expect(baseline).toBe("b'one' b'one!'\nb'two' b'two!'\n0\nexit 0\n");
  expect(migrated).toBe(baseline);
});

test('neither loses nor duplicates jobserver tokens when a recursive make migrates', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
cat > ${OUT}.mk <<'END'
# With the other order, the recursive make could take every token before this make starts its second job.
all: other sub
other: ; @sleep 0.2; echo other >> ${OUT}
sub: ; +@$(MAKE) --no-print-directory -f ${OUT}.sub
END
cat > ${OUT}.sub <<'END'
JOBS := 1 2 3 4 5 6 7
all: $(JOBS)
$(JOBS): ; @echo $$PPID > ${OUT}.pid; echo start >> ${OUT}; until [ -s ${OUT}.go ]; do sleep 0.02; done; sleep 0.1; echo end >> ${OUT}
END
make --no-print-directory -j3 -f ${OUT}.mk & all=$!
until [ "$(sort ${OUT} 2>/dev/null | tr '\\n' ' ')" = "other start start start " ]; do sleep 0.02; done
hop $(cat ${OUT}.pid) n2 n3 n2; echo > ${OUT}.go
wait $all; echo $?; rm ${OUT}.*
awk '/start/ { if (++now > most) most = now } /end/ { now-- ; ended++ } END { print most, ended }' ${OUT}`,
  );
  expect(baseline).toBe('0\n3 7\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test('migrates a tree whose processes share an external pipe and have an internal pipe', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
bash -c 'echo $$ > ${OUT}.pid
(until [ -s ${OUT}.go ]; do sleep 0.02; done; seq 3) | { while read -r line; do echo "got $line"; done; echo > ${OUT}.read; } &
(until [ -s ${OUT}.read ]; do sleep 0.02; done; echo second) & wait; echo root' | cat & all=$!
until_file ${OUT}.pid; hop $(cat ${OUT}.pid) n2 n3; echo > ${OUT}.go
wait $all; rm ${OUT}.*`,
  );
  expect(baseline).toBe('got 1\ngot 2\ngot 3\nsecond\nroot\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test("delivers a child's output to a reader that is still idle when the parent exits", async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP} rm -f ${OUT}.go
bash -c '(echo > ${OUT}; until [ -e ${OUT}.go ]; do :; done; exec head -c 300000 /dev/zero) > ${FIFO} &
until [ -e ${OUT}.go ]; do :; done' &> /dev/null & pid=$!
exec 3< ${FIFO}; until_file ${OUT}; hop $pid n2
echo > ${OUT}.go; wait $pid; sleep 1; wc -c <&3`,
  );
  expect(baseline).toBe('300000\nexit 0\n');
  expect(migrated).toBe(baseline);
});

test("ends a child's deputy although the killed root has left a full pipe", async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `${SETUP}
bash -c 'sleep 1000 > /dev/null & echo $! > ${OUT}; exec yes' > ${FIFO} 2> /dev/null & pid=$!
exec 3< ${FIFO}; until_file ${OUT}; child=$(< ${OUT}); hop $pid n2; head -c 1000000 <&3 > /dev/null
{ kill -9 $pid; wait $pid; } 2> /dev/null; kill $child
while grep -qs '^State:.[^Z]' /proc/$child/status; do sleep 0.05; done`,
  );
  expect(baseline).toBe('exit 0\n');
  expect(migrated).toBe(baseline);
});
