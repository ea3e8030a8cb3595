// Runs one command on several nodes concurrently for krgsh, like BProc's bpsh. Output lines are printed as
// they arrive or grouped by node, optionally prefixed with the node's name.
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { shellStatusOf } from '../exit-status';
import { callerAccount } from './account';
import { krgCommand } from '../shell-plan';
import type { Terminal } from '../../in-agent/command';

interface FanOutOptions {
  readonly files: string;
  readonly network: string;
  readonly isPrefixed: boolean;
  readonly isSequential: boolean;
}

/**
 * Runs a command on several nodes and returns the highest exit status. The arguments are `[--prefix]
 * [--sequential] FILES NETWORK NODE,NODE COMMAND...`. FILES and NETWORK are each `home` or `node`, and select
 * whether the command uses the files and the network of the caller's node or of the node where the command
 * runs.
 */
export async function fanOut(argv: readonly string[], terminal: Terminal): Promise<number> {
  const args = [...argv];
  const flags = { isPrefixed: takeFlag(args, '--prefix'), isSequential: takeFlag(args, '--sequential') };
  const [files = '', network = '', nodes = '', ...command] = args;
  const options = { ...flags, files, network };
  let previous: Promise<unknown> = Promise.resolve();
  const runs = nodes
    .split(',')
    .filter((node) => node !== '')
    .map((node) => {
      const run = runOn(node, command, options, terminal, previous);
      previous = run;
      return run;
    });
  return Math.max(0, ...(await Promise.all(runs)));
}

function takeFlag(args: string[], flag: string): boolean {
  if (args[0] !== flag) return false;
  args.shift();
  return true;
}

// Runs the command on one node. The commands on all nodes start immediately; in sequential mode, only the
// output waits for `previous`.
async function runOn(
  node: string,
  command: readonly string[],
  { isPrefixed, isSequential, files, network }: FanOutOptions,
  terminal: Terminal,
  previous: Promise<unknown>,
): Promise<number> {
  const sourceOptions = ['--files', files, '--network', network];
  const child = spawn(krgCommand('krgrun'), ['--node', node, ...sourceOptions, '--', ...command], {
    // The caller's working directory may not exist in the other node's file system.
    cwd: files === 'node' ? process.env['HOME'] || callerAccount().home : process.cwd(),
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const outputTurn = isSequential ? previous : Promise.resolve();
  const ended = new Promise<number>((resolve) => {
    child.once('error', () => resolve(127));
    child.once('close', (code, signal) => resolve(shellStatusOf(code, signal)));
  });
  const formatLine = (line: string): string => `${isPrefixed ? `${node}: ` : ''}${line}\n`;
  const out = forwardLines(child.stdout, outputTurn, (line) => terminal.print(formatLine(line)));
  const err = forwardLines(child.stderr, outputTurn, (line) => terminal.warn(formatLine(line)));
  const status = await ended;
  await Promise.all([out, err]);
  return status;
}

async function forwardLines(
  stream: Readable,
  outputTurn: Promise<unknown>,
  write: (line: string) => void,
): Promise<void> {
  const lines: string[] = [];
  let mayWrite = false;
  const reader = createInterface({ input: stream }).on(
    'line',
    (line) => void (mayWrite ? write(line) : lines.push(line)),
  );
  const done = new Promise<void>((resolve) => reader.once('close', resolve));
  await outputTurn;
  mayWrite = true;
  lines.splice(0).forEach(write);
  await done;
}
