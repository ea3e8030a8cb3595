// How this node's scheduler is set: what krgadm set by hand, which is kept over reboots and upgrades, over
// the configuration.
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

const RECORD_KEY = 1; // there is one record
const NO_AUTO_MODES: AutomaticModes = {};

/** A speed and where it comes from. */
export interface Speed {
  readonly speed: number;
  readonly reason: string;
}

export class SchedulerSettings {
  private readonly recordStore: RecordStore<Settings>;
  private settings: Settings;
  private measured: Speed | undefined;
  /** What was kept and does not hold any more, because this version does not know it. */
  readonly droppedNames: readonly string[];

  /**
   * `measure` is asked for the speed when nobody has said it, once. `fixed`: what cannot be set on this node.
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

  // No file may keep an agent from starting: without it processes of this node cannot be looked after.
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

  /** What moves by itself though nobody gave it CAN_MIGRATE. */
  get automatic(): AutomaticModes {
    return this.settings.automatic ?? NO_AUTO_MODES;
  }

  get speed(): Speed {
    if (this.settings.speed !== undefined) return { speed: this.settings.speed, reason: 'set manually' };
    if (this.config.balance.speed !== undefined)
      return { speed: this.config.balance.speed, reason: 'from the configuration' };
    return (this.measured ??= this.measure(this.config.paths.state));
  }

  /** All of the changes, or none with the sentence why. */
  validate(changes: readonly SchedulerSetting__Output[]): Result<Settings> {
    return changes.reduce<Result<Settings>>(
      (result, { name, value }) => (result.ok ? withSetting(result.value, name, value) : result),
      ok(this.settings),
    );
  }

  /** From now on, and after the agent or the machine is started anew. Throws when the disk refuses. */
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
