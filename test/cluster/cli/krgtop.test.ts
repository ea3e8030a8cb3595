// Tests krgtop, the cluster-wide top, in a real terminal (tmux): top's keys, live updates from other nodes,
// the NODE column, renicing and signaling migrated processes, and the htop variant.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, readFileOrEmpty, scratchDirectory } from '../../helpers/migration';
import { Terminal } from '../../helpers/tmux';
import { sharedLab } from '../../helpers/shared-lab';

const terminal = new Terminal(`krgtop${process.pid}`);
const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
  await terminal.open(lab, 'n1');
  terminal.resize(110, 30);
});

afterAll(async () => {
  terminal.close();
  scratch.remove();
  await lab.stop();
});

test('handles top’s keys, shows a process that starts later on another node, and restores the terminal', async () => {
  terminal.type('krgtop -d 0.5', 'Enter');
  await terminal.waitForScreen(/^top - .*\n/);
  const busy = lab.spawn('n2', ['awk', 'BEGIN{for(;;);}']);
  const pid =
    /^ *(\d+) root .* m?awk *$/m.exec(
      await terminal.waitForScreen(/^ *\d+ root .* R +\d+\.\d .* m?awk *$/m),
    )?.[1] ?? '';
  expect(Number(pid) >> 16).toBe(2);
  terminal.type('c');
  await terminal.waitForScreen(new RegExp(`^ *${pid} .* awk BEGIN\\{for\\(;;\\);\\} *$`, 'm'));
  terminal.type('1');
  await terminal.waitForScreen(/%Cpu0 [^]*%Cpu3 /);
  busy.kill();
  await terminal.waitForScreen((screen) => !screen.includes('awk BEGIN'));
  terminal.type('q');
  await terminal.waitForPrompt();
  expect(terminal.modes()).toMatch(/^second screen 0, cursor 1/);
});

test('runs htop with the processes and CPUs of the whole cluster for --htop', async () => {
  await terminal.run('krgtop --htop');
  const screen = await terminal.waitForScreen(
    (text) =>
      /F1Help/.test(text) &&
      /TIME\+ +NODE +Command/.test(text) &&
      /^ *\d{5} root .* n1 +krgd --config/m.test(text) &&
      /^ *1\d{5} root .* n2 +krgd --config/m.test(text),
  );
  const bars = [...screen.matchAll(/(\d+)\[[|# ]*\d+\.\d%\]/g)].map(([, number]) => Number(number));
  expect(bars.length).toBe(Number(await lab.output('n1', ['grep', '-c', '^cpu[0-9]', '/run/krg/proc/stat'])));
  terminal.type('q');
  await terminal.waitForPrompt();
});

/**
 * Starts `sleep` from a shell on n2 and migrates the process to n1. `ended` returns the exit status that the
 * shell reports, and `nice` returns the current nice value.
 */
async function startMigrated(): Promise<{
  pid: number;
  ended: () => Promise<string>;
  nice: () => Promise<string>;
}> {
  const run = lab.spawn('n2', ['bash', '-c', 'sleep 1000 & echo $!; wait $!; echo "ended $?"'], {
    stdin: '',
  });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  await migrateTo(lab, pid, 'n1');
  return {
    pid,
    ended: async () => /^ended .*$/m.exec((await run.result()).stdout)?.[0] ?? '',
    nice: async () =>
      (await lab.output('n1', ['krgps', '--no-headers', '-o', 'ni', '-p', String(pid)])).trim(),
  };
}

/**
 * Presses one of top's keys and answers the two prompts that follow. Waits for each prompt before typing,
 * because top discards input that arrives too early.
 */
async function answerPrompts(
  key: string,
  firstPrompt: string,
  firstAnswer: string,
  secondPrompt: string,
  ...secondAnswer: string[]
): Promise<void> {
  terminal.type(key);
  await terminal.waitForScreen(new RegExp(firstPrompt));
  terminal.type(firstAnswer, 'Enter');
  await terminal.waitForScreen(new RegExp(secondPrompt));
  terminal.type(...secondAnswer, 'Enter');
}

const waitForHelperExit = (): Promise<string> =>
  eventually(
    async () => (await lab.exec('n1', ['pgrep', '-f', 'steer-main'])).stdout,
    (pids) => pids === '',
  );

test('renices and signals a migrated process with top’s r and k, and reports a process that has exited', async () => {
  const { pid, ended, nice } = await startMigrated();
  terminal.type('krgtop -d 0.5', 'Enter');
  await terminal.waitForScreen(/^top - .*\n/);
  await answerPrompts('r', 'PID to renice', String(pid), `Renice PID ${pid} to value`, '7');
  await eventually(nice, (value) => value === '7');
  await answerPrompts('k', 'PID to signal', String(pid), `Send pid ${pid} signal`);
  expect(await ended()).toBe('ended 143');
  const sent = join(scratch.path, 'sent');
  terminal.record(sent); // Record the output, because top clears its message from the screen after a second.
  await answerPrompts('k', 'PID to signal', String(pid), `Send pid ${pid} signal`);
  await eventually(
    () => Promise.resolve(readFileOrEmpty(sent)),
    (text) => text.includes(`Failed signal pid '${pid}' with '15': No such process`),
  );
  terminal.type('q');
  await terminal.waitForPrompt();
  await waitForHelperExit();
});

test('renices and signals a migrated process with htop’s F8, F7 and F9', async () => {
  const { pid, ended, nice } = await startMigrated();
  // List only this process. In a longer list, the selection could move to another process before the key
  // arrives.
  await terminal.run(`krgtop --htop -p ${pid}`);
  await terminal.waitForScreen(new RegExp(`^ *${pid} root +20 +0 `, 'm'));
  terminal.type('F8');
  await eventually(nice, (value) => value === '1');
  await terminal.waitForScreen(new RegExp(`^ *${pid} root +21 +1 `, 'm'));
  terminal.type('F7');
  await terminal.waitForScreen(new RegExp(`^ *${pid} root +\\d+ +0 `, 'm'));
  terminal.type('F7');
  await eventually(nice, (value) => value === '-1');
  terminal.type('F9');
  await terminal.waitForScreen(/Send signal:/);
  terminal.type('Enter');
  expect(await ended()).toBe('ended 143');
  terminal.type('q');
  await terminal.waitForPrompt();
  await waitForHelperExit();
});

describe('the NODE column', () => {
  const home = join(scratch.path, 'home');
  // Retries while a node is shown with its last known data, which may lack processes and threads.
  const batch = (command: string): Promise<string> =>
    eventually(
      () => lab.output('n1', ['bash', '-c', `unset XDG_CONFIG_HOME; HOME=${home} ${command} 2>&1`]),
      (output) => !output.includes('did not respond'),
    );
  let pid: number;

  beforeAll(async () => {
    mkdirSync(home);
    ({ pid } = await startMigrated());
  });

  test('fits into 80 columns without a toprc, in krgtop and mtop, and names the agents krgd', async () => {
    for (const command of ['krgtop', 'mtop']) {
      const output = await batch(`${command} -b -n1`);
      expect(output).toMatch(/^ +PID USER .* %CPU +%MEM +TIME\+ NODE +COMMAND *$/m);
      expect(output).toMatch(new RegExp(`^ *${pid} root .* n1 +sleep *$`, 'm'));
      expect([...output.matchAll(/ (n\d) +krgd *$/gm)].map(([, node]) => node).sort()).toEqual([
        'n1',
        'n2',
        'n3',
      ]);
    }
    expect(await batch('krgtop -b -n1 -w 200')).toMatch(/ VIRT +RES +SHR .* NODE +COMMAND/);
    const threads = await batch('krgtop -b -n1 -H');
    expect(threads.match(/ n2 +krgd *$/gm)?.length).toBeGreaterThan(1);
  });

  test('follows a migration, keeps the user’s fields, and leaves the toprc unchanged', async () => {
    const top = `env -u XDG_CONFIG_HOME HOME=${home}`;
    await terminal.run(`${top} top -c`);
    await terminal.waitForScreen(/^top - /);
    terminal.type('W');
    const toprc = join(home, '.config/procps/toprc');
    await eventually(
      () => Promise.resolve(readFileOrEmpty(toprc)),
      (text) => text.includes('Fixed_widest'),
    );
    terminal.type('q');
    await terminal.waitForPrompt();
    const saved = readFileSync(toprc);
    await terminal.run(`${top} krgtop -d 0.3 -p ${pid}`);
    await terminal.waitForScreen(new RegExp(`NODE +COMMAND *\n *${pid} .* n1 +sleep 1000 *$`, 'm'));
    await migrateTo(lab, pid, 'n3');
    await terminal.waitForScreen(new RegExp(`^ *${pid} .* n3 +sleep 1000 *$`, 'm'));
    const sent = join(scratch.path, 'saving');
    terminal.record(sent);
    terminal.type('W');
    await eventually(
      () => Promise.resolve(readFileOrEmpty(sent)),
      (text) => text.includes('krgtop does not save settings'),
    );
    terminal.type('q');
    await terminal.waitForPrompt();
    expect(readFileSync(toprc)).toEqual(saved);
  });

  test('is added to the user’s htoprc, which stays unchanged', async () => {
    const htoprc = join(home, '.htoprc');
    const saved = 'config_reader_min_version=3\nfields=0 1\nscreen:Mine=PID Command\n';
    writeFileSync(htoprc, saved);
    await migrateTo(lab, pid, 'n2');
    await terminal.run(`HOME=${home} krgtop --htop -p ${pid}`);
    await terminal.waitForScreen(new RegExp(`PID.? *NODE +Command *\n *${pid} n2 +sleep 1000`));
    terminal.type('t', 'q'); // htop saves a changed setting when it exits
    await terminal.waitForPrompt();
    expect(readFileSync(htoprc, 'utf8')).toBe(saved);
  });
});
