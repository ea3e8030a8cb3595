// Tests that the streams of a restarted job stay with the job's user. The holder of the streams keeps unread output
// after the job has exited, and any other user can then give a job of their own the same PID.
import { spawnSync } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { restartJob } from '../../agent/checkpoint/jobs/auto-restart';
import { grantStreamAccess } from '../../agent/checkpoint/jobs/stream-access';
import { ok } from '../../proto';
import { eventually } from '../helpers/eventually';
import { printReply } from '../helpers/fake-helper';
import { scratchDirectory } from '../helpers/scratch';

const PID = 4_194_304; // above every pid_max
const [ANNA, MALLORY, BOB] = [51_101, 51_102, 51_103];
const HOLDER = join(__dirname, '../../native/build/krg-job-streams');
// Stands in for krg-restart and the job. The last argument is the job's output.
const RESTART = `#!/bin/sh\nfor output; do :; done\necho "$output"\n${printReply('RestartEvent', { isRunning: true })} >&3\n`;

jest.mock('../../agent/checkpoint/jobs/accounts', () => ({
  revalidateCredentials: (_directory: string, user: unknown) => Promise.resolve({ ok: true, value: user }),
}));
jest.mock('../../agent/migration/common/open-file-backups', () => ({
  recreateOpenFiles: () => Promise.resolve(),
}));
jest.mock('../../agent/migration/common/path-owners', () => ({ checkPathOwners: () => Promise.resolve() }));

let scratch: ReturnType<typeof scratchDirectory>;

beforeAll(() => {
  scratch = scratchDirectory();
  symlinkSync(HOLDER, join(scratch.path, 'krg-job-streams'));
  writeFileSync(join(scratch.path, 'krg-restart'), RESTART, { mode: 0o755 });
});

afterAll(() => scratch.remove());

async function restartJobOf(uid: number, output: string): Promise<void> {
  const agent = { config: { paths: { run: scratch.path } }, nativeDirectory: scratch.path };
  const images = join(scratch.path, 'copy/images');
  const plan = { pid: PID, criu: { isRoot: true }, criuRequest: Buffer.of(), command: [output] };
  const restarts = { prepare: () => Promise.resolve(ok({ images, plan })) };
  const manifest = { pid: PID, uid, user: { uid }, channels: [{ fd: 1, kind: 'pipe', direction: 'out' }] };
  const files = {
    appended: [],
    listOtherJobsFiles: () => Promise.resolve([]),
    diedByMs: 1,
    keepsFiles: true,
  };
  const checkpoint = { manifest, directory: scratch.path };
  expect(
    await restartJob(agent as never, restarts, checkpoint as never, files, { id: `job of ${output}` }),
  ).toMatchObject({ ok: true });
}

// Returns the output that the user receives, or the code of the refusal.
function attachAs(uid: number): string | undefined {
  const { socket, refusal } = grantStreamAccess(scratch.path, PID, uid);
  if (refusal) return refusal.code;
  return spawnSync(HOLDER, ['attach'], { env: { KRG_JOB_SOCKET: socket }, encoding: 'utf8' }).stdout;
}

test("keeps a job's unread output from another user's later job with the same PID", async () => {
  await restartJobOf(ANNA, 'secret');
  await restartJobOf(MALLORY, 'other');
  expect([BOB, MALLORY, ANNA].map(attachAs)).toEqual(['job-of-other-user', 'other\n', 'secret\n']);
}, 60_000);

test("keeps a job's unread output apart from the same user's later job with the same PID", async () => {
  await restartJobOf(BOB, 'earlier');
  await restartJobOf(BOB, 'later');
  expect(attachAs(BOB)).toBe('later\n');
  await eventually(
    () => Promise.resolve(attachAs(BOB)),
    (output) => output === 'earlier\n',
  );
}, 60_000);

// The holder stops the client, so that the client reads nothing before the holder has exited.
const EXITING_HOLDER = `
import os, signal, socket, subprocess, sys
listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET); listener.bind(sys.argv[2]); listener.listen()
client = subprocess.Popen([sys.argv[1], 'attach'], env={'KRG_JOB_SOCKET': sys.argv[2]}, stdin=subprocess.DEVNULL)
link, _ = listener.accept(); link.send(b'p'); link.recv(1, socket.MSG_PEEK)
client.send_signal(signal.SIGSTOP); os.waitpid(client.pid, os.WUNTRACED)
link.send(b'olast words'); link.send(b's' + (7 << 8).to_bytes(4, sys.byteorder)); link.close()
client.send_signal(signal.SIGCONT); sys.exit(client.wait())`;

test("delivers a job's last output and status if the holder exits with unread input", () => {
  const args = ['-c', EXITING_HOLDER, HOLDER, join(scratch.path, 'exiting')];
  expect(spawnSync('python3', args, { encoding: 'utf8' })).toMatchObject({ stdout: 'last words', status: 7 });
});

// Runs a job under a new holder, and pipes `input` through an attached client. Returns the size of the output.
function countOutput(streams: string, job: string, input: string): string {
  const [stdin, stdout, stderr] = streams.split(',');
  const kinds = `--stdin=${stdin} --stdout=${stdout} --stderr=${stderr}`;
  const script = `export KRG_JOB_SOCKET=$1/counted; rm -f $KRG_JOB_SOCKET
$0 --socket=$KRG_JOB_SOCKET --uid=0 ${kinds} -- /bin/sh -c '${job}' 3> /dev/null & holder=$!
until [ -S $KRG_JOB_SOCKET ] && grep -q '^Seccomp:.2' /proc/$holder/status; do sleep 0.01; done
${input} | timeout 30 $0 attach | wc -c; kill -KILL $holder; wait`;
  return spawnSync('sh', ['-c', script, HOLDER, scratch.path], { encoding: 'utf8' }).stdout.trim();
}

test('keeps receiving output while the job accepts no more input', () => {
  expect(countOutput('pipe,pipe,pipe', 'sed p', 'yes 123456789 | head -c 6000000')).toBe('12000000');
}, 60_000);

// Without the fix, a few percent of the runs lose output.
test("delivers all of a terminal's output if the job exits at once", () => {
  const run = (): string =>
    countOutput('tty,tty,tty', 'stty -echo -opost; cat; head -c 100000 /dev/zero', ':');
  expect(new Set(Array.from({ length: 60 }, run))).toEqual(new Set(['100000']));
}, 300_000);
