// The krgview command, krg's web UI. Serves the page (web/page/) on a loopback port, prints a one-time URL,
// and opens the URL in a browser if a display is available. krgview runs as the invoking user and gets all
// data through RPCs to the local agent (krgd).
import { hostname } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { socketPath } from '../cli/standalone/connection';
import { krgviewCommand } from '../cli/standalone/krgview-command';
import { parseArguments } from '../cli/in-agent/command-line';
import { reportRefusal, type Terminal } from '../cli/in-agent/command';
import { Interrupted, interruptible } from '../lab/interruption';
import { treeFile } from '../lab/layout';
import { LabRefusal } from '../lab/refusal';
import { hasDisplay, openBrowser } from './browser';
import { withDemo } from './demo';
import { ViewServer } from './server/view-server';
import type { ViewAgent } from './view-agent';

interface Options {
  readonly demo?: boolean;
  readonly port: string;
  readonly browser: boolean;
}

const FATAL_REFUSALS = ['not-in-cluster', 'agent-not-running', 'caller-confined', 'user-not-listed'];
const PAGE = join(__dirname, 'page');

/**
 * Serves the page until the command is interrupted.
 *
 * @returns the exit status: 0 normally, 2 for invalid arguments, or another nonzero status if startup fails
 *   or is interrupted
 */
export async function krgview(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = krgviewCommand(terminal);
  const done = parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const { demo = false, port, browser } = command.opts<Options>();
  if (!/^\d{1,5}$/.test(port) || Number(port) > 65_535) {
    terminal.printError(`invalid port ${JSON.stringify(port)}: expected a number from 0 to 65535`);
    return 2;
  }
  const view = (signal: AbortSignal): Promise<number> =>
    terminal.withAgent(async (agent) => {
      const nodes = await agent.nodes();
      // A slow agent is no obstacle, because the page keeps retrying.
      if (!nodes.ok && FATAL_REFUSALS.includes(nodes.error.code ?? ''))
        return reportRefusal(nodes.error, terminal);
      return serve(agent, { port: Number(port), browser }, terminal, signal);
    });
  try {
    return await interruptible((signal) => (demo ? viewDemo(view, terminal, signal) : view(signal)));
  } catch (error) {
    if (error instanceof LabRefusal) return reportRefusal(error.refusal, terminal);
    const reason = error instanceof Error ? (error.cause ?? error) : error;
    if (reason instanceof Interrupted) return reason.exitStatus;
    throw error;
  }
}

function viewDemo(
  view: (signal: AbortSignal) => Promise<number>,
  terminal: Terminal,
  signal: AbortSignal,
): Promise<number> {
  terminal.print('Starting three nodes on this machine ...\n');
  const print = (line: string): void => terminal.print(`${line}\n`);
  return withDemo(print, signal, (socket) => {
    process.env['KRG_SOCKET'] = socket; // all krg commands use the agent that this variable names
    terminal.print('Four busy programs are running on n1. Drag them to other nodes, or turn on Balancing.\n');
    print(`To watch in a terminal: KRG_SOCKET=${socket} ${treeFile('bin/mosmon')}`);
    return view(signal);
  });
}

async function serve(
  agent: ViewAgent,
  { port, browser }: { readonly port: number; readonly browser: boolean },
  terminal: Terminal,
  signal: AbortSignal,
): Promise<number> {
  const proc = join(dirname(socketPath()), 'proc');
  const server = new ViewServer(agent, { files: PAGE, proc, uids: allowedUids(process.env), port });
  try {
    await server.listen();
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException;
    const reason = code === 'EADDRINUSE' ? 'the port is in use. Choose another with --port.' : String(error);
    terminal.printError(`cannot listen on port ${port}: ${reason}`);
    return 1;
  }
  await lockToNode(agent, terminal.pid);
  const uid = ownUid();
  const opensBrowser = browser && hasDisplay(process.env, uid);
  const address = server.invite();
  terminal.print(`${address}\n`);
  const remove = opensBrowser ? openBrowser(address, process.env) : (): void => undefined;
  const tunnel = `ssh -L ${server.port}:127.0.0.1:${server.port} ${terminal.readUsers().get(uid) ?? uid}@${hostname()}`;
  if (!opensBrowser) terminal.print(`From another machine: ${tunnel}\n`);
  terminal.print(
    'This URL works once and expires after a minute. Press Enter for a new URL, or Ctrl-C to quit.\n',
  );
  const lines = createInterface({ input: process.stdin });
  lines.on('line', () => terminal.print(`${server.invite()}\n`));
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve));
  lines.close();
  process.stdin.destroy();
  remove();
  server.close();
  return 0;
}

// Prevents krg from migrating krgview itself. On another node, the kernel could not tell krgview which user
// owns an incoming connection (see server/connection-owner.ts).
async function lockToNode(agent: ViewAgent, pid: number): Promise<void> {
  // An agent selected with KRG_SOCKET may belong to another node, where this PID is a different process.
  const isLocalAgent = (process.env['KRG_SOCKET'] ?? '') === '';
  if (isLocalAgent) await agent.capabilities({ pid, changes: [{ set: 'lock', spec: 'on' }] });
}

/**
 * Returns the UIDs whose browsers may connect: krgview's own UID and, under sudo, the invoking user, whose
 * browser does not run as root.
 */
export function allowedUids({ SUDO_UID = '' }: NodeJS.ProcessEnv, uid = ownUid()): number[] {
  return uid === 0 && /^\d+$/.test(SUDO_UID) ? [uid, Number(SUDO_UID)] : [uid];
}

function ownUid(): number {
  return process.getuid?.() ?? 0;
}
