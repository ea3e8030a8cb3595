// The command line of `npm run test:soak`.
import { parseArgs } from 'node:util';
import { FAULT_KINDS, parsePlan, type FaultKind, type Plan } from './plan';

export interface SoakOptions {
  /** No step starts after this time. */
  readonly minutes: number;
  readonly seed: number;
  readonly faults: readonly FaultKind[];
  /** The number of further faults in each step. */
  readonly overlap: number;
  /** The one-way delay between nodes. */
  readonly latencyMs: number;
  /** A plan to replay once, instead of random rounds. */
  readonly plan: Plan | undefined;
}

/** Parses the arguments. Throws an error with a message for the user if an argument is invalid. */
export function parseOptions(args: readonly string[]): SoakOptions {
  const text = { type: 'string' } as const;
  const { values } = parseArgs({
    args: [...args],
    options: { minutes: text, seed: text, faults: text, overlap: text, 'latency-ms': text, plan: text },
  });
  return {
    minutes: parseNumber('minutes', values.minutes ?? '10'),
    seed: parseNumber('seed', values.seed ?? '1'),
    faults: values.faults?.split(',').map(parseFaultKind) ?? FAULT_KINDS,
    overlap: parseNumber('overlap', values.overlap ?? '0'),
    latencyMs: parseNumber('latency-ms', values['latency-ms'] ?? '0.5'),
    plan: values.plan === undefined ? undefined : parsePlan(values.plan),
  };
}

function parseNumber(name: string, text: string): number {
  if (!/^\d+(\.\d+)?$/.test(text)) throw new Error(`--${name} needs a number, not "${text}"`);
  return Number(text);
}

function parseFaultKind(text: string): FaultKind {
  const kind = FAULT_KINDS.find((known) => known === text);
  if (kind === undefined) throw new Error(`unknown fault "${text}". Choose from ${FAULT_KINDS.join(',')}`);
  return kind;
}
