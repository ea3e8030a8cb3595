// krgadm netboot: machines that ask to join without a token, as the root of the first node answers them.
import type { PendingJoin__Output, PendingJoinsReply__Output } from '../../../proto';
import { legacyRefuse } from '../../../proto/errors';
import { reportRefusal, type Terminal } from '../../in-agent/command';
import { formatBytes } from '../../format/printable';
import { layoutTable, type TableColumn } from '../../format/table';
import { formatAge, formatTimestamp, parseDuration } from '../../format/time';
import { withAgent } from '../connection';

export interface ApprovalOptions {
  /** Of approve: how many. */
  readonly all?: string | boolean;
  readonly for?: string;
  /** Of approve: their TPM lets them in from then on. */
  readonly remember?: boolean;
}

const REMEMBERED = 'When it starts the same again its TPM lets it in.';
const NOT_REMEMBERED =
  'Nothing vouches for it, which takes a TPM 2.0 and a start by UEFI: approve it again after each start.';
const ALL_REMEMBERED =
  'Those with a TPM that vouches for them are let in by that from then on; the others are approved again after each start.';

const COLUMNS: readonly TableColumn[] = ['NUMBER', 'ADDRESS', 'MAC', 'WAITS', 'NODE', 'SAYS OF ITSELF'].map(
  (header) => ({ header, align: 'left' }),
);

/** Lets machines ask from now on, or no more. */
export async function setJoinRequestsAllowed(isAllowed: boolean, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.pendingJoins({ action: isAllowed ? 'allow' : 'forbid' }));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { address, authority } = reply.value;
  terminal.print(
    isAllowed
      ? `Machines may ask to join from now on. Root types on each:\n\n  krgadm join ${address} --request --authority ${authority}\n\nkrgadm netboot list shows who asks.\n`
      : 'Machines may not ask to join any more; those that waited were sent away.\n',
  );
  return 0;
}

export async function listJoinRequests(terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.pendingJoins({}));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { allowed, machines, autoApprovalsLeft, untilMs, remembered } = reply.value;
  terminal.print(`${layoutTable(COLUMNS, machines.map(rowOf)).join('\n')}\n`);
  if (!allowed) terminal.warn('Machines may not ask now: krgadm netboot allow\n');
  if (autoApprovalsLeft > 0)
    terminal.warn(
      `Until ${formatClock(untilMs)} the next ${autoApprovalsLeft} are taken in by themselves.\n`,
    );
  if (remembered.length > 0)
    terminal.warn(
      `Remembered, and let in when their TPM vouches for them: ${remembered.join(', ')}. krgadm netboot forget ends that.\n`,
    );
  return 0;
}

export async function answerJoinRequest(
  action: 'approve' | 'deny' | 'forget',
  approvalCode: string | undefined,
  options: ApprovalOptions,
  terminal: Terminal,
): Promise<number> {
  if ((approvalCode === undefined) === (options.all === undefined))
    return reportRefusal(
      legacyRefuse(
        'bad-input',
        action === 'forget'
          ? 'wanted a node, such as krgadm netboot forget krg-990002, or --all'
          : `wanted the number on the machine's screen, such as krgadm netboot ${action} 4816, or --all`,
      ).error,
      terminal,
    );
  if (action === 'approve' && approvalCode === undefined) return approveAll(options, terminal);
  const { remember = false } = options;
  const reply = await withAgent((agent) =>
    agent.pendingJoins({ action, approvalCode: approvalCode ?? '', remember }),
  );
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  if (action === 'approve') terminal.print(`${formatApproval(reply.value, remember)}\n`);
  return 0;
}

async function approveAll(
  { all, for: span, remember = false }: ApprovalOptions,
  terminal: Terminal,
): Promise<number> {
  const [machineCount, forMs] = [Number(all), parseDuration(span ?? '')];
  if (!(Number.isInteger(machineCount) && machineCount > 0) || forMs === undefined || forMs < 1000)
    return reportRefusal(
      legacyRefuse(
        'bad-input',
        'wanted how many machines, and for how long: krgadm netboot approve --all 30 --for 10m',
      ).error,
      terminal,
    );
  terminal.print(
    `Whoever asks in this network becomes part of the cluster, whatever its number, and sees the programs that come to it: ${machineCount} machines, or those of the next ${formatAge(forMs)}. krgadm netboot deny --all ends it; krgadm log names each that came.${remember ? ` ${ALL_REMEMBERED}` : ''}\n`,
  );
  const reply = await withAgent((agent) =>
    agent.pendingJoins({ action: 'approve', machineCount, seconds: Math.round(forMs / 1000), remember }),
  );
  return reply.ok ? 0 : reportRefusal(reply.error, terminal);
}

function formatApproval({ machines: [machine] }: PendingJoinsReply__Output, remember: boolean): string {
  if (machine === undefined) return '';
  const summary = `${machine.name} (${machine.address}) joins as node ${machine.id}.`;
  if (!remember) return summary;
  return `${summary} ${machine.hasTpm ? REMEMBERED : NOT_REMEMBERED}`;
}

function rowOf(machine: PendingJoin__Output): string[] {
  const { approvalCode, address, mac, sinceMs, id, name, model, cpus, memoryBytes, hasTpm } = machine;
  return [
    approvalCode,
    address,
    mac === '' ? '-' : mac,
    formatAge(Date.now() - sinceMs),
    id === 0 ? 'new' : String(id),
    [name, `${cpus} CPUs`, formatBytes(memoryBytes), model, hasTpm ? 'TPM' : '']
      .filter((part) => part !== '')
      .join(', '),
  ];
}

function formatClock(timeMs: number): string {
  return formatTimestamp(timeMs).slice(11, 19);
}
