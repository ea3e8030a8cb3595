// Translates the command lines of openMosix's mosrun, runon and runhome into krgrun arguments. This module
// does no I/O; the caller supplies the node list and the random number generator.
import { ok, refuse, type Refused, type Result } from '../../../proto/errors';
import { parseNode, parseNodeList, type NamedNode } from '../../../proto/node-list';

export interface NodeWithState extends NamedNode {
  readonly isUp: boolean;
}

/**
 * Options that gave openMosix hints about a program's behavior. krg measures the behavior instead, so these
 * options are accepted and ignored.
 */
const IGNORED_HINTS = new Set(['-c', '-i', '-n', '-s', '-f', '-q', '-Q']);
const IGNORED_HINTS_WITH_VALUE = new Set(['-t', '-d']);
const UNSUPPORTED_OPTIONS: ReadonlyMap<string, string> = new Map([
  ['-k', 'The lock is not inherited from the shell: use -l (unlocked) or -L (locked).'],
  ['-e', 'Remove it: krg supports all system calls.'],
  ['-E', 'Remove it: krg has no batch jobs.'],
  ['-r', 'Select the node with -NODE or -jNODES.'],
  ['-R', 'Use `restart` to resume from a checkpoint.'],
  ['-z', 'Remove it: krg cannot change argv[0].'],
  ['-m', 'Remove it: krg measures the memory use of programs.'],
  ['-G', 'Remove it: krg manages a single cluster.'],
  ['-S', 'Use `xargs -P` to limit concurrency: krg has no queue.'],
  ['-P', 'Remove it: krg has no queue.'],
  ['-J', 'Use PIDs: krg has no job numbers.'],
]);

interface MosrunOptions {
  home: boolean;
  best: boolean;
  nodes: readonly NodeWithState[];
  force: boolean;
  lock: boolean | undefined;
}

/**
 * Translates a mosrun command line into krgrun arguments. If several nodes are listed, one of the online
 * nodes is chosen at random. `rng` returns a number from 0 to 1.
 */
export function mosrunArguments(
  argv: readonly string[],
  nodes: readonly NodeWithState[],
  rng: () => number,
): Result<readonly string[]> {
  const args = [...argv];
  const options: MosrunOptions = { home: false, best: false, nodes: [], force: false, lock: undefined };
  while (args[0]?.startsWith('-') === true) {
    const arg = args.shift() ?? '';
    if (arg === '--') break;
    const refused = takeOption(arg, args, options, nodes);
    if (refused !== undefined) return refused;
  }
  if (args.length === 0)
    return refuse('missing-command-argument', {
      usage: 'mosrun [-h | -NODE | -jNODES [-F] | -b] [-l | -L] COMMAND...',
    });
  const placement = placementArguments(options, rng);
  if (!placement.ok) return placement;
  // As in openMosix, naming a node locks the process to that node, unless -l is given.
  const isLocked = options.lock ?? (options.home || options.nodes.length > 0);
  return ok([...placement.value, ...(isLocked ? ['--lock'] : []), '--', ...args]);
}

function takeOption(
  arg: string,
  args: string[],
  options: MosrunOptions,
  nodes: readonly NodeWithState[],
): Refused | undefined {
  const flags: Readonly<Record<string, Partial<MosrunOptions>>> = {
    '-h': { home: true },
    '-b': { best: true },
    '-F': { force: true },
    '-l': { lock: false },
    '-L': { lock: true },
  };
  if (flags[arg] !== undefined) Object.assign(options, flags[arg]);
  else if (/^-(j|\d)/.test(arg))
    return takeNodes(
      arg.startsWith('-j') ? arg.slice(2) || (args.shift() ?? '') : arg.slice(1),
      options,
      nodes,
    );
  else if (IGNORED_HINTS_WITH_VALUE.has(arg)) args.shift();
  else if (!IGNORED_HINTS.has(arg)) return unsupportedOption(arg);
  return undefined;
}

function unsupportedOption(arg: string): Refused {
  const option = arg.slice(0, 2);
  const hint = UNSUPPORTED_OPTIONS.get(option);
  return hint === undefined
    ? refuse('unsupported-classic-option', { option: arg, supported: '-h -NODE -jNODES -F -b -l -L' })
    : refuse('unsupported-mosrun-feature', { option, hint });
}

function takeNodes(
  text: string,
  options: MosrunOptions,
  nodes: readonly NodeWithState[],
): Refused | undefined {
  const found = parseNodeList(text, nodes);
  if (!found.ok) return found;
  options.nodes = found.value;
  return undefined;
}

function placementArguments(
  { home, best, nodes, force }: MosrunOptions,
  rng: () => number,
): Result<readonly string[]> {
  if ([home, best, nodes.length > 0].filter(Boolean).length > 1)
    return refuse('exclusive-options', { options: '-h, -b and a node' });
  if (home) return ok(['--home']);
  if (best) return ok(['--best']);
  if (nodes.length === 0) return ok([]);
  const up = nodes.filter(({ isUp }) => isUp);
  const chosen = up[Math.min(up.length - 1, Math.floor(rng() * up.length))];
  if (chosen !== undefined) return ok(['--node', String(chosen.id)]);
  return force
    ? ok(['--best'])
    : refuse('requested-nodes-down', { nodes: nodes.map(({ name }) => name).join(', ') });
}

/** Translates `runon NODE COMMAND...` into krgrun arguments. */
export function runonArguments(
  [node = '', ...command]: readonly string[],
  nodes: readonly NodeWithState[],
): Result<readonly string[]> {
  if (node.startsWith('-')) return unexpectedOption(node);
  if (command.length === 0) return refuse('missing-command-argument', { usage: 'runon NODE COMMAND...' });
  const found = parseNode(node, nodes);
  if (!found.ok) return found;
  return ok(['--node', String(found.value.id), '--files', 'node', '--lock', '--', ...command]);
}

/**
 * Translates `nomig COMMAND...` and `runhome COMMAND...` into krgrun arguments. The two commands are
 * equivalent when the program starts on its home node.
 */
export function homeArguments(argv: readonly string[]): Result<readonly string[]> {
  const [first = ''] = argv;
  if (first.startsWith('-') && first !== '--') return unexpectedOption(first);
  const command = first === '--' ? argv.slice(1) : argv;
  if (command.length === 0)
    return refuse('missing-command-argument', { usage: '{nomig | runhome} COMMAND...' });
  return ok(['--home', '--lock', '--', ...command]);
}

// Refuses an option of runon, runhome or nomig. In openMosix, these commands had only the option -z.
function unexpectedOption(option: string): Refused {
  return option === '-z'
    ? unsupportedOption(option)
    : refuse('unsupported-classic-option', { option, supported: '--help --version' });
}
