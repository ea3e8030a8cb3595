// Upgrades krg.toml. Decides which defaults a file without a `format` key gets, and replaces such a file with a
// rewritten one, after making a backup.
import { chmodSync, chownSync, existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import * as v from 'valibot';
import { defaults } from '../platform/config/defaults';
import { isTable, upgradeTable, type Table } from '../platform/config/former-keys';
import { escapeWildcards } from '../platform/config/hidden-paths';
import { parse } from '../platform/config/toml';
import { CONFIG_FORMAT, FORMATS_FILE, FORMER_CONFIG_MARKER } from '../platform/daemon/formats';
import { replaceFile, syncDirectory } from '../platform/daemon/replace-file';
import { attempt } from '../platform/linux/proc/proc';
import type { Plan } from './plan';
import { rewriteConfig, type Setting } from './rewrite-config';

export interface ConfigPlan extends Plan {
  /** The new contents of krg.toml. */
  readonly text: string;
  readonly advice: readonly string[];
}

/** A setting that the upgrade writes, and what it tells the administrator about the setting. */
interface KeptSetting extends Setting {
  readonly change: string;
  readonly advice: string;
}

/** Returns whether the last agent that used this directory was of a release without format versions. */
export function isUnversioned(lib: string): boolean {
  // Every agent creates the directory of the scheduler's settings at its start. `krgadm init` and `join` do not.
  return !existsSync(join(lib, FORMATS_FILE)) && existsSync(join(lib, 'scheduler'));
}

function hasFormerDefaults(lib: string): boolean {
  return isUnversioned(lib) || existsSync(join(lib, FORMER_CONFIG_MARKER));
}

/**
 * Returns the text in the current format, or unchanged if the text is current or is not TOML.
 *
 * @param defaultLib the agent's `paths.lib` if the text does not choose one
 */
export function upgradeText(text: string, defaultLib: string, isRootless: boolean): string {
  const table = attempt(() => parse(text));
  if (table === undefined) return text;
  const chosen = isTable(table.paths) ? table.paths.lib : undefined;
  const lib = typeof chosen === 'string' && chosen !== defaults.paths.lib ? chosen : defaultLib;
  const conversion = convert(table, lib, isRootless);
  return conversion === undefined ? text : rewriteConfig(text, conversion.kept);
}

/** Returns undefined if the file needs no change. `text` must be TOML. */
export function planConfig(
  file: string,
  text: string,
  lib: string,
  isRootless: boolean,
): ConfigPlan | undefined {
  const conversion = convert(parse(text), lib, isRootless);
  if (conversion === undefined) return undefined;
  const { changes, kept } = conversion;
  return {
    text: rewriteConfig(text, kept),
    edits: isUnversioned(lib) ? [{ file: join(lib, FORMER_CONFIG_MARKER), text: '' }] : [],
    changes: [
      `convert ${file} to format ${CONFIG_FORMAT}, and keep the original as ${backupOf(file, text)}`,
      ...changes,
      ...kept.map(({ change }) => change),
    ],
    advice: kept.map(({ advice }) => advice),
  };
}

// Only the node's stored state tells an upgraded file from one that somebody has written for a new installation. The
// latter gets the current defaults and checks, and is rewritten only if it has former keys.
function convert(
  file: Table,
  lib: string,
  isRootless: boolean,
): { readonly changes: readonly string[]; readonly kept: readonly KeptSetting[] } | undefined {
  if (file.format !== undefined) return undefined;
  const { table, changes } = upgradeTable(file);
  if (!hasFormerDefaults(lib)) return changes.length === 0 ? undefined : { changes, kept: [] };
  return { changes, kept: [...(isRootless ? [] : keepUsers(table)), ...keepHiddenPaths(table)] };
}

function keepUsers({ access = {} }: Table): KeptSetting[] {
  if (!isTable(access) || 'users' in access) return [];
  return [
    {
      table: 'access',
      name: 'users',
      value: ['*'],
      comment: 'Kept by the upgrade: every user may use krg.',
      change: 'write access.users = ["*"], so that every user can still use krg',
      advice:
        'Every user may use krg on this node. To allow only root and the group krg, run `usermod -aG krg USER` for ' +
        'each user, set users = ["@krg"] and guests = ["*"] in [access], and run `systemctl reload krgd`.',
    },
  ];
}

// Format 1 took every entry literally. Format 2 refuses an entry that looks like a pattern, which must not stop an
// upgraded agent.
function keepHiddenPaths({ sandbox }: Table): KeptSetting[] {
  const hidden = isTable(sandbox) ? sandbox.hidden : undefined;
  if (!v.is(v.array(v.string()), hidden)) return [];
  const patterns = hidden.filter((entry) => escapeWildcards(entry) !== entry).join(', ');
  if (patterns === '') return [];
  return [
    {
      table: 'sandbox',
      name: 'hidden',
      value: hidden.map(escapeWildcards),
      comment: 'Escaped by the upgrade: these entries are literal paths, and a pattern hides nothing.',
      change: 'escape the wildcards in sandbox.hidden, which keeps their literal meaning',
      advice:
        `Warning: sandbox.hidden has never supported patterns, so files that match ${patterns} are visible to ` +
        'other nodes. List each file, or keep the files in a hidden directory.',
    },
  ];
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
