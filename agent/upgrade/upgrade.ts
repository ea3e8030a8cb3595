// Brings krg.toml and the agent's stores to the current formats (../platform/daemon/formats.ts). Every agent runs the
// upgrade at its start, before it opens a store, so the way in which the programs were replaced does not matter.
// See docs/reference/formats.md.
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import * as v from 'valibot';
import { accountOf, AUTOMATIC } from '../../proto/automatic-modes';
import { ok, refuse, RefusalError, type Result } from '../../proto/errors';
import { isTable } from '../platform/config/former-keys';
import type { LiveConfig } from '../platform/config/live-config';
import { FORMATS_FILE, LIB_FORMATS, STATE_FORMATS } from '../platform/daemon/formats';
import { replaceFile, syncDirectory } from '../platform/daemon/replace-file';
import { attempt } from '../platform/linux/proc/proc';
import { isUnversioned, planConfig, replaceConfig, type ConfigPlan } from './config-file';
import type { Edit, Plan } from './plan';
import { MIGRATIONS, readRecords } from './stores';

type Formats = Readonly<Record<string, number>>;

const formatsSchema = v.record(v.string(), v.pipe(v.number(), v.integer(), v.minValue(1)));

export interface Upgrade extends Plan {
  readonly config: ConfigPlan | undefined;
  /** Sentences that say how to tighten the settings that the upgrade keeps. */
  readonly advice: readonly string[];
}

/**
 * Determines what the next start of the agent changes. Writes nothing.
 *
 * @returns a refusal if a newer krg has written one of the stores
 */
export function planUpgrade({ path, text, config }: LiveConfig, isRootless: boolean): Result<Upgrade> {
  const { lib, state } = config.paths;
  const libFormats = readFormats(lib, LIB_FORMATS);
  if (!libFormats.ok) return libFormats;
  const stateFormats = readFormats(state, STATE_FORMATS);
  if (!stateFormats.ok) return stateFormats;
  const configPlan = planConfig(path, text, lib, isRootless);
  const storePlans = MIGRATIONS.filter(
    ({ store, isRepeated }) => isRepeated === true || (libFormats.value[store] ?? 1) < LIB_FORMATS[store],
  ).map(({ plan }) => plan(lib));
  const plans = [...(configPlan === undefined ? [] : [configPlan]), ...storePlans];
  return ok({
    config: configPlan,
    // The versions come last, so that an interrupted upgrade runs again.
    edits: [
      ...plans.flatMap(({ edits }) => edits),
      ...recordFormats(lib, libFormats.value, LIB_FORMATS),
      ...recordFormats(state, stateFormats.value, STATE_FORMATS),
    ],
    changes: plans.flatMap(({ changes }) => changes),
    advice: [...(configPlan?.advice ?? []), ...(isUnversioned(lib) ? adviseOnModes(lib) : [])],
  });
}

/** Formats a planned upgrade for a terminal. Returns the empty string if there is nothing to report. */
export function describeUpgrade({ changes, advice }: Upgrade): string {
  const list = changes.map((change) => `  - ${change}`);
  const lines = [...(list.length === 0 ? [] : ['At its next start, krgd will:']), ...list, ...advice];
  return lines.map((line) => `${line}\n`).join('');
}

/**
 * Performs the upgrade. The caller must hold the instance lock.
 *
 * @returns the notes for the journal
 * @throws if a store is too new or cannot be written
 */
export function upgradeNode(liveConfig: LiveConfig, isRootless: boolean): string[] {
  const upgrade = planUpgrade(liveConfig, isRootless);
  if (!upgrade.ok) throw new RefusalError(upgrade.error);
  const { config, edits, changes, advice } = upgrade.value;
  const notes = [...changes, ...advice].map((text) => `upgrade: ${text}`);
  for (const edit of edits) apply(edit);
  if (config === undefined) return notes;
  try {
    replaceConfig(liveConfig.path, liveConfig.text, config.text);
    liveConfig.text = config.text;
  } catch (error) {
    // The node's processes depend on the agent, and the agent can run with the file as it is.
    notes.push(
      `upgrade: cannot rewrite ${liveConfig.path}, so the changes to that file apply only in memory: ${String(error)}`,
    );
  }
  return notes;
}

function readFormats(directory: string, supported: Formats): Result<Formats> {
  const file = join(directory, FORMATS_FILE);
  if (!existsSync(file)) return ok({});
  const text = readFileSync(file, 'utf8');
  const stored = attempt(() => v.parse(formatsSchema, JSON.parse(text)));
  if (stored === undefined) return refuse('formats-file-damaged', { file });
  for (const [store, newest] of Object.entries(supported)) {
    const format = stored[store] ?? 1;
    if (format > newest)
      return refuse('format-too-new', { subject: `the store "${store}" in ${directory}`, format, newest });
  }
  return ok(stored);
}

function recordFormats(directory: string, stored: Formats, current: Formats): Edit[] {
  if (Object.entries(current).every(([store, format]) => stored[store] === format)) return [];
  return [{ file: join(directory, FORMATS_FILE), text: `${JSON.stringify({ ...stored, ...current })}\n` }];
}

function apply({ file, text }: Edit): void {
  mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
  if (text === undefined) rmSync(file, { recursive: true, force: true });
  else replaceFile(file, text, { sync: true });
  syncDirectory(dirname(file));
}

function adviseOnModes(lib: string): string[] {
  const modes = readRecords(join(lib, 'scheduler'))[0]?.record.automatic;
  return Object.entries(isTable(modes) ? modes : {}).flatMap(([name, mode]) => {
    if (mode !== 'sessions' && mode !== 'everything') return [];
    const scope = accountOf(name);
    const option = scope === undefined ? '' : ` --${scope.kind} ${scope.account}`;
    return (
      `The setting ${name} stays "${mode}", so processes migrate without being offered. To migrate only offered ` +
      `processes, run \`krgadm scheduler ${AUTOMATIC} opt-in${option}\`.`
    );
  });
}
