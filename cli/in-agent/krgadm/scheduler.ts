// `krgadm scheduler` shows and changes the scheduler settings. `krgadm why` explains why a process runs on
// its current node.
import type { SchedulerReply__Output as SchedulerReply, SchedulerSetting } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';
import { AUTOMATIC, automaticNameFor, isAutomaticName } from '../../../proto/automatic-modes';
import { parsePid } from '../arguments/pid-list';
import { printable } from '../../format/printable';
import { schedulerText } from '../../format/scheduler-table';
import { printJson, reportRefusal, type JsonOption, type Terminal } from '../command';

export interface SchedulerOptions {
  readonly node?: string;
  readonly json?: boolean;
  /** For the `automatic` verb: apply the mode only to the processes of this user (or of `group`). */
  readonly user?: string;
  readonly group?: string;
}

export type SchedulerVerb = 'show' | 'set' | 'automatic';

/**
 * Shows the effective scheduler settings, or changes settings on all nodes or on one node. Returns exit
 * status 1 if a node could not be reached.
 */
export async function scheduler(
  verb: SchedulerVerb,
  args: readonly string[],
  options: SchedulerOptions,
  terminal: Terminal,
): Promise<number> {
  const settings = READERS[verb](args, options);
  if (!settings.ok) return reportRefusal(settings.error, terminal);
  const reply = await terminal.withAgent((agent) =>
    agent.scheduler({ node: options.node ?? '', settings: settings.value }),
  );
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  if (options.json === true) printJson(asJson(reply.value), terminal);
  else if (verb === 'show') terminal.print(schedulerText(reply.value.nodes));
  const problem =
    verb === 'show'
      ? 'did not answer'
      : 'did not answer and keeps its old settings; repeat the command when the node is back';
  for (const name of reply.value.unreachable) terminal.printError(`node ${name} ${problem}`);
  return reply.value.unreachable.length > 0 ? 1 : 0;
}

/** Explains why the process with the PID in `text` runs on its current node, with one reason per line. */
export async function why(text: string, { json }: JsonOption, terminal: Terminal): Promise<number> {
  const pid = parsePid(text);
  if (!pid.ok) return reportRefusal(pid.error, terminal);
  const reply = await terminal.withAgent((agent) => agent.why(pid.value));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  if (json === true) printJson({ pid: pid.value, reasons: reply.value.reasons }, terminal);
  else terminal.print(reply.value.reasons.map((message) => `${printable(message)}.\n`).join(''));
  return 0;
}

const READERS: Readonly<
  Record<SchedulerVerb, (args: readonly string[], options: SchedulerOptions) => Result<SchedulerSetting[]>>
> = { show: () => ok([]), set: readSettings, automatic: readAutomatic };

function readAutomatic(
  [value = '']: readonly string[],
  { user, group }: SchedulerOptions,
): Result<SchedulerSetting[]> {
  if (user !== undefined && group !== undefined)
    return refuse('exclusive-options', { options: '--user and --group' });
  const [kind, account] = user === undefined ? (['group', group] as const) : (['user', user] as const);
  const name = account === undefined ? AUTOMATIC : automaticNameFor(kind, account);
  return isAutomaticName(name)
    ? ok([{ name, value }])
    : refuse('invalid-account-name', { accountType: kind, value: JSON.stringify(account) });
}

function readSettings(args: readonly string[]): Result<SchedulerSetting[]> {
  const pairs = args.map((arg) => /^([^=]+)=(.+)$/.exec(arg));
  const invalidIndex = pairs.indexOf(null);
  if (invalidIndex >= 0)
    return refuse('malformed-scheduler-setting', { value: JSON.stringify(args[invalidIndex]) });
  return ok(pairs.map((pair) => ({ name: pair?.[1] ?? '', value: pair?.[2] ?? '' })));
}

function asJson({ nodes, unreachable }: SchedulerReply): unknown {
  return {
    nodes: nodes.map(({ id, name, policy, balance, speed, speedReason, knobs }) => ({
      id,
      name,
      policy,
      balance,
      speed,
      speedReason,
      knobs: Object.fromEntries(
        knobs.map(({ name: knob, value, defaultValue, reason }) => [
          knob,
          { value: numberOrText(value), default: numberOrText(defaultValue), reason },
        ]),
      ),
    })),
    unreachable,
  };
}

// The agent sends every setting as text, such as `2000` or `on`.
function numberOrText(text: string): number | string {
  return text.trim() !== '' && Number.isFinite(Number(text)) ? Number(text) : text;
}
