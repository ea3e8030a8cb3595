// Parses the command line of `npm run sim` into simulation options.
import { existsSync, readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { POLICY_NAMES } from '../../../../scheduler/config/config';
import { nodesFor, WORKLOADS, type WorkloadOptions } from '../../workloads/catalog';
import { placed, type Workload } from '../../workloads/workload';
import type { Chaos, SimulationOptions } from '../api';
import { parseScenario, type Scenario } from './scenario-parser';

/** An invalid command line or scenario file. The message is one line, for the user. */
export class BadInput extends Error {
  override readonly name = 'BadInput';
}

export interface SimCommand {
  readonly scenario: Scenario;
  readonly trace: boolean;
}

export const HELP = `usage: npm run sim -- [OPTION]...

Simulates a cluster with krg's real scheduler, gossip, failure detector and migration protocol, and prints metrics. The last line
is a hash of all events. The same options give the same hash. Defaults are in parentheses.

  --nodes N          number of nodes, 1 to 20000 (100)
  --seed N           random seed (1)
  --seconds N        simulated duration in seconds (60)
  --workload NAME    ${Object.keys(WORKLOADS).join(', ')} (hbd)
  --rho X            offered load from new processes, 0 to 2, for workloads that support it (0.7)
  --policy NAME      ${POLICY_NAMES.join(', ')} (balance)
  --placed           let the scheduler place new programs, as krgrun does
  --loss X           fraction of messages that are lost, 0 to 1 (0)
  --duplicates X     fraction of messages that are duplicated, 0 to 1 (0)
  --crash SECOND     power off node 1 permanently at this time
  --chaos            inject crashes, stalls, partitions, congestion, clock jumps and migration failures during the first 80 % of the run
  --until-done       stop when all processes have exited
  --scenario FILE    run a scenario (test/scenarios/*.txt); exit with status 1 if an expectation fails
  --trace            print decisions, migrations and faults as they happen
  --help             print this help
`;

const OPTIONS = {
  nodes: { type: 'string' },
  seed: { type: 'string' },
  seconds: { type: 'string' },
  workload: { type: 'string' },
  rho: { type: 'string' },
  policy: { type: 'string' },
  placed: { type: 'boolean' },
  loss: { type: 'string' },
  duplicates: { type: 'string' },
  crash: { type: 'string' },
  chaos: { type: 'boolean' },
  'until-done': { type: 'boolean' },
  scenario: { type: 'string' },
  trace: { type: 'boolean' },
  help: { type: 'boolean' },
} as const;

/** The fault rates of `--chaos`. */
export const CHAOS: Chaos = {
  crashesPerMinute: 2,
  agentCrashesPerMinute: 4,
  stallsPerMinute: 6,
  partitionsPerMinute: 2,
  clogsPerMinute: 2,
  clockJumpsPerMinute: 1,
  migrationFailureRate: 0.02,
  deathsPerEffect: 0.001,
};

/**
 * Parses the command-line arguments.
 *
 * @returns undefined if --help was given
 * @throws {BadInput} if an argument or the scenario file is invalid
 */
export function readArguments(argv: readonly string[]): SimCommand | undefined {
  const values = parseOptions(argv);
  if (values.help === true) return undefined;
  const trace = values.trace === true;
  if (values.scenario !== undefined) return { scenario: readScenario(values.scenario), trace };
  const replay = `npm run sim -- ${argv.filter((argument) => argument !== '--trace').join(' ')}`;
  return { scenario: { options: { ...readOptions(values), replay }, expectations: [] }, trace };
}

function readOptions(values: Values): SimulationOptions {
  const name = oneOf('--workload', values.workload ?? 'hbd', Object.keys(WORKLOADS));
  const nodes = parseNumber('--nodes', values.nodes ?? '100', 1, 20_000, true);
  const seed = parseNumber('--seed', values.seed ?? '1', 0, 2 ** 32 - 1, true);
  const seconds = parseNumber('--seconds', values.seconds ?? '60', 1, 1e6, false);
  const rho = parseNumber('--rho', values.rho ?? '0.7', 0.001, 2, false);
  return {
    nodes: nodesFor(name, nodes),
    seed,
    seconds,
    untilDone: values['until-done'] === true,
    workload: readWorkload(name, { rho, seconds }, values.placed === true),
    policy: oneOf('--policy', values.policy ?? 'balance', POLICY_NAMES),
    network: {
      loss: parseNumber('--loss', values.loss ?? '0', 0, 1, false),
      duplication: parseNumber('--duplicates', values.duplicates ?? '0', 0, 1, false),
    },
    faults:
      values.crash === undefined
        ? []
        : [{ atMs: parseNumber('--crash', values.crash, 0, seconds, false) * 1000, kind: 'crash', node: 1 }],
    ...(values.chaos === true ? { chaos: CHAOS } : {}),
  };
}

function readWorkload(name: string, options: WorkloadOptions, isPlaced: boolean): Workload | undefined {
  const workload = WORKLOADS[name]?.(options);
  return workload === undefined || !isPlaced ? workload : placed(workload);
}

type Values = ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>['values'];

function parseOptions(argv: readonly string[]): Values {
  try {
    return parseArgs({ args: [...argv], options: OPTIONS, strict: true, allowPositionals: false }).values;
  } catch (error) {
    const { message } = error as { readonly message: string };
    const [summary = ''] = message.split('. ');
    throw new BadInput(`${summary.replace(/\.$/, '')}; see --help`);
  }
}

function readScenario(path: string): Scenario {
  if (!existsSync(path))
    throw new BadInput(`--scenario: ${path} does not exist; see test/scenarios/ for examples`);
  try {
    return parseScenario(readFileSync(path, 'utf8'), path);
  } catch (error) {
    throw new BadInput(error instanceof Error ? error.message : String(error));
  }
}

function parseNumber(name: string, text: string, min: number, max: number, isInteger: boolean): number {
  const value = Number(text);
  const isValid =
    text.trim() !== '' && value >= min && value <= max && (!isInteger || Number.isInteger(value));
  if (!isValid)
    throw new BadInput(
      `${name} takes a ${isInteger ? 'whole ' : ''}number from ${min} to ${max}, not "${text}"`,
    );
  return value;
}

function oneOf<T extends string>(name: string, text: string, names: readonly T[]): T {
  const found = names.find((candidate) => candidate === text);
  if (found === undefined) throw new BadInput(`${name} takes one of ${names.join(', ')}, not "${text}"`);
  return found;
}
