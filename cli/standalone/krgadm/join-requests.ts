// The `krgadm netboot` verbs with which root on the CA node lists and answers requests to join the cluster
// without a token. Each requesting machine displays an approval code.
import type { PendingJoin__Output, PendingJoinsReply__Output } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { printJson, reportRefusal, type JsonOption, type Terminal } from '../../in-agent/command';
import { formatBytes } from '../../format/printable';
import { layoutTable, type TableColumn } from '../../format/table';
import { formatAge, formatTimestamp, parseDuration } from '../../format/time';
import { withAgent } from '../connection';

export interface ApprovalOptions {
  /**
   * For `approve`: the number of machines to admit automatically. For `deny` and `forget`: act on all
   * machines.
   */
  readonly all?: string | boolean;
  readonly for?: string;
  /**
   * For `approve`: admit the machine automatically after later boots, if its TPM attests the same software.
   */
  readonly remember?: boolean;
}

/** Shown wherever root admits workers. */
export const WORKER_WARNING =
  'Warning: whoever controls a worker can act as every user whose process runs there. krg does not defend against a hostile member, so admit only machines that you trust.';

const REMEMBERED = 'After a reboot with the same boot chain, TPM attestation approves it automatically.';
const NOT_REMEMBERED =
  'It cannot be remembered, which requires TPM 2.0 and UEFI boot. Approve it again after each reboot.';
const ALL_REMEMBERED =
  'From then on, machines with a TPM are approved by attestation; the others need approval after each reboot.';

const COLUMNS: readonly TableColumn[] = ['CODE', 'ADDRESS', 'MAC', 'WAITING', 'NODE', 'SELF-REPORTED'].map(
  (header) => ({ header, align: 'left' }),
);

/** Allows or forbids join requests without a token. */
export async function setJoinRequestsAllowed(isAllowed: boolean, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.pendingJoins({ action: isAllowed ? 'allow' : 'forbid' }));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { address, authority } = reply.value;
  terminal.print(
    isAllowed
      ? `Join requests are now allowed. Run this as root on each new machine:\n\n  krgadm join ${address} --request --authority ${authority}\n\nThen run \`krgadm netboot list\` here to see the pending requests.\n`
      : 'Join requests are now disabled. All pending requests were denied.\n',
  );
  return 0;
}

/** Prints the pending join requests and the state of automatic approval. */
export async function listJoinRequests({ json }: JsonOption, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.pendingJoins({}));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { allowed, machines, autoApprovalsLeft, untilMs, remembered } = reply.value;
  if (json === true) {
    printJson({ allowed, machines, autoApprovalsLeft, untilMs, remembered }, terminal);
    return 0;
  }
  terminal.print(`${layoutTable(COLUMNS, machines.map(rowOf)).join('\n')}\n`);
  if (machines.length > 0) terminal.warn(`${WORKER_WARNING}\n`);
  if (!allowed) terminal.warn('Join requests are disabled. Enable them with `krgadm netboot allow`.\n');
  if (autoApprovalsLeft > 0)
    terminal.warn(`Automatic approvals left: ${autoApprovalsLeft}, until ${formatClock(untilMs)}.\n`);
  if (remembered.length > 0)
    terminal.warn(
      `Approved automatically by TPM attestation: ${remembered.join(', ')}. Revoke this with \`krgadm netboot forget\`.\n`,
    );
  return 0;
}

/**
 * Approves or denies a join request, or cancels a node's automatic approval by TPM (`forget`). `approvalCode`
 * is the code on the machine's screen or, for `forget`, the node. Exactly one of `approvalCode` and
 * `options.all` must be given.
 */
export async function answerJoinRequest(
  action: 'approve' | 'deny' | 'forget',
  approvalCode: string | undefined,
  options: ApprovalOptions,
  terminal: Terminal,
): Promise<number> {
  if ((approvalCode === undefined) === (options.all === undefined))
    return reportRefusal(
      action === 'forget' ? refusal('forget-needs-node') : refusal('approval-code-required', { action }),
      terminal,
    );
  if (action === 'approve' && approvalCode === undefined) return approveAll(options, terminal);
  const { remember = false } = options;
  const reply = await withAgent((agent) =>
    agent.pendingJoins({ action, approvalCode: approvalCode ?? '', remember }),
  );
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  if (action === 'approve') terminal.print(`${formatApproval(reply.value, remember)}\n${WORKER_WARNING}\n`);
  return 0;
}

async function approveAll(
  { all, for: span, remember = false }: ApprovalOptions,
  terminal: Terminal,
): Promise<number> {
  const [machineCount, forMs] = [Number(all), parseDuration(span ?? '')];
  if (!(Number.isInteger(machineCount) && machineCount > 0) || forMs === undefined || forMs < 1000)
    return reportRefusal(refusal('approval-window-required'), terminal);
  terminal.print(
    `Approving up to ${machineCount} machines automatically for the next ${formatAge(forMs)}.\nAny machine on this network can join as a worker, without a code check.\n${WORKER_WARNING}\nStop with \`krgadm netboot deny --all\`. \`krgadm log\` lists the machines that joined.${remember ? `\n${ALL_REMEMBERED}` : ''}\n`,
  );
  const reply = await withAgent((agent) =>
    agent.pendingJoins({ action: 'approve', machineCount, seconds: Math.round(forMs / 1000), remember }),
  );
  return reply.ok ? 0 : reportRefusal(reply.error, terminal);
}

function formatApproval({ machines: [machine] }: PendingJoinsReply__Output, remember: boolean): string {
  if (machine === undefined) return '';
  const summary = `${machine.name} (${machine.address}) joins as node ${machine.id}, a worker.`;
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
