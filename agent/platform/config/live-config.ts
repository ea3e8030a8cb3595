// The configuration in force: read from its file, read anew on SIGHUP as far as that goes while the agent
// runs, and shown with where each value came from.
import { readFileSync } from 'node:fs';
import { ok, type ConfigReply, type ConfigValue, type Result } from '../../../proto';
import { formatRefusal, refusal } from '../../../proto/errors';
import { parseConfig, type Config } from './config';
import { applyReloadable, changesBetween, flatten, describeChange, type ConfigChange } from './diff';
import { keyLines } from './key-lines';
import { defaultReason } from './defaults';
import type { Journal } from '../daemon/log';

/** What the parts of a running agent do about changes, and what they have by now that no file says. */
export interface ReloadHooks {
  readonly journal: Journal;
  /** As `krgadm cluster start` and `stop`, on this node. */
  setBalance(on: boolean): void;
  /** The scheduler's settings may have changed. */
  configure(): void;
  /** What was set at run time or measured, by key: the value, and by what. */
  runtimeOverrides(): ReadonlyMap<string, { readonly value: unknown; readonly setBy: string }>;
}

type ConfigAdapter = (config: Config) => Config;

export class LiveConfig {
  private hooks: ReloadHooks | undefined;
  /** What the file says and is not in force. */
  private pendingChanges: readonly ConfigChange[] = [];

  private constructor(
    readonly path: string,
    readonly config: Config,
    private text: string,
    private readonly adapt: ConfigAdapter,
  ) {}

  /**
   * Refuses with the sentence of parseConfig; throws when the file cannot be read. `adapt` says what other
   * defaults there are.
   */
  static read(path: string, adapt: ConfigAdapter = (config) => config): Result<LiveConfig> {
    const text = readFileSync(path, 'utf8');
    const config = parseConfig(text, path);
    return config.ok ? ok(new LiveConfig(path, adapt(config.value), text, adapt)) : config;
  }

  /** From now on there is a running agent. */
  attach(hooks: ReloadHooks): void {
    this.hooks = hooks;
  }

  /**
   * Puts in force what can be, and says in the journal what was, and what cannot be. A file that is wrong
   * changes nothing.
   */
  reload(): void {
    const { hooks } = this;
    if (hooks === undefined) return;
    const reloaded = this.tryRead();
    if (!reloaded.ok)
      return hooks.journal.add(
        'error',
        `configuration reload failed, keeping the current settings: ${formatRefusal(reloaded.error)}`,
      );
    const changes = changesBetween(this.config, reloaded.value.config);
    const reloadable = changes.filter(({ isReloadable }) => isReloadable);
    applyReloadable(this.config, reloadable);
    this.text = reloaded.value.text;
    this.pendingChanges = changes.filter(({ isReloadable }) => !isReloadable);
    const balance = reloadable.find(({ key }) => key === 'balance.enabled');
    if (balance !== undefined) hooks.setBalance(balance.after === true);
    if (reloadable.some(({ key }) => key.startsWith('balance.'))) hooks.configure();
    hooks.journal.add(
      'note',
      `reloaded ${this.path}${changes.length === 0 ? ': no changes' : `: ${changes.map(describeChange).join('; ')}`}`,
    );
  }

  private tryRead(): Result<LiveConfig> {
    try {
      return LiveConfig.read(this.path, this.adapt);
    } catch (error) {
      return {
        ok: false,
        error: refusal('config-unreadable', {
          file: this.path,
          error: error instanceof Error ? error.message : String(error),
        }),
      };
    }
  }

  /** Every value in force, in the order of the configuration. */
  describeAll(): ConfigReply {
    const lines = keyLines(this.text);
    const overrides = this.hooks?.runtimeOverrides() ?? new Map<string, { value: unknown; setBy: string }>();
    const values = new Map([
      ...flatten(this.config),
      ...[...overrides].map(([key, { value }]) => [key, value] as const),
    ]);
    return {
      file: this.path,
      values: [...values].map(([key, value]) =>
        this.describe(key, value, lines.get(key), overrides.get(key)?.setBy),
      ),
    };
  }

  private describe(
    key: string,
    value: unknown,
    line = 0,
    setBy: string | undefined = undefined,
  ): ConfigValue {
    const entry = { key, value: JSON.stringify(value) };
    const pendingChange = this.pendingChanges.find((change) => change.key === key);
    if (pendingChange !== undefined)
      return {
        ...entry,
        source: 'earlier',
        line,
        pending: pendingChange.after === undefined ? '' : JSON.stringify(pendingChange.after),
      };
    if (setBy !== undefined) return { ...entry, source: 'set', reason: setBy };
    return line > 0
      ? { ...entry, source: 'file', line }
      : { ...entry, source: 'default', reason: defaultReason(key) ?? '' };
  }
}
