// The configuration of the running agent. Reads krg.toml at startup, reloads the keys that can change at run
// time on SIGHUP, and reports the origin of each value for `krgadm config show`.
import { readFileSync } from 'node:fs';
import { ok, type ConfigReply, type ConfigValue, type Result } from '../../../proto';
import { formatRefusal, refuse } from '../../../proto/errors';
import { currentKeyLines, parseConfig, type Config } from './config';
import { applyReloadable, changesBetween, flatten, describeChange, redact, type ConfigChange } from './diff';
import { defaultReason } from './defaults';
import type { Journal } from '../daemon/log';

/**
 * Callbacks through which the running agent applies configuration changes and reports values that do not come
 * from the file.
 */
export interface ReloadHooks {
  readonly journal: Journal;
  /** Turns load balancing on or off on this node, like `krgadm cluster start` and `krgadm cluster stop`. */
  setBalance(on: boolean): void;
  /** Called when the scheduler's settings may have changed. */
  configure(): void;
  /**
   * Returns the values that were set or measured at run time, by key. `setBy` describes the origin of a
   * value.
   */
  runtimeOverrides(): ReadonlyMap<string, { readonly value: unknown; readonly setBy: string }>;
}

type ConfigAdapter = (config: Config) => Config;
type TextUpgrade = (text: string) => string;

/** Holds the agent's shared `Config` object, and updates that object in place on a reload. */
export class LiveConfig {
  private hooks: ReloadHooks | undefined;
  /** Changes in the file that take effect only after a restart of the agent. */
  private pendingChanges: readonly ConfigChange[] = [];

  private constructor(
    readonly path: string,
    readonly config: Config,
    /** The contents of the file when the agent last read or rewrote the file. */
    public text: string,
    private readonly adapt: ConfigAdapter,
    private readonly upgrade: TextUpgrade,
  ) {}

  /**
   * Reads and validates the file. `adapt` substitutes different defaults, such as the rootless agent's paths.
   * `upgrade` converts the text of an older format in memory.
   *
   * @returns a refusal if the file is unreadable or invalid
   */
  static read(
    path: string,
    adapt: ConfigAdapter = (config) => config,
    upgrade: TextUpgrade = (text) => text,
  ): Result<LiveConfig> {
    let text: string;
    try {
      text = readFileSync(path, 'utf8');
    } catch (error) {
      return refuse('config-unreadable', { file: path, error: (error as Error).message });
    }
    const config = parseConfig(upgrade(text), path);
    if (config.ok) return ok(new LiveConfig(path, adapt(config.value), text, adapt, upgrade));
    const original = parseConfig(text, path); // for the line numbers of the file as it is
    return original.ok ? config : original;
  }

  /** Connects the running agent. Until this call, `reload` does nothing. */
  attach(hooks: ReloadHooks): void {
    this.hooks = hooks;
  }

  /**
   * Rereads the file and applies the reloadable changes. Records in the journal which changes were applied
   * and which need a restart. An invalid or unreadable file changes nothing.
   */
  reload(): void {
    const { hooks } = this;
    if (hooks === undefined) return;
    const reloaded = LiveConfig.read(this.path, this.adapt, this.upgrade);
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

  /** Lists every effective value with its origin, in the order of the configuration. */
  describeAll(): ConfigReply {
    const lines = currentKeyLines(this.text);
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
    const entry = { key, value: JSON.stringify(redact(key, value)) };
    const pendingChange = this.pendingChanges.find((change) => change.key === key);
    if (pendingChange !== undefined)
      return {
        ...entry,
        source: 'earlier',
        line,
        pending: pendingChange.after === undefined ? '' : JSON.stringify(redact(key, pendingChange.after)),
      };
    if (setBy !== undefined) return { ...entry, source: 'set', reason: setBy };
    return line > 0
      ? { ...entry, source: 'file', line }
      : { ...entry, source: 'default', reason: defaultReason(key) ?? '' };
  }
}
