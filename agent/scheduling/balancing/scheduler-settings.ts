// The effective settings of this node's scheduler. Overrides from `krgadm scheduler set` take precedence over
// krg.toml, and are stored on disk to survive reboots and upgrades.
import { join } from 'node:path';
import { ok, type NodeScheduler, type Result, type SchedulerSetting__Output } from '../../../proto';
import type { AutomaticModes } from '../../../proto/automatic-modes';
import { DEFAULT_POLICY, type PolicyConfig, type PolicyName } from '../../../scheduler/config/config';
import {
  autoModeRows,
  tunableRows,
  switchRows,
  dropInvalidSettings,
  withSetting,
  type Settings,
} from '../../../scheduler/config/tunables';
import { ALL_OFF, type NodeSwitches } from '../../../scheduler/config/node-switches';
import type { Config } from '../../platform/config/config';
import { RecordStore } from '../../platform/daemon/record-store';

const RECORD_KEY = 1; // the store holds a single record
const NO_AUTO_MODES: AutomaticModes = {};

/** A relative CPU speed, where 1 is the reference CPU, and the origin of the value. */
export interface Speed {
  readonly speed: number;
  readonly reason: string;
}

export class SchedulerSettings {
  private readonly recordStore: RecordStore<Settings>;
  private settings: Settings;
  private measured: Speed | undefined;
  /** The stored settings that were dropped because this version does not accept them. */
  readonly droppedNames: readonly string[];

  /**
   * @param measure runs the CPU benchmark; called at most once, and only if no speed is configured
   * @param pinnedOptions policy options that cannot be overridden on this node
   */
  constructor(
    private readonly config: Config,
    private readonly measure: (stateDirectory: string) => Speed,
    private readonly pinnedOptions: Partial<PolicyConfig> = {},
  ) {
    this.recordStore = new RecordStore(join(config.paths.lib, 'scheduler'), 'power');
    const { settings, droppedNames } = this.loadStored();
    this.settings = settings;
    this.droppedNames = droppedNames;
  }

  // A corrupt settings file must not prevent the agent from starting, because this node's processes depend on
  // the agent.
  private loadStored(): { settings: Settings; droppedNames: readonly string[] } {
    try {
      return dropInvalidSettings(this.recordStore.readAll()[0] ?? { options: {} });
    } catch (error) {
      return { settings: { options: {} }, droppedNames: [`all settings (${String(error)})`] };
    }
  }

  get policyName(): PolicyName {
    return this.settings.policy ?? this.config.balance.policy;
  }

  get policy(): PolicyConfig {
    return {
      ...DEFAULT_POLICY,
      interactiveFactor: this.config.balance.interactive_factor,
      ...this.settings.options,
      ...this.pinnedOptions,
    };
  }

  get switches(): NodeSwitches {
    return { ...ALL_OFF, ...this.settings.switches };
  }

  /** The modes that determine which processes migrate automatically without the `CAN_MIGRATE` capability. */
  get automatic(): AutomaticModes {
    return this.settings.automatic ?? NO_AUTO_MODES;
  }

  get speed(): Speed {
    if (this.settings.speed !== undefined) return { speed: this.settings.speed, reason: 'set manually' };
    if (this.config.balance.speed !== undefined)
      return { speed: this.config.balance.speed, reason: 'from the configuration' };
    return (this.measured ??= this.measure(this.config.paths.state));
  }

  /**
   * Returns the settings with all changes applied, or a refusal for the first invalid change. Saves nothing.
   */
  validate(changes: readonly SchedulerSetting__Output[]): Result<Settings> {
    return changes.reduce<Result<Settings>>(
      (result, { name, value }) => (result.ok ? withSetting(result.value, name, value) : result),
      ok(this.settings),
    );
  }

  /** Stores the settings durably and makes them current. Throws if the write fails. */
  save(settings: Settings): void {
    this.recordStore.write(RECORD_KEY, settings);
    this.settings = settings;
  }

  describe(balance: boolean): NodeScheduler {
    const { id, name } = this.config.node;
    const { speed, reason } = this.speed;
    return {
      id,
      name,
      policy: this.policyName,
      balance,
      speed,
      speedReason: reason,
      knobs: [...autoModeRows(this.automatic), ...switchRows(this.switches), ...tunableRows(this.policy)],
    };
  }
}
