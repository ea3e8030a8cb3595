// Tests that a guest gains nothing from having the PID of another user's local process. The two are in different
// PID namespaces, and a user's CRIU can choose any PID that is free among the guests.
import { ATTACKER, startAsUser } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import type { Lab } from '../helpers/lab';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

const CREATE_WITH_PID = `import ctypes, os, sys
pid = ctypes.c_int(int(sys.argv[1]))
arguments = (ctypes.c_uint64 * 10)(0, 0, 0, 0, 17, 0, 0, 0, ctypes.addressof(pid), 1)
if ctypes.CDLL(None).syscall(435, arguments, 80): os.wait() # clone3
else: os.setuid(${ATTACKER}); print("ready", flush=True); sys.stdin.read()`;
const FAILPOINT = '/run/krg/failpoints/home-dumped';
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

const shell = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script]);

async function startGuestWithPid(pid: string): Promise<TestProcess> {
  const init = await shell("grep -Pls '^NSpid:\\t\\d+\\t1$' /proc/[0-9]*/status | cut -d/ -f3");
  const guest = lab.spawn('n1', ['nsenter', '-t', init, '-p', 'python3', '-c', CREATE_WITH_PID, pid]);
  await guest.waitForOutput(/ready/);
  await shell('krgps ax'); // refreshes the process table
  return guest;
}

test.each(['before', 'during'])(
  "root's process keeps its streams if a guest takes its PID %s a migration",
  async (time) => {
    const run = lab.spawn('n1', ['sh', '-c', 'echo $$; read -r line; echo "$line"'], { cwd: '/' });
    const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
    let guest = time === 'before' ? await startGuestWithPid(pid) : undefined;
    if (guest === undefined) await shell(`printf pause >${FAILPOINT}`);
    const migration = lab.exec('n1', ['migrate', pid, 'n2']);
    try {
      if (guest === undefined) {
        await shell(`until [ -e ${FAILPOINT}.reached ]; do sleep 0.05; done`);
        guest = await startGuestWithPid(pid);
        await shell(`rm -f ${FAILPOINT} ${FAILPOINT}.reached`);
      }
      expect((await migration).stderr).toBe('');
      run.stdin.end('input\n');
      await run.waitForOutput(/input/);
    } finally {
      guest?.stdin.end();
      await guest?.result();
    }
  },
);

test("a guest that executes a file with CRIU's name still ends with its deputy", async () => {
  const run = startAsUser(
    lab,
    'n1',
    'cd $(mktemp -d); cp /bin/sleep criu; exec krgrun --node n2 sh -c "echo $$; exec ./criu 601"',
  );
  const [, pid = ''] = await run.waitForOutput(/^(\d+)$/m);
  const findGuest = async (): Promise<string> =>
    (await lab.exec('n2', ['pgrep', '-fx', './criu 601'])).stdout;
  await eventually(findGuest, (found) => found !== '');
  await shell(`kill -9 ${pid}`);
  await eventually(findGuest, (found) => found === '');
});
