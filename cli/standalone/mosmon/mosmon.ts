// The entry point of mosmon, a terminal load monitor modeled on openMosix's. mosmon shows the load, memory,
// speed or CPU utilization of every node as a bar chart.
import { performance } from 'node:perf_hooks';
import type { Command } from 'commander';
import { nodesStatus } from '../../in-agent/krgadm/nodes';
import { newCommand, parseArguments } from '../../in-agent/command-line';
import { withAgent } from '../connection';
import { renderFrame } from './frame';
import { isDown } from './layout';
import { textOf } from './line';
import { choosePalette } from './palette';
import { Screen } from './screen';
import { Session } from './session';
import { createState } from './state';
import { INITIAL_VIEW, KEY_HELP, type LabelStyle, type Metric, type View } from './view';
import { reportRefusal, type Terminal } from '../../in-agent/command';

interface Options {
  readonly json?: boolean;
  readonly once?: boolean;
  readonly interval: string;
  readonly load?: boolean;
  readonly logarithmic?: boolean;
  readonly memory?: boolean;
  readonly raw?: boolean;
  readonly speed?: boolean;
  readonly utilization?: boolean;
  readonly totals?: boolean;
  readonly dead?: boolean;
  readonly auto?: boolean;
  readonly wide?: boolean;
  readonly vertical?: boolean;
  readonly tight?: boolean;
}

const PLAIN_ROWS = 24;
const PLAIN_COLUMNS = 80;

/**
 * Shows the cluster interactively until the user quits, or prints a single frame. Returns exit status 1 if
 * the agent is unreachable at the start, and 2 for invalid arguments.
 */
export async function mosmon(argv: readonly string[], terminal: Terminal): Promise<number> {
  const command = describeOptions(
    newCommand(
      'mosmon',
      'Monitor the load, memory, speed and utilization of all nodes, and migrations.',
      terminal,
    ),
  );
  const done = parseArguments(command, argv, terminal);
  if (done !== undefined) return done;
  const options = command.opts<Options>();
  if (options.json === true) return nodesStatus({ json: true }, terminal);
  const [start = '+0'] = command.args;
  if (!/^\+\d{1,9}$/.test(start)) {
    terminal.printError(`invalid first node ${JSON.stringify(start)}; use + and a node ID, such as +5`);
    return 2;
  }
  const intervalMs = Number(options.interval) * 1000;
  if (!(intervalMs >= 100 && intervalMs <= 3_600_000)) {
    terminal.printError(`invalid interval ${JSON.stringify(options.interval)}; use 0.1 to 3600 seconds`);
    return 2;
  }
  // If stdout is a file, a pipe or a dumb terminal, print a single frame, like the batch mode of other
  // full-screen programs.
  const isScreen = terminal.columns !== undefined && !['', 'dumb'].includes(process.env['TERM'] ?? '');
  return watch(
    firstView(options),
    { intervalMs, once: options.once === true || !isScreen, from: Number(start) },
    terminal,
  );
}

function describeOptions(command: Command): Command {
  return command
    .argument('[+node]', 'number of the first node to show, such as +5')
    .option('--once', 'print one frame as plain text and exit (the default if stdout is not a terminal)')
    .option('--json', 'print the metrics of all nodes once, like krgadm nodes --json')
    .option('-i, --interval <seconds>', 'minimum time between screen updates', '1')
    .option('-l, --load', 'show load (the default)')
    .option('-L, --logarithmic', 'show load on a logarithmic axis')
    .option('-m, --memory', 'show memory')
    .option('-r, --raw', 'show memory, counting caches as used')
    .option('-s, --speed', 'show speed')
    .option('-u, --utilization', 'show CPU utilization')
    .option('-t, --totals', 'show the totals line')
    .option('-d, --dead', 'show dead nodes')
    .option('-a, --auto', 'label nodes by name or number, whichever fits (the default)')
    .option('-w, --wide', 'label nodes by number, side by side')
    .option('-v, --vertical', 'label nodes by number, from top to bottom')
    .option('-V, --tight', 'like -v, without space between the bars')
    .addHelpText(
      'after',
      `\nKeys:\n${KEY_HELP.map(([key, meaning]) => `  ${key.padEnd(12)}${meaning}`).join('\n')}`,
    );
}

interface WatchOptions {
  readonly intervalMs: number;
  readonly once: boolean;
  /** The ID of the first node to show. */
  readonly from: number;
}

async function watch(
  initialView: View,
  { intervalMs, once, from }: WatchOptions,
  terminal: Terminal,
): Promise<number> {
  return withAgent(async (agent) => {
    const reply = await agent.nodes();
    if (!reply.ok) return reportRefusal(reply.error, terminal);
    const { nodes } = reply.value;
    const first = nodes.filter((node) => node.id < from && (initialView.dead || !isDown(node))).length;
    const state = createState({ ...initialView, first }, nodes, performance.now());
    if (!once)
      return new Session(
        agent,
        new Screen(process.stdout, process.stdin, choosePalette(process.env)),
        state,
        intervalMs,
      ).run();
    const { rows = PLAIN_ROWS, columns = PLAIN_COLUMNS } = terminal;
    const lines = renderFrame(
      { ...state, view: { ...state.view, smooth: false } },
      { rows, columns },
      performance.now(),
    );
    terminal.print(`${lines.map(textOf).join('\n')}\n`);
    return 0;
  });
}

function firstView(options: Options): View {
  const { LC_ALL, LC_CTYPE, LANG } = process.env;
  return {
    ...INITIAL_VIEW,
    metric: firstMetric(options),
    logarithmic: options.logarithmic === true,
    labels: firstLabels(options),
    totals: options.totals === true,
    dead: options.dead === true,
    // The first nonempty variable wins, as in setlocale(3).
    smooth: /utf-?8/i.test(LC_ALL || LC_CTYPE || LANG || ''),
  };
}

function firstMetric(options: Options): Metric {
  if (options.memory === true) return 'memory';
  if (options.raw === true) return 'raw';
  if (options.utilization === true) return 'utilization';
  return options.speed === true ? 'speed' : 'load';
}

function firstLabels(options: Options): LabelStyle {
  if (options.tight === true) return 'tight';
  if (options.vertical === true) return 'vertical';
  return options.wide === true ? 'wide' : 'auto';
}
