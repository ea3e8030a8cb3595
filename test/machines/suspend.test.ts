// Tests that guests leave a node before its kernel suspends to RAM, and that the node rejoins the cluster after the
// resume. Uses two virtual machines with systemd and Debian's stock kernel.
//
// Run this test manually and before each release, with `npm run test:machines`.
import { existsSync } from 'node:fs';
import { eventually } from '../helpers/eventually';
import { parseJoinCommand } from '../helpers/join-command';
import { machineFiles, machinesSkipReason } from '../helpers/machines';
import { buildMachineImage, QEMU, VirtualMachine } from '../helpers/virtual-machines';

const GUESTS = ['first', 'second'];
const STEP_TIMEOUT_MS = 300_000;
const skipReason = machinesSkipReason() ?? (existsSync(QEMU) ? undefined : 'QEMU is not installed');
const skipNote = skipReason === undefined ? '' : ` (krg-skip-ok: ${skipReason})`;

async function waitForOutput(machine: VirtualMachine, command: string, pattern: RegExp): Promise<void> {
  await eventually(
    () => machine.run(`${command} || :`),
    (output) => pattern.test(output),
    STEP_TIMEOUT_MS,
  );
}

const asAlice = (command: string): string =>
  `cd /home/alice; setpriv --reuid alice --regid alice --init-groups ${command}`;
const nodesOf = (pids: readonly string[]): string =>
  `krgps --no-headers -o node -p ${pids.join(',')} 2>/dev/null | xargs`;
const countLines = async (n1: VirtualMachine, file: string): Promise<number> =>
  Number(await n1.run(`wc -l </home/alice/${file}`));

// Starts a program that writes consecutive numbers to a file, and returns the program's PID.
async function startCounter(n1: VirtualMachine, file: string): Promise<string> {
  const program = `exec >${file}; while sleep 1; do i=$((i+1)); echo $i; done`;
  return n1.run(`${asAlice(`setsid sh -c '${program}'`)} >/dev/null 2>&1 & echo $!`);
}

async function expectProgress(n1: VirtualMachine, file: string): Promise<void> {
  const before = await countLines(n1, file);
  await eventually(
    () => countLines(n1, file),
    (count) => count > before,
    STEP_TIMEOUT_MS,
  );
  const numbers = (await n1.run(`cat /home/alice/${file}`)).split('\n');
  expect(numbers).toEqual(numbers.map((_, index) => String(index + 1)));
}

async function suspendAndResume(n1: VirtualMachine, n2: VirtualMachine): Promise<void> {
  const { argv, token } = parseJoinCommand(await n1.run('krgadm init --users alice --address 10.99.0.1'));
  await n2.run(`echo ${token} >/run/token`);
  await n2.run(`${argv.join(' ')} </run/token`);
  await n1.run('krgadm cluster stop --stay'); // no balancing
  await waitForOutput(n2, 'systemd-inhibit --list', /krgd/);
  const pids: string[] = [];
  for (const file of GUESTS) pids.push(await startCounter(n1, file));
  for (const file of GUESTS) await waitForOutput(n1, `cat /home/alice/${file}`, /^1/);
  for (const pid of pids) await n1.run(asAlice(`migrate ${pid} n2`));
  expect(await n1.run(nodesOf(pids))).toBe('n2 n2');

  await n2.run('systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1 systemctl suspend');
  await n2.waitUntilSuspended(STEP_TIMEOUT_MS);
  await waitForOutput(n1, 'krgadm log', /n2 is declared dead/);
  expect(await n1.run(nodesOf(pids))).toBe('n1 n1');
  for (const file of GUESTS) await expectProgress(n1, file);

  n2.wakeUp();
  await waitForOutput(n1, asAlice(`migrate ${pids[0]} n2 && ${nodesOf(pids)}`), /^n2 n1$/m);
  await waitForOutput(n2, 'systemd-inhibit --list', /krgd/);
  for (const file of GUESTS) await expectProgress(n1, file);
}

(skipReason === undefined ? test : test['skip'])(
  `guests leave before the kernel suspends, and the node accepts guests after the resume${skipNote}`,
  async () => {
    const files = machineFiles();
    const machines: VirtualMachine[] = [];
    try {
      buildMachineImage(files.path);
      const [n1, n2] = await Promise.all([
        VirtualMachine.boot(files.path, 1),
        VirtualMachine.boot(files.path, 2),
      ]);
      machines.push(n1, n2);
      await suspendAndResume(n1, n2);
    } finally {
      for (const machine of machines) await machine.stop();
      files.remove();
    }
  },
  3_600_000,
);
