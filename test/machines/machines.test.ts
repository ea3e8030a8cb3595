// Tests krg on realistic machines: lab nodes that boot Debian 13 and Debian 12 with systemd, each with its
// own disk, hostname and machine ID. krg is installed from a single .deb file, and both machines have a
// default-deny firewall. The tests build on each other.
//
// Run these tests manually and before each release, with `npm run test:machines`.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { eventually } from '../helpers/eventually';
import type { Lab } from '../helpers/lab';
import { waitForBoot, login, machineFiles, startMachines, machinesSkipReason } from '../helpers/machines';
import type { TestProcess } from '../helpers/running';
import { nodeStates } from '../helpers/node-states';
import { parseJoinCommand } from '../helpers/join-command';

const SUITES = ['trixie', 'bookworm'];
const NEXT_VERSION = '9.9.9';
const NODES = ['n1', 'n2'];
const START_TIMEOUT_MS = 1_800_000; // the first run downloads both Debian releases
const COMMAND_TIMEOUT_MS = 300_000; // apt writes 200 MB
const SHUTDOWN_TIMEOUT_MS = 20_000; // systemd would wait 90 s for a process that does not exit
const skipReason = machinesSkipReason();
const describeOnMachines = skipReason === undefined ? describe : describe['skip'];

const FIREWALL = `table inet filter {
  chain input {
    type filter hook input priority 0; policy drop;
    iif lo accept
    ct state established,related accept
  }
}`;

jest.setTimeout(600_000);

/**
 * Repackages the .deb file in `folder` as NEXT_VERSION, and creates an apt repository for the new package.
 *
 * @returns the repository's directory, a subdirectory of `folder`
 */
function buildUpgradeArchive(folder: string): string {
  const script = `cd "$1" && dpkg-deb -R krg_*.deb next && mkdir archive
    sed -i 's/^Version: .*/Version: ${NEXT_VERSION}/' next/DEBIAN/control
    sed -i 's/^  "version": .*/  "version": "${NEXT_VERSION}",/' next/usr/lib/krg/package.json
    dpkg-deb --root-owner-group -Znone -b next archive/krg.deb && rm -r next && cd archive
    { dpkg-deb -f krg.deb; printf 'Filename: ./krg.deb\\nSize: %s\\nSHA256: %s\\n' $(stat -c %s krg.deb) $(sha256sum <krg.deb | cut -d' ' -f1); } >Packages`;
  execFileSync('sh', ['-ec', script, 'sh', folder], { stdio: 'pipe' });
  return join(folder, 'archive');
}

describeOnMachines(`two machines${skipReason === undefined ? '' : ` (krg-skip-ok: ${skipReason})`}`, () => {
  let lab: Lab;
  let files: { path: string; remove: () => void };
  let filesBefore: string[];

  const run = async (node: string, command: string, user = 'root', stdin = ''): Promise<string> => {
    const result = await login(lab, node, user, command, { stdin }).result(COMMAND_TIMEOUT_MS);
    if (result.code !== 0)
      throw new Error(`${command} on ${node}: ${result.code} ${result.stdout}${result.stderr}`);
    return result.stdout.trimEnd();
  };
  /** Lists all files on a node, except in directories that other software changes constantly. */
  const filesOf = async (node: string): Promise<string[]> =>
    (
      await run(node, 'find / -xdev -regex "/tmp\\|/var/\\(tmp\\|log\\|cache\\|lib/apt\\)" -prune -o -print')
    ).split('\n');

  /** Starts a command on n1 as the user alice, and returns the process with its PID. */
  const startProgram = async (command: string): Promise<{ program: TestProcess; pid: string }> => {
    const program = login(lab, 'n1', 'alice', `echo $$; exec ${command}`);
    return { program, pid: (await program.waitForOutput(/^(\d+)\n/))[1] ?? '' };
  };
  const nodeOf = async (pid: string): Promise<string | undefined> =>
    new RegExp(`^ *${pid} (\\S+)`, 'm').exec(await run('n1', 'krgps -o pid,node'))?.[1];
  /**
   * Starts a program that writes consecutive numbers to `file` on n1, until expectCompleteCount() stops the
   * program and checks that no number is missing.
   */
  const count = (file: string): Promise<{ program: TestProcess; pid: string }> =>
    startProgram(`sh -c 'until [ -e ${file}.end ]; do i=$((i+1)); echo $i; sleep 0.1; done' >${file}`);
  const expectCompleteCount = async ({ program }: { program: TestProcess }, file: string): Promise<void> => {
    const soFar = Number(await run('n1', `tail -n 1 ${file}`, 'alice'));
    await run(
      'n1',
      `until [ $(tail -n 1 ${file}) -gt ${soFar} ]; do sleep 0.1; done; touch ${file}.end`,
      'alice',
    );
    expect(await program.result()).toMatchObject({ code: 0, stderr: '' });
    const numbers = (await run('n1', `cat ${file}`, 'alice')).split('\n');
    expect(numbers).toEqual(numbers.map((_, index) => String(index + 1)));
  };

  beforeAll(async () => {
    files = machineFiles();
    const env = { ...process.env, DPKG_DEB_COMPRESSOR_TYPE: 'none' };
    execFileSync(join(__dirname, '../../scripts/package'), [files.path], { stdio: 'pipe', env });
    lab = await startMachines(SUITES, files.path);
    for (const node of NODES) await run(node, 'systemctl --quiet enable nftables'); // survives reboots
    filesBefore = await filesOf('n2');
  }, START_TIMEOUT_MS);
  afterAll(async () => {
    await lab.stop();
    files.remove();
  });

  /** Runs a command that must fail, and returns its output. */
  const failure = (node: string, command: string, stdin = ''): Promise<string> =>
    run(node, `! ${command} 2>&1`, 'root', stdin);
  const openPort = (node: string, port: number): Promise<string> =>
    run(
      node,
      `nft add rule inet filter input tcp dport ${port} accept; nft list ruleset >/etc/nftables.conf`,
    );

  test('form a cluster from one package, and name each port that the firewall still blocks', async () => {
    for (const node of NODES) await run(node, `echo '${FIREWALL}' | nft -f -`);
    await Promise.all(NODES.map((node) => run(node, `apt-get -qq install ${files.path}/krg_*.deb`)));
    expect(await failure('n1', 'krgrun --survive true')).toContain('not in a cluster yet');
    const output = await run('n1', 'SUDO_USER=alice krgadm init');
    const { argv, token } = parseJoinCommand(output);
    const line = argv.join(' ');
    expect(await failure('n2', line, token)).toMatch(/timed out.*firewall.*7701/s);
    await openPort('n1', 7700);
    await openPort('n1', 7701);
    expect(await failure('n2', line.replace(/(\d+\.\d+\.\d+\.\d+)\S*/, '$1:7700'), token)).toContain(
      '[join-agent-port]',
    );
    expect(await run('n2', line, 'root', token)).toContain('n2 is connected: 2 of 2 nodes are online.');
    expect(await failure('n1', 'krgadm doctor')).toMatch(
      /cannot connect to n2 \S+:7700\): connection timed out/,
    );
    await openPort('n2', 7700);
    for (const node of NODES) await run(node, 'krgadm doctor');
    expect(await run('n1', 'krgsh -a systemctl is-enabled krgd')).toBe('enabled\nenabled');
  });

  test('fail a reload of an invalid configuration, show the reason, and keep the agent running', async () => {
    const output = await run(
      'n2',
      `cp /etc/krg/krg.toml /run/good.toml; echo '[balanse]' >>/etc/krg/krg.toml
      systemctl reload krgd 2>/dev/null || echo failed; systemctl is-active krgd; journalctl --sync
      journalctl -o cat -u krgd | grep balanse; cp /run/good.toml /etc/krg/krg.toml; systemctl reload krgd`,
    );
    expect(output).toMatch(
      /^failed\nactive\nkrgd: \S+krg.toml: line \d+: unknown key balanse\. Did you mean/,
    );
  });

  test("migrate a user's process there and back, keeping its login session and its file on the home node", async () => {
    await run('n2', 'echo of n2 >counted', 'alice');
    const counter = await count('counted');
    await run('n1', `migrate ${counter.pid} n2`, 'alice');
    expect(await nodeOf(counter.pid)).toBe('n2');
    expect(await run('n1', `cat /proc/${counter.pid}/cgroup`)).toMatch(/user-1000\.slice\/session-/);
    await run('n1', `migrate ${counter.pid} home`, 'alice');
    expect(await nodeOf(counter.pid)).toBe('n1');
    await expectCompleteCount(counter, 'counted');
    expect(await run('n2', 'cat counted', 'alice')).toBe('of n2');
  });

  test('migrate processes with various output files and working directories, without shared storage', async () => {
    const script = `i=0; while :; do i=$((i+1)); [ $((i%1000)) != 0 ] || echo $i; done`;
    await run('n1', `mkdir project; echo '${script}' >loop.sh`, 'alice');
    const rows = [
      'sh loop.sh >/dev/null',
      'sh loop.sh >/tmp/log',
      'nohup sh loop.sh >log',
      'sh -c "cd project; . ../loop.sh >log"',
    ];
    const programs = await Promise.all(rows.map((row) => startProgram(row)));
    for (const { pid } of programs) {
      await run('n1', `migrate ${pid} n2`, 'alice');
      expect(await nodeOf(pid)).toBe('n2');
    }
    const lines = (): Promise<string> => run('n1', 'cat /tmp/log log project/log | wc -l', 'alice');
    const soFar = Number(await lines());
    await eventually(lines, (count) => Number(count) > soFar);
    await run('n1', `kill ${programs.map(({ pid }) => pid).join(' ')}`, 'alice');
    for (const { program } of programs) await program.result();
  });

  test("balance a user's long-running processes automatically", async () => {
    await run('n1', 'krgadm scheduler automatic sessions');
    const loops = await startProgram(
      `sh -c 'for i in 1 2 3 4; do awk "BEGIN { while (1) n++ }" & done; wait'`,
    );
    await eventually(
      () => run('n1', 'krgps -o node,comm'),
      (listing) => /^ *n1 +awk$/m.test(listing) && /^ *n2 +awk$/m.test(listing),
      120_000,
    );
    await run('n1', 'loginctl terminate-user alice');
    await loops.program.result();
    await eventually(
      () => run('n2', 'ps -e -o comm='),
      (listing) => !listing.includes('awk'),
    );
  });

  test('keep a remote process running while krgd restarts on both machines', async () => {
    const counter = await count('restarted');
    await run('n1', `migrate ${counter.pid} n2`, 'alice');
    for (const node of NODES) await run(node, 'systemctl restart krgd');
    await eventually(
      () => nodeOf(counter.pid),
      (node) => node !== undefined,
    );
    expect(await run('n2', 'journalctl --sync; journalctl -o cat -u krgd')).not.toContain('is draining');
    await expectCompleteCount(counter, 'restarted');
  });

  test('keep a remote process running during a rolling upgrade with apt', async () => {
    const archive = buildUpgradeArchive(files.path);
    for (const node of NODES)
      await run(node, `echo 'deb [trusted=yes] file:${archive} ./' >/etc/apt/sources.list.d/local.list`);
    const counter = await count('upgraded');
    await run('n1', `migrate ${counter.pid} n2`, 'alice');
    const upgrade = `krgadm cluster upgrade --command 'apt-get -qq update && apt-get -qq upgrade'`;
    expect(await run('n1', upgrade)).toMatch(/^done: n2, n1$/m);
    const nodes = JSON.parse(await run('n1', 'krgadm nodes --json')) as { version: string }[];
    expect(nodes.map(({ version }) => version)).toEqual([NEXT_VERSION, NEXT_VERSION]);
    expect(await nodeOf(counter.pid)).toBe('n2');
    await expectCompleteCount(counter, 'upgraded');
  });

  test('migrate guests back to a machine after rebooting the machine', async () => {
    const counter = await count('rebooted');
    await run('n1', `migrate ${counter.pid} n2`, 'alice');
    expect(await run('n1', 'krgadm nodes reboot n2')).toMatch(
      /^n2 is back after \d+ s\n\d+ \(sh\) migrated back to n2$/m,
    );
    await waitForBoot(lab, 'n2');
    await expectCompleteCount(counter, 'rebooted');
  });

  const waitUntilOpen = async (): Promise<void> => {
    const isOpen = ({ state, admission }: { state: string; admission: string }): boolean =>
      state === 'online' && admission === 'open';
    for (const node of NODES)
      await eventually(
        () => run(node, 'krgadm nodes --json || echo "[{}]"'),
        (json) => (JSON.parse(json) as Parameters<typeof isOpen>[0][]).every(isOpen),
        COMMAND_TIMEOUT_MS,
      );
  };
  /** Starts counting programs on n1 and migrates them to n2. Returns a function that checks their output. */
  const startGuests = async (name: string, guestCount: number): Promise<() => Promise<void>> => {
    const counters: { file: string; program: TestProcess; pid: string }[] = [];
    for (let index = 0; index < guestCount; index++)
      counters.push({ file: `${name}${index}`, ...(await count(`${name}${index}`)) });
    for (const { pid } of counters) await run('n1', `migrate ${pid} n2`, 'alice');
    for (const { pid } of counters) expect(await nodeOf(pid)).toBe('n2');
    return async () => {
      for (const counter of counters) {
        expect(await nodeOf(counter.pid)).toBe('n1');
        await expectCompleteCount(counter, counter.file);
      }
    };
  };
  const reboot = async (node: string, command: string): Promise<void> => {
    const readBootId = (): Promise<string> =>
      lab.output(node, ['cat', '/proc/sys/kernel/random/boot_id'], { cwd: '/' }).catch(() => '');
    const before = await readBootId();
    await login(lab, node, 'root', command).result();
    await eventually(readBootId, (id) => id !== '' && id !== before, COMMAND_TIMEOUT_MS);
    await waitForBoot(lab, node);
  };

  test.each([
    ['through logind', 'systemctl reboot'],
    ['that bypasses logind', 'systemctl start --no-block --job-mode=replace-irreversibly reboot.target'],
  ])('lose none of six guests in a reboot %s, and accept guests afterward', async (label, command) => {
    await run('n1', 'krgadm cluster stop --stay');
    await waitUntilOpen();
    const expectAllHome = await startGuests(label.replace(/ /g, '-'), 6);
    await reboot('n2', command);
    await expectAllHome();
    await waitUntilOpen();
  });

  test('drain before a suspend, and accept guests after the resume', async () => {
    // The machines share the host's kernel, so the suspend is simulated: /sys/power is replaced with plain
    // files, and the unit that would suspend the kernel waits for a file instead.
    await run(
      'n2',
      `set -e; mount -t tmpfs none /sys/power; echo mem >/sys/power/state; echo deep >/sys/power/mem_sleep
      mkdir /run/systemd/system/systemd-suspend.service.d; cd /run/systemd/system/systemd-suspend.service.d
      printf '[Service]\\nExecStart=\\nExecStart=sh -c "%s"\\n' 'krgps -o node,user >/run/asleep.new; mv /run/asleep.new /run/asleep; until [ -e /run/wake ]; do sleep 0.1; done' >fake.conf
      systemctl daemon-reload; systemctl restart systemd-logind`,
    );
    for (const round of ['first', 'second']) {
      await eventually(
        () => run('n2', 'systemd-inhibit --list'),
        (list) => list.includes('krgd'),
      );
      const expectAllHome = await startGuests(round, 2);
      await run('n2', 'rm -f /run/asleep /run/wake; systemctl suspend');
      const whileAsleep = await run('n2', 'until [ -e /run/asleep ]; do sleep 0.1; done; cat /run/asleep');
      expect(whileAsleep).not.toMatch(/^ *n2 +alice/m);
      expect(await run('n2', 'krgadm nodes --json')).toContain('"draining"');
      await expectAllHome();
      await run('n2', 'touch /run/wake');
      await waitUntilOpen();
    }
  });

  test('drain after an eviction notice, and accept guests when the notice is withdrawn', async () => {
    const expectAllHome = await startGuests('evicted', 2);
    await run(
      'n2',
      `sed -i 's|^# notice_command = .*|notice_command = "test -e /run/notice"|' /etc/krg/krg.toml
      systemctl reload krgd; touch /run/notice`,
    );
    await eventually(
      () => run('n1', 'krgps -o node,user'),
      (listing) => !/^ *n2 +alice/m.test(listing),
      COMMAND_TIMEOUT_MS,
    );
    await expectAllHome();
    await run('n2', 'rm /run/notice');
    await waitUntilOpen();
  });

  test("stay closed across a reboot after the administrator's drain", async () => {
    await run('n1', 'krgadm nodes drain n2');
    await reboot('n2', 'systemctl reboot');
    expect(await run('n2', 'krgadm node status')).toContain('block');
    await run('n2', 'krgadm node noblock');
    await waitUntilOpen();
  });

  test('shut down promptly with one remote and one returned process, and rejoin after booting', async () => {
    const [remote, returned] = [await startProgram('sleep 9876'), await startProgram('sleep 9875')];
    for (const { pid } of [remote, returned]) await run('n1', `migrate ${pid} n2`, 'alice');
    await run('n1', `migrate ${returned.pid} home`, 'alice');
    const startMs = performance.now();
    await login(lab, 'n1', 'root', 'systemctl poweroff').result();
    await eventually(
      () => lab.status(),
      (listing) => /^n1 .* down /m.test(listing),
      2 * SHUTDOWN_TIMEOUT_MS,
    );
    expect(performance.now() - startMs).toBeLessThan(SHUTDOWN_TIMEOUT_MS);
    await lab.boot('n1');
    await waitForBoot(lab, 'n1');
    expect(await run('n1', 'systemctl is-active krgd')).toBe('active');
    await eventually(
      () => run('n2', 'krgadm nodes; ps -e -o comm='),
      (listing) => nodeStates(listing).startsWith('1:online\n2:online') && !listing.includes('sleep'),
    );
  });

  test('keep no trace of krg after apt purge', async () => {
    await run('n1', 'krgadm nodes del -n 2');
    await run('n2', 'rm /etc/apt/sources.list.d/local.list ~alice/counted; apt-get -qq purge krg');
    const originalFiles = new Set(filesBefore);
    expect((await filesOf('n2')).filter((file) => !originalFiles.has(file))).toEqual([]);
    expect(await run('n2', 'ps -e -o args=')).not.toContain('krg');
  });

  test('keep the only CA key after an unconfirmed apt purge', async () => {
    expect(await run('n1', 'apt-get -qq purge krg 2>&1')).toContain('/etc/krg/authority/key.pem');
    expect(await run('n1', 'find /etc/krg -type f')).toBe('/etc/krg/authority/key.pem');
  });
});
