// Upgrades krg.toml. Decides which defaults a file without a `format` key gets, and replaces such a file with a
// rewritten one, after making a backup.
import { chmodSync, chownSync, existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Config } from '../platform/config/config';
import { isTable, upgradeTable } from '../platform/config/former-keys';
import { parse } from '../platform/config/toml';
import { CONFIG_FORMAT, FORMATS_FILE, FORMER_CONFIG_MARKER } from '../platform/daemon/formats';
import { replaceFile, syncDirectory } from '../platform/daemon/replace-file';
import type { Plan } from './plan';
import { rewriteConfig } from './rewrite-config';

export interface ConfigPlan extends Plan {
  /** The new contents of krg.toml. */
  readonly text: string;
  /** Whether the new file states `access.users = ["*"]`, the default of format 1. */
  readonly allowsEverybody: boolean;
}

/** Returns whether the last agent that used this directory was of a release without format versions. */
export function isUnversioned(lib: string): boolean {
  // Every agent creates the directory of the scheduler's settings at its start. `krgadm init` and `join` do not.
  return !existsSync(join(lib, FORMATS_FILE)) && existsSync(join(lib, 'scheduler'));
}

function hasFormerDefaults(lib: string): boolean {
  return isUnversioned(lib) || existsSync(join(lib, FORMER_CONFIG_MARKER));
}

// Only the node's stored state tells an upgraded file from one that somebody wrote for a new installation.
function keepsEverybody(text: string, lib: string): boolean {
  const { format, access } = parse(text);
  return format === undefined && !(isTable(access) && 'users' in access) && hasFormerDefaults(lib);
}

/** Gives a root agent's configuration the default of format 1 for `access.users`, if the node was upgraded. */
export function withFormerUsers(config: Config, text: string): Config {
  if (!keepsEverybody(text, config.paths.lib)) return config;
  return { ...config, access: { ...config.access, users: ['*'] } };
}

/**
 * Returns undefined if the file needs no change, as when somebody has written it for a new installation without a
 * `format` key. `text` must be valid.
 */
export function planConfig(
  file: string,
  text: string,
  lib: string,
  isRootless: boolean,
): ConfigPlan | undefined {
  const table = parse(text);
  if (table.format !== undefined) return undefined;
  const { changes } = upgradeTable(table);
  if (changes.length === 0 && !hasFormerDefaults(lib)) return undefined;
  const allowsEverybody = !isRootless && keepsEverybody(text, lib);
  return {
    text: rewriteConfig(text, allowsEverybody),
    allowsEverybody,
    edits: isUnversioned(lib) ? [{ file: join(lib, FORMER_CONFIG_MARKER), text: '' }] : [],
    changes: [
      `convert ${file} to format ${CONFIG_FORMAT}, and keep the original as ${backupOf(file, text)}`,
      ...changes,
      ...(allowsEverybody ? ['write access.users = ["*"], so that every user can still use krg'] : []),
    ],
  };
}

/**
 * Atomically replaces the file, or the target of a symbolic link. The new file keeps the owner and the mode.
 *
 * @throws if the backup or the file cannot be written, in which case the file is unchanged
 */
export function replaceConfig(file: string, before: string, after: string): void {
  const target = realpathSync(file);
  const { mode, uid, gid } = statSync(target);
  replaceFile(backupOf(file, before), before, { sync: true });
  syncDirectory(dirname(file));
  replaceFile(target, after, { sync: true });
  if (process.getuid?.() === 0) chownSync(target, uid, gid);
  chmodSync(target, mode);
  syncDirectory(dirname(target));
}

// Never chooses the backup of a different text.
function backupOf(file: string, text: string): string {
  for (let number = 1; ; number++) {
    const backup = `${file}.format-1${number === 1 ? '' : `.${number}`}`;
    if (!existsSync(backup) || readFileSync(backup, 'utf8') === text) return backup;
  }
}
