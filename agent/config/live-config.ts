// The configuration in force: read from its file, read anew on SIGHUP as far as that goes while the agent
// runs, and shown with where each value came from.
import { readFileSync } from 'node:fs';
import { ok, type ConfigReply, type ConfigValue, type Result } from '../../proto';
import { legacyRefusal } from '../../proto/errors';
import { parseConfig, type Config } from './config';
import { applyLive, changesBetween, flatten, sayChange, type Change } from './diff';
import { keyLines } from './key-lines';
import { defaultReason } from './defaults';
import type { Journal } from '../daemon/log';

/** What the parts of a running agent do about changes, and what they have by now that no file says. */
export interface RunningParts {
  readonly journal: Journal;
  /** As `krgadm cluster start` and `stop`, on this node. */
  setBalance(on: boolean): void;
  /** The scheduler's settings may have changed. */
  configure(): void;
  /** What was set at run time or measured, by key: the value, and by what. */
  setByHand(): ReadonlyMap<string, { readonly value: unknown; readonly by: string }>;
}

type Adapt = (config: Config) => Config;

export class LiveConfig {
  private parts: RunningParts | undefined;
  /** What the file says and is not in force. */
  private waiting: readonly Change[] = [];

  private constructor(
    readonly path: string,
    readonly config: Config,
    private text: string,
    private readonly adapt: Adapt,
  ) {}

  /**
   * Refuses with the sentence of parseConfig; throws when the file cannot be read. `adapt` says what other
   * defaults there are.
   */
  static read(path: string, adapt: Adapt = (config) => config): Result<LiveConfig> {
    const text = readFileSync(path, 'utf8');
    const config = parseConfig(text, path);
    return config.ok ? ok(new LiveConfig(path, adapt(config.value), text, adapt)) : config;
  }

  /** From now on there is a running agent. */
  attach(parts: RunningParts): void {
    this.parts = parts;
  }

  /**
   * Puts in force what can be, and says in the journal what was, and what cannot be. A file that is wrong
   * changes nothing.
   */
  reload(): void {
    const { parts } = this;
    if (parts === undefined) return;
    const read = this.readAgain();
    if (!read.ok)
      return parts.journal.add(
        'error',
        `the configuration was not read anew, and goes on as it was: ${read.error.sentence}`,
      );
    const changes = changesBetween(this.config, read.value.config);
    const live = changes.filter(({ isLive }) => isLive);
    applyLive(this.config, live);
    this.text = read.value.text;
    this.waiting = changes.filter(({ isLive }) => !isLive);
    const balance = live.find(({ key }) => key === 'balance.enabled');
    if (balance !== undefined) parts.setBalance(balance.after === true);
    if (live.some(({ key }) => key.startsWith('balance.'))) parts.configure();
    parts.journal.add(
      'note',
      `${this.path} was read anew${changes.length === 0 ? ': nothing in it has changed' : `: ${changes.map(sayChange).join('; ')}`}`,
    );
  }

  private readAgain(): Result<LiveConfig> {
    try {
      return LiveConfig.read(this.path, this.adapt);
    } catch (error) {
      return {
        ok: false,
        error: legacyRefusal('failed', error instanceof Error ? error.message : String(error)),
      };
    }
  }

  /** Every value in force, in the order of the configuration. */
  shown(): ConfigReply {
    const lines = keyLines(this.text);
    const byHand = this.parts?.setByHand() ?? new Map<string, { value: unknown; by: string }>();
    const values = new Map([
      ...flatten(this.config),
      ...[...byHand].map(([key, { value }]) => [key, value] as const),
    ]);
    return {
      file: this.path,
      values: [...values].map(([key, value]) =>
        this.describe(key, value, lines.get(key), byHand.get(key)?.by),
      ),
    };
  }

  private describe(key: string, value: unknown, line = 0, by: string | undefined = undefined): ConfigValue {
    const shown = { key, value: JSON.stringify(value) };
    const waiting = this.waiting.find((change) => change.key === key);
    if (waiting !== undefined)
      return {
        ...shown,
        source: 'earlier',
        line,
        pending: waiting.after === undefined ? '' : JSON.stringify(waiting.after),
      };
    if (by !== undefined) return { ...shown, source: 'set', reason: by };
    return line > 0
      ? { ...shown, source: 'file', line }
      : { ...shown, source: 'default', reason: defaultReason(key) ?? '' };
  }
}
