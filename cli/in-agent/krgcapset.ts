// krgcapset: shows and changes the Kerrighed capabilities (such as CAN_MIGRATE) of a process, including the
// capabilities that its future children inherit. The options, output and prompts follow Kerrighed's tool.
import type { Command } from 'commander';
import { printable } from '../format/printable';
import {
  applyChanges,
  hasCapability,
  namesIn,
  SUPPORTED,
  type CapabilitySets,
  type SetChange,
  type SetName,
} from '../../proto/capabilities';
import { formatNames, formatShow } from '../../proto/capability-show';
import { ok, refuse, type Result } from '../../proto/errors';
import { addCapsetOptions, parseCapsetArguments, type CapsetRequest } from './capset-arguments';
import { checkNames, ineffectiveWarnings, unknownNameText } from './capset-names';
import type { LocalAgent } from './agent-client';
import { printJson, reportRefusal, type Terminal } from './command';
import { newCommand, parseArguments } from './command-line';

/** Reads the user's answer to a prompt. Resolves to undefined if no user is available to answer. */
export type Prompt = () => Promise<string | undefined>;

const WIRE_NAMES: Readonly<Record<SetName, string>> = {
  effective: 'effective',
  permitted: 'permitted',
  inheritableEffective: 'inheritable_effective',
  inheritablePermitted: 'inheritable_permitted',
};

/**
 * Shows or changes capability sets. Returns exit status 0 on success, 1 if the request was refused or a
 * capability name was unknown, and 2 for invalid arguments.
 */
export async function krgcapset(
  argv: readonly string[],
  terminal: Terminal,
  prompt: Prompt = () => terminal.standalone().readLine(),
): Promise<number> {
  const parsed = parseCapsetArguments(argv);
  if (!parsed.ok) return reportRefusal(parsed.error, terminal);
  const request = parsed.value;
  if (request.version || request.help)
    return (
      parseArguments(krgcapsetCommand(terminal), [request.version ? '--version' : '--help'], terminal) ?? 0
    );
  for (const notice of request.notices) terminal.warn(`Notice: ${notice}\n`);
  const pid = request.pid ?? terminal.parentPid;
  return terminal.withAgent((agent) =>
    request.show
      ? show(agent, pid, request.json === true, terminal)
      : change(agent, pid, request, terminal, prompt),
  );
}

async function show(agent: LocalAgent, pid: number, isJson: boolean, terminal: Terminal): Promise<number> {
  const sets = await readSets(agent, pid);
  if (!sets.ok) return reportRefusal(sets.error, terminal);
  const setNames = Object.keys(WIRE_NAMES) as SetName[];
  if (isJson)
    printJson(
      { pid, ...Object.fromEntries(setNames.map((name) => [name, namesIn(sets.value[name])])) },
      terminal,
    );
  else terminal.print(formatShow(sets.value));
  return 0;
}

async function readSets(agent: LocalAgent, pid: number): Promise<Result<CapabilitySets>> {
  const reply = await agent.capabilities({ pid, changes: [] });
  if (!reply.ok) return reply;
  return reply.value.sets === null ? refuse('capability-sets-missing') : ok(reply.value.sets);
}

async function change(
  agent: LocalAgent,
  pid: number,
  request: CapsetRequest,
  terminal: Terminal,
  prompt: Prompt,
): Promise<number> {
  const { changes, unknown } = checkNames(request.changes);
  for (const name of unknown) terminal.warn(unknownNameText(name));
  const status = unknown.length > 0 ? 1 : 0;
  if (changes.length === 0 && request.lock === undefined) return status;
  const declinedStatus = await confirmChange(agent, pid, request.force ? [] : changes, {
    terminal,
    prompt,
    status,
  });
  if (declinedStatus !== undefined) return declinedStatus;
  const reply = await agent.capabilities({ pid, changes: wireChanges(changes, request.lock) });
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  if (reply.value.note) terminal.printError(printable(reply.value.note));
  for (const message of ineffectiveWarnings(changes)) terminal.printError(message);
  return status;
}

function wireChanges(
  changes: readonly SetChange[],
  lock: boolean | undefined,
): { set: string; spec: string }[] {
  const wire = changes.map(({ setName, spec }) => ({ set: WIRE_NAMES[setName], spec }));
  return lock === undefined ? wire : [...wire, { set: 'lock', spec: lock ? 'on' : 'off' }];
}

// Asks for confirmation if the changes would remove the process's permission to change its capabilities.
// Returns undefined to proceed, or the exit status if the user does not confirm.
async function confirmChange(
  agent: LocalAgent,
  pid: number,
  changes: readonly SetChange[],
  { terminal, prompt, status }: { terminal: Terminal; prompt: Prompt; status: number },
): Promise<number | undefined> {
  if (!(await losesChangeCap(agent, pid, changes))) return undefined;
  terminal.print('Are you sure you want to loose the capability to change your capabilities (y/N)\n');
  const answer = await prompt();
  if (answer === undefined) {
    terminal.printError('no confirmation on standard input, so nothing was changed; use --force in scripts');
    return 1;
  }
  return /^\s*y/i.test(answer) ? undefined : status;
}

// Returns whether the changes would take CHANGE_KERRIGHED_CAP away from the process. Kerrighed prompted
// whenever the capability was missing afterwards; krg does not prompt if the process already lacks the
// capability.
async function losesChangeCap(
  agent: LocalAgent,
  pid: number,
  changes: readonly SetChange[],
): Promise<boolean> {
  if (!changes.some(({ setName }) => setName === 'effective' || setName === 'permitted')) return false;
  const before = await readSets(agent, pid);
  if (!before.ok) return false;
  const after = applyChanges(before.value, changes);
  // An invalid change needs no confirmation, because the agent will refuse the change.
  return after.ok && mayChange(before.value) && !mayChange(after.value);
}

function mayChange(sets: CapabilitySets): boolean {
  return (
    hasCapability(sets.effective, 'CHANGE_KERRIGHED_CAP') &&
    hasCapability(sets.permitted, 'CHANGE_KERRIGHED_CAP')
  );
}

function krgcapsetCommand(terminal: Terminal): Command {
  const usage = [
    '[-h|--help] [-v|--version]',
    '[-k PID] [-s] [--json]',
    '[-k PID] {-l | -u}',
    '[-k PID] [-f] {{-e | -p | -d | -i} CAPS}...',
  ];
  return addCapsetOptions(
    newCommand('krgcapset', 'Show or change the capabilities of a process.', terminal, '-v, --version'),
  )
    .usage(usage.join('\n   or: krgcapset '))
    .addHelpText(
      'after',
      `\nCAPS is an octal mask, or a comma-separated list of these names. A leading\n+ adds the names, and a leading - removes them.\n${formatNames(SUPPORTED).trimEnd()}`,
    );
}
