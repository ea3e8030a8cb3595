// `krgadm ca`: shows, backs up, restores and moves the cluster's certificate authority (CA). The agent does the
// work (agent/cluster/membership/authority-host.ts); this command reads and writes the backup files.
import { randomBytes } from 'node:crypto';
import { closeSync, createReadStream, fsyncSync, openSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import type { Command } from 'commander';
import type { AuthorityReply__Output } from '../../../proto';
import { ok, refusal, refuse, type Refused, type Result } from '../../../proto/errors';
import { formatTimestamp } from '../../format/time';
import { printJson, reportRefusal, type Terminal } from '../../in-agent/command';
import { asDefault } from '../../in-agent/command-line';
import type { SelectVerb } from '../../in-agent/krgadm/query-verbs';
import { withAgent } from '../connection';

// Below the agent's limit for a request. The backup of a 255-node cluster has about 400 kB.
const MAX_BACKUP_BYTES = 1_000_000;

/** Registers `krgadm ca`. */
export function addCa(command: Command, terminal: Terminal, selectVerb: SelectVerb): void {
  const group = command
    .command('ca')
    .description("show, back up, restore or move the cluster's certificate authority");
  asDefault(group.command('status').description('show where the authority runs, and its latest backup'))
    .option('--json', 'print JSON')
    .action(({ json = false }: { json?: boolean }) => selectVerb(() => showStatus(json, terminal)));
  group
    .command('backup')
    .description("write the authority's key and state to a file that only its owner can read")
    .argument('<file>', 'the backup to create')
    .option('-f, --force', 'replace an existing file')
    .action((file: string, { force = false }: { force?: boolean }) =>
      selectVerb(() => backUp(file, force, terminal)),
    );
  group
    .command('restore')
    .description("run the authority on this node, after the authority's node or key was lost")
    .argument('<file>', 'a file from krgadm ca backup, or the key file')
    .option('-f, --force', "continue if trusted nodes are unreachable, or if the authority's node is online")
    .action((file: string, { force = false }: { force?: boolean }) =>
      selectVerb(() => restore(file, force, terminal)),
    );
  group
    .command('move')
    .description('hand the authority over to another node, and delete its key here')
    .argument('<node>', 'a trusted node that is online')
    .action((node: string) => selectVerb(() => move(node, terminal)));
}

async function showStatus(json: boolean, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.authority({}));
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  const { node, name, isLocal, isReachable, fingerprint, expiresMs, backedUpMs, keyFile, hasKey } =
    reply.value;
  const status = { node, name, local: isLocal, available: isReachable, fingerprint, expiresMs };
  if (json)
    printJson({ ...status, backedUpMs: backedUpMs || null, keyFile: hasKey ? keyFile : null }, terminal);
  else terminal.print(describeStatus(reply.value));
  return 0;
}

function describeStatus(status: AuthorityReply__Output): string {
  const { node, name, isLocal, isReachable, fingerprint, expiresMs, backedUpMs } = status;
  const time = (ms: number): string => formatTimestamp(ms).slice(0, 19);
  const state = isReachable ? 'available' : isLocal ? 'not running' : 'unreachable';
  return [
    `Node:         ${name} (node ${node}${isLocal ? ', this node' : ''}), ${state}`,
    `Fingerprint:  ${fingerprint}`,
    `Expires:      ${time(expiresMs)}`,
    `Last backup:  ${backedUpMs > 0 ? time(backedUpMs) : `never; run \`krgadm ca backup FILE\` on ${name}`}`,
    `Key here:     ${describeKey(status)}\n`,
  ].join('\n');
}

function describeKey({ isLocal, hasKey, keyFile }: AuthorityReply__Output): string {
  if (!hasKey) return isLocal ? `${keyFile} is missing; run \`krgadm ca restore FILE\`` : 'none';
  return isLocal ? keyFile : `${keyFile}, an inactive copy; delete it or keep it as a backup`;
}

async function backUp(file: string, force: boolean, terminal: Terminal): Promise<number> {
  const done = await withAgent(async (agent) => {
    const reply = await agent.authority({ action: 'backup' });
    const written = reply.ok ? writeBackup(file, reply.value.backup, force) : reply;
    return written.ok ? agent.authority({ action: 'backed-up' }) : written;
  });
  if (!done.ok) return reportRefusal(done.error, terminal);
  terminal.print(
    `Backed up the certificate authority to ${file}.\nCopy the file to another machine and keep it secret: its key can add and remove nodes.\n`,
  );
  return 0;
}

// Always creates a new inode, so that neither a symbolic link nor the mode of an old file can expose the key.
function writeBackup(file: string, bytes: Buffer, force: boolean): Result<undefined> {
  const created = force ? `${file}.${randomBytes(6).toString('hex')}` : file;
  let descriptor: number | undefined;
  try {
    descriptor = openSync(created, 'wx', 0o600);
    writeFileSync(descriptor, bytes);
    fsyncSync(descriptor);
    if (force) renameSync(created, file);
    return ok(undefined);
  } catch (error) {
    if (descriptor !== undefined) rmSync(created, { force: true });
    const isExisting = (error as NodeJS.ErrnoException).code === 'EEXIST';
    return isExisting ? refuse('ca-backup-exists', { file }) : fileError('write', file, error);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

function fileError(verb: string, file: string, error: unknown): Refused {
  const [, reason = String(error)] = /E[A-Z]+: ([^,]+)/.exec(String(error)) ?? [];
  return refuse('ca-backup-file-error', { verb, file, error: reason });
}

async function restore(file: string, force: boolean, terminal: Terminal): Promise<number> {
  const backup = await buffer(createReadStream(file, { end: MAX_BACKUP_BYTES })).then(ok, (error: unknown) =>
    fileError('read', file, error),
  );
  if (!backup.ok) return reportRefusal(backup.error, terminal);
  const reply = await withAgent((agent) =>
    agent.authority({ action: 'restore', backup: backup.value, force }),
  );
  if (reply.ok) return reportNewNode(reply.value, terminal);
  const hasNoAgent = ['agent-not-running', 'not-in-cluster'].includes(reply.error.code ?? '');
  return reportRefusal(hasNoAgent ? refusal('ca-restore-needs-node') : reply.error, terminal);
}

async function move(target: string, terminal: Terminal): Promise<number> {
  const reply = await withAgent((agent) => agent.authority({ action: 'move', target }));
  return reply.ok ? reportNewNode(reply.value, terminal) : reportRefusal(reply.error, terminal);
}

function reportNewNode({ name, unreachable }: AuthorityReply__Output, terminal: Terminal): number {
  terminal.print(
    `The certificate authority now runs on ${name}.\nEarlier join tokens are void. Run \`krgadm token create\` and \`krgadm netboot start\` there as needed.\n`,
  );
  for (const node of unreachable)
    terminal.printError(`node ${node} did not answer; it will learn of the change when it reconnects`);
  return 0;
}
