// The migrations of the stores below `paths.lib` from format 1. Format 1 carries no version and has several variants,
// so each migration recognizes old records by their fields, and leaves current records alone.
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { currentSettingName, FORMER_MODES } from '../../scheduler/config/former-settings';
import { toSettingName } from '../../scheduler/config/tunables';
import { isValidOwner } from '../cluster/rpc/member-names';
import { isTable, type Table } from '../platform/config/former-keys';
import type { LIB_FORMATS } from '../platform/daemon/formats';
import { tryReadFile } from '../platform/daemon/replace-file';
import { attempt } from '../platform/linux/proc/proc';
import type { Edit, Plan } from './plan';

interface Migration {
  readonly store: keyof typeof LIB_FORMATS;
  readonly plan: (lib: string) => Plan;
  /**
   * Runs at every start. A release that ignores formats.json may have run in between, after a downgrade, and its
   * credentials for untrusted nodes must never admit a member.
   */
  readonly isRepeated?: boolean;
}

export const MIGRATIONS: readonly Migration[] = [
  { store: 'roster', plan: planRoster },
  { store: 'tokens', plan: planTokens, isRepeated: true },
  { store: 'approvals', plan: planApprovals, isRepeated: true },
  { store: 'scheduler', plan: planScheduler },
  { store: 'jobs', plan: planJobs },
];

// A removal without a tenure revokes the first holder of the node ID.
function planRoster(lib: string): Plan {
  const edits = readRecords(join(lib, 'removed'))
    .filter(({ record }) => record.tenure === undefined)
    .map(({ file, record }) => write(file, { ...record, tenure: 0, removedMs: 0 }));
  return { edits, changes: [] };
}

function planTokens(lib: string): Plan {
  const edits: Edit[] = [];
  const changes: string[] = [];
  for (const { file, record } of readRecords(join(lib, 'authority', 'tokens'))) {
    const token = `join token ${String(record.id)}`;
    const reason = whyRevoked(record);
    if (reason !== undefined) {
      edits.push({ file, text: undefined });
      changes.push(`revoke ${token}, because ${reason}; \`krgadm token create\` prints a new one`);
    } else if (typeof record.maxUses !== 'number') {
      const { once, by, ...rest } = record;
      const maxUses = once === true ? 1 : Number(record.used) + 1;
      edits.push(write(file, { ...rest, maxUses, keyFingerprint: by }));
      if (once !== true) changes.push(`limit ${token}, which had no limit, to one more machine`);
    }
  }
  return { edits, changes };
}

function whyRevoked({ isUntrusted, isHost, owner, used, maxUses, once }: Table): string | undefined {
  if (isUntrusted === true || isHost === true) return 'it admits untrusted nodes';
  if (owner !== undefined && !(isTable(owner) && isValidOwner(owner))) return "it lacks its user's name";
  const hasLimit = typeof maxUses === 'number' || typeof once === 'boolean';
  return hasLimit && typeof used === 'number' ? undefined : 'its record is incomplete';
}

// The administrator approved these machines as untrusted nodes. Format 2 uses another directory.
function planApprovals(lib: string): Plan {
  const directory = join(lib, 'authority', 'remembered');
  return {
    edits: existsSync(directory) ? [{ file: directory, text: undefined }] : [],
    changes: readRecords(directory).map(
      ({ record }) =>
        `revoke the remembered netboot approval of node ${String(record.id)}, because it was given to an untrusted ` +
        'node; approve the machine again with `krgadm netboot approve`',
    ),
  };
}

function planScheduler(lib: string): Plan {
  const changes: string[] = [];
  const edits = readRecords(join(lib, 'scheduler')).flatMap(({ file, record }) => {
    const before = changes.length;
    const options = entriesOf(record.options).map(([key, value]): [string, unknown] => {
      const name = currentSettingName(toSettingName(key));
      if (name === undefined) return [key, value];
      changes.push(`rename the scheduler setting ${toSettingName(key)} to ${name}`);
      return [name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase()), value];
    });
    const automatic = entriesOf(record.automatic).map(([name, mode]): [string, unknown] => {
      const current = FORMER_MODES.get(String(mode));
      if (current !== undefined) changes.push(`rename the mode ${String(mode)} of ${name} to ${current}`);
      return [name, current ?? mode];
    });
    if (changes.length === before) return [];
    return write(file, {
      ...record,
      options: Object.fromEntries(options),
      automatic: Object.fromEntries(automatic),
    });
  });
  return { edits, changes };
}

function planJobs(lib: string): Plan {
  const base = join(lib, 'jobs');
  const edits = listDirectory(base).flatMap((id) => planJob(join(base, id)));
  const file = join(base, 'node.json');
  const { deaths, isOver, ...uptime } = readRecord(file) ?? {};
  if (deaths !== undefined)
    edits.push(write(file, { ...uptime, failures: deaths, wasCleanShutdown: isOver }));
  return { edits, changes: [] };
}

// The lists of appended files move from job.json into one file for each checkpoint.
function planJob(directory: string): Edit[] {
  const file = join(directory, 'job.json');
  const { appended, startedMs, ...job } = readRecord(file) ?? {};
  if (appended === undefined) return [];
  const lists = entriesOf(appended).map(([version, files]) =>
    write(
      join(directory, `appended-${Number(version)}.json`),
      Array.isArray(files)
        ? files.filter(isTable).map(({ wasAway, ...rest }) => ({ ...rest, wasRemote: wasAway }))
        : null,
    ),
  );
  return [...lists, write(file, { ...job, firstStartMs: startedMs })];
}

/** Returns the records of a `RecordStore`. A damaged record is left to the store's own reader. */
export function readRecords(directory: string): { readonly file: string; readonly record: Table }[] {
  return listDirectory(directory).flatMap((name) => {
    const file = join(directory, name);
    const record = name.endsWith('.json') ? readRecord(file) : undefined;
    return record === undefined ? [] : [{ file, record }];
  });
}

function readRecord(file: string): Table | undefined {
  const value = attempt((): unknown => JSON.parse(tryReadFile(file) ?? ''));
  return isTable(value) ? value : undefined;
}

function listDirectory(directory: string): string[] {
  return existsSync(directory) ? readdirSync(directory).sort() : [];
}

function entriesOf(value: unknown): [string, unknown][] {
  return isTable(value) ? Object.entries(value) : [];
}

function write(file: string, value: unknown): Edit {
  return { file, text: JSON.stringify(value) };
}
