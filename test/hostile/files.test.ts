// A user who points names elsewhere, holds very many files, or one that nobody answers for: he reaches nobody's
// files on another node, and holds up nobody.
import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { ATTACKER, rightsOf, startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { compileVictim, eventually, scratchDirectory, tryMove } from '../helpers/migration';
import { askAgent } from '../helpers/node-client';
import type { Running } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';
import { refusalLike, refusalText } from '../helpers/refusal-matchers';
import { formatRefusal } from '../../proto/errors';

const scratch = scratchDirectory();
const PROMPT_MS = 1000; // a node that is silent for some seconds is taken for dead
let lab: Lab;

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  lab = await sharedLab();
});
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

/** Starts Python as the attacker on n1; resolves when it has printed its PID, as it has to. */
async function python(script: string): Promise<{ run: Running; pid: number }> {
  const file = `${scratch.path}/${Math.random()}.py`;
  writeFileSync(file, `import os, time\n${script}\nprint(os.getpid(), flush=True)\ntime.sleep(60)\n`);
  const run = startAsUser(lab, 'n1', `exec python3 ${file}`);
  return { run, pid: Number((await run.printed(/^(\d+)$/m))[1]) };
}

// The timeout has no code yet when it is thrown as an exception (agent/native/user-files.ts).
const FILE_SYSTEM_TIMEOUT = /\[file-system-timeout\]$|file system of .* does not answer$/;

async function whyNot(pid: number): Promise<string> {
  const moved = await tryMove(lab, pid, 'n2');
  return moved.ok ? '' : formatRefusal(moved.error);
}

async function whyNotSaved(pid: number): Promise<string> {
  const saved = await askAgent(lab, 'n1', (agent) => agent.checkpoint({ pid, directory: '', kill: false }));
  return saved.ok ? '' : formatRefusal(saved.error);
}

/** The longest that n1 took to say which nodes there are, while `work` went on. */
async function slowestAnswerMs(work: Promise<unknown>): Promise<number> {
  let isOver = false;
  let slowestMs = 0;
  const over = work.finally(() => (isOver = true));
  while (!isOver) {
    const sinceMs = performance.now();
    expect((await askAgent(lab, 'n1', (agent) => agent.nodes())).ok).toBe(true);
    slowestMs = Math.max(slowestMs, performance.now() - sinceMs);
  }
  await over;
  return slowestMs;
}

const reasons = async (pid: number): Promise<string | undefined> => {
  const list = await askAgent(lab, 'n1', (agent) =>
    agent.listProcesses({ pids: [pid], withReasons: true, node: 1 }),
  );
  return list.ok ? list.value.processes[0]?.cantmove : list.error.sentence;
};

test("root's file on another node stays root's, though his own has its name, size, mode and number", async () => {
  const victim = '/dev/shm/victim';
  const made = await lab.output('n1', [
    'bash',
    '-c',
    `for i in $(seq 300); do : > /dev/shm/next; rm /dev/shm/next; done; umask 077; echo secret > ${victim}; stat -c %i ${victim}`,
  ]);
  const script = `import os, time
while True:
  fd = os.open('${victim}.t', os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
  if os.fstat(fd).st_ino >= ${made}: break
  os.close(fd); os.unlink('${victim}.t')
os.write(fd, b'mine..\\n')
os.rename('${victim}.t', '${victim}')
print(os.getpid(), flush=True)
time.sleep(60)`;
  // with the files of his home he would find his own
  const run = startAsUser(lab, 'n1', `exec krgrun --node n2 --files node /usr/bin/python3 -c "${script}"`);
  const pid = Number((await run.printed(/^(\d+)$/m))[1]);
  expect(await tryMove(lab, pid, 'n1')).toMatchObject({
    error: refusalLike('file-owner-differs', 'n1', pid, victim, '0:0', `${ATTACKER}:${ATTACKER}`),
  });
  run.kill('SIGKILL');
  expect(await lab.output('n1', ['cat', victim])).toBe('secret');
});

test("root's files that he has open, and may not open, are no more to him on another node", async () => {
  const [shared, own] = [`${scratch.path}/shared`, `${scratch.path}/own`];
  mkdirSync(shared);
  chmodSync(shared, 0o1777);
  mkdirSync(own);
  writeFileSync(`${own}/log`, 'secret', { mode: 0o600 });
  chownSync(own, ATTACKER, ATTACKER);
  // his own removed file was called what root's is called now
  const script = `exec 5<>${shared}/x; rm ${shared}/x; echo gone; read; exec /usr/bin/python3 -c '
import os
known = os.open("${shared}/x", os.O_PATH)
print(os.getpid(), flush=True)
input()
again = lambda: os.open(f"/proc/self/fd/{known}", os.O_RDONLY | os.O_NONBLOCK)
for read in (lambda: os.read(known, 9), lambda: os.read(again(), 9)):
  try: print("has", read())
  except OSError as error: print(error.strerror)
print(os.pread(5, 9, 0))'`;
  const run = lab.spawn('n1', [...rightsOf(ATTACKER), 'bash', '-c', script], { cwd: '/' });
  await run.printed(/gone/);
  writeFileSync(`${shared}/x`, 'secret', { mode: 0o600 });
  run.stdin.write('\n');
  const pid = Number((await run.printed(/^(\d+)$/m))[1]);
  expect(await whyNot(pid)).toBe('');
  run.stdin.end('\n');
  expect((await run.result()).stdout).toMatch(
    /Bad file descriptor\n(has b''|Resource temporarily unavailable)\nb''\n$/, // an empty pipe
  );
  // root's in his directory, where he could exchange it
  const opened = ['bash', '-c', `exec ${rightsOf(ATTACKER).join(' ')} bash -c 'echo $$; read' 5<>${own}/log`];
  const other = lab.spawn('n1', opened, { cwd: '/' });
  const his = Number((await other.printed(/^(\d+)$/m))[1]);
  expect(await whyNot(his)).toMatch(refusalText('restricted-read-write-file', `${own}/log`));
  other.stdin.end('\n');
});

test('a file system that does not answer, and thousands of descriptors, keep a program where it is and hold up nobody', async () => {
  const far = `${scratch.path}/far`;
  writeFileSync(far, '');
  const server = lab.spawn('n1', [compileVictim('silent-fs', scratch.path), far]);
  await server.printed(/^(ready)$/m);
  const hung = await python(`far = open('${far}')`);
  const many = await python(`for _ in range(9000): os.dup(0)`);
  // the time that it sleeps stands in that file by now
  const asleep = await python(`
import ctypes, threading
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
page = ctypes.c_void_p(libc.mmap(None, 4096, 3, 0x22, -1, 0))
ctypes.c_int64.from_address(page.value).value = 600
threading.Thread(target=lambda: libc.nanosleep(page, None), daemon=True).start()
time.sleep(0.2)
far = os.open('${far}', os.O_RDONLY)
libc.mmap(page, 4096, 1, 0x12, far, 0)
os.close(far)`);
  expect(await reasons(hung.pid)).toBe('');
  await lab.output('n1', ['pkill', '-STOP', '-x', 'silent-fs']);
  const silent = reasons(hung.pid);
  const questions = Array.from({ length: 20 }, () => reasons(many.pid));
  const slowestMs = await slowestAnswerMs(
    Promise.all([
      expect(silent).resolves.toMatch(FILE_SYSTEM_TIMEOUT),
      ...questions.map((answer) =>
        expect(answer).resolves.toMatch(refusalText('too-many-descriptors', 8192)),
      ),
      expect(whyNot(hung.pid)).resolves.toMatch(FILE_SYSTEM_TIMEOUT),
      expect(whyNotSaved(asleep.pid)).resolves.toMatch(FILE_SYSTEM_TIMEOUT),
    ]),
  );
  expect(slowestMs).toBeLessThan(PROMPT_MS);
  await lab.output('n1', ['pkill', '-KILL', '-x', 'silent-fs']);
  for (const { run } of [hung, many, asleep]) run.kill('SIGKILL');
  await lab.output('n1', ['umount', '--lazy', far]);
});

test('a number that is somebody else on another node does not go there', async () => {
  const bob = `bob:x:${ATTACKER}:${ATTACKER}::/:/bin/sh`;
  await lab.output('n2', [
    'sh',
    '-c',
    `cp /etc/passwd /etc/kept; sed -i /:${ATTACKER}:/d /etc/passwd; echo ${bob} >>/etc/passwd`,
  ]);
  const { run, pid } = await python('');
  expect(await whyNot(pid)).toMatch(refusalText('uid-mismatch', 'n2', pid, ATTACKER, 'bob'));
  await lab.output('n2', ['mv', '/etc/kept', '/etc/passwd']);
  expect(await whyNot(pid)).toBe('');
  run.kill('SIGKILL');
});

test('a program whose memory is locked for ever holds up nobody who looks at the processes', async () => {
  const far = `${scratch.path}/slow`;
  writeFileSync(far, '');
  const server = lab.spawn('n1', [
    'bash',
    '-c',
    `echo $$; exec "$@"`,
    '-',
    compileVictim('silent-fs', scratch.path),
    far,
  ]);
  const [, serverPid = ''] = await server.printed(/^(\d+)\nready$/m);
  const locked = ['bash', '-c', `echo $$; exec "$@"`, '-', compileVictim('locked-memory', scratch.path), far];
  const run = lab.spawn('n1', [...rightsOf(ATTACKER), ...locked], { cwd: '/' });
  const pid = Number((await run.printed(/^(\d+)\nready$/m))[1]);
  await lab.output('n1', ['kill', '-STOP', serverPid]);
  try {
    run.stdin.write('\n');
    const look = async (): Promise<string[] | undefined> => {
      const list = await askAgent(lab, 'n1', (agent) =>
        agent.listProcesses({ pids: [], withReasons: false, node: 1 }),
      );
      return list.ok
        ? list.value.processes.find((process) => process.pid === pid)?.args
        : [list.error.sentence];
    };
    const untilUntold = async (): Promise<void> => {
      while ((await look())?.length !== 0) continue;
    };
    const slowestMs = await slowestAnswerMs(untilUntold());
    expect(slowestMs).toBeLessThan(PROMPT_MS);
  } finally {
    await lab.output('n1', ['kill', '-KILL', serverPid]); // whoever runs ps on this machine waits, too
  }
  await lab.output('n1', ['umount', '--lazy', far]);
  // Nothing of the same user's is looked at for a while.
  const next = await python('');
  await eventually(
    () => whyNot(next.pid),
    (sentence) => sentence === '',
  );
  next.run.kill('SIGKILL');
});
