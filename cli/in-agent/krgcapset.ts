// krgcapset: shows and changes the Kerrighed capabilities (such as CAN_MIGRATE) of a process, including the
// capabilities that its future children inherit. The options, output and prompts follow Kerrighed's tool.
import { printable } from '../format/printable';
import {
  applyChanges,
  hasCapability,
  SUPPORTED,
  type CapabilitySets,
  type SetChange,
  type SetName,
} from '../../proto/capabilities';
import { formatNames, formatShow } from '../../proto/capability-show';
import { ok, refuse, type Result } from '../../proto/errors';
import { parseCapsetArguments, type CapsetRequest } from './capset-arguments';
import { checkNames, ineffectiveWarnings, unknownNameText } from './capset-names';
import type { LocalAgent } from './agent-client';
import { reportRefusal, type Terminal } from './command';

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
  if (request.version) {
    terminal.print(`krgcapset ${terminal.standalone().version}\n`);
    return 0;
  }
  if (request.help) {
    terminal.print(usage());
    return 0;
  }
  for (const notice of request.notices) terminal.warn(`Notice: ${notice}\n`);
  const pid = request.pid ?? terminal.parentPid;
  return terminal.withAgent((agent) =>
    request.show ? show(agent, pid, terminal) : change(agent, pid, request, terminal, prompt),
  );
}

async function show(agent: LocalAgent, pid: number, terminal: Terminal): Promise<number> {
  const sets = await readSets(agent, pid);
  if (!sets.ok) return reportRefusal(sets.error, terminal);
  terminal.print(formatShow(sets.value));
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

function usage(): string {
  return `Usage: krgcapset [-h|--help] [-v|--version]
  or:  krgcapset [-k|--pid <pid>] [-s|--show]
  or:  krgcapset [-k|--pid <pid>] {-l|--lock | -u|--unlock}
  or:  krgcapset [-f|--force] [-k|--pid <pid>] {SET {[+|-]CAPABILITY LIST | OCTAL VALUE}...}
  -h, --help                   display this help and exit
  -v, --version                display version informations and exit
  -k, --pid <pid>              act on the process having pid <pid>
                               (default: the parent of krgcapset)
  -s, --show                   show the capabilities of the process (default)
  -l, --lock                   lock the process to its current node
  -u, --unlock                 allow the process to migrate again
  -f, --force                  do not prompt before dropping CHANGE_KERRIGHED_CAP

Change capabilities of the calling (or designated) process.

 SET is one of:
  -e, --effective              set up effective capabilities
  -p, --permitted              set up permitted capabilities
  -d, --inheritable-effective  set up inheritable effective capabilities
  -i, --inheritable-permitted  set up inheritable permitted capabilities

CAPABILITY LIST is a comma-separated list of capabilities amongst:
${formatNames(SUPPORTED)}`;
}
