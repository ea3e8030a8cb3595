// Tests that a process cannot block the agent by closing a locked pipe while the agent inspects the descriptor in
// /proc. The inspection then makes the last close of the pipe, which ignores even SIGKILL. Needs no lab.
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';

jest.setTimeout(120_000);

// Stands in for the agent. Each line on stdin has a PID. The program lists that process's descriptors until the
// process counts as stalled or has exited, and then prints the result.
const AGENT = `const [root, thread] = process.argv.slice(1);
const { Worker } = require('worker_threads');
const entries = require(root + '/dist/agent/platform/linux/proc/exec-locked-entries');
entries.loadProcReader(root + '/native/build', () => {});
entries.limitWaitsForExec();
const inspect = (root, pid) => {
  const { readFdLinks, readProcLink } = require(root + '/dist/agent/platform/linux/proc/proc');
  while (readFdLinks(pid).length > 0);
  require('fs').writeSync(1, readProcLink(pid, 'exe') + '\\n');
};
require('readline').createInterface(process.stdin).on('line', (pid) => {
  if (thread === 'the main thread') inspect(root, Number(pid));
  else new Worker('(' + inspect + ')(' + JSON.stringify(root) + ', ' + pid + ')', { eval: true });
});`;

type Program = ChildProcessByStdio<Writable, Readable, null>;
const programs: Program[] = [];
afterEach(() => programs.splice(0).forEach((program) => program.kill('SIGKILL')));

function start(command: string, ...args: string[]): [Program, () => Promise<string>] {
  const program = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  programs.push(program);
  const lines = createInterface(program.stdout)[Symbol.asyncIterator]();
  return [program, async () => String((await lines.next()).value)];
}

test.each(['the main thread', 'a worker'])(
  'continues, and can be killed, after %s has inspected a locked pipe during its close',
  async (thread) => {
    const [agent, agentLine] = start(process.execPath, '-e', AGENT, join(__dirname, '../..'), thread);
    const attack = join(__dirname, '../fixtures/locked-last-close.py');
    const [attacker, attackerLine] = start('/usr/bin/python3', attack, String(agent.pid), '30');
    agent.stdin.write(`${attacker.pid}\n`);
    if ((await attackerLine()) === 'missed')
      return console.warn('not tested: the race was never won, for lack of a second free CPU');
    expect(await agentLine()).toBe(`stalled:[${attacker.pid}]`);

    agent.kill('SIGKILL');
    // The event needs the exit of every thread, as a service manager does before a restart.
    expect(await once(agent, 'exit', { signal: AbortSignal.timeout(30_000) })).toEqual([null, 'SIGKILL']);
  },
);
