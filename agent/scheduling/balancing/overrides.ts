// Lists the settings whose effective value differs from krg.toml, because krgadm changed the value at run
// time or the agent measured the value. Used by `krgadm config show`.
import type { Balancer } from './balancer';
import type { Config } from '../../platform/config/config';

type Overrides = ReadonlyMap<string, { readonly value: unknown; readonly setBy: string }>;

/**
 * Returns the overridden settings by configuration key, each with its effective value and the origin of that
 * value.
 */
export function runtimeOverrides({ balance }: Config, { settings, schedulerState }: Balancer): Overrides {
  const overrides = new Map<string, { value: unknown; setBy: string }>();
  const { speed, reason } = settings.speed;
  if (schedulerState.balance !== balance.enabled)
    overrides.set('balance.enabled', {
      value: schedulerState.balance,
      setBy: schedulerState.balance ? 'krgadm cluster start' : 'krgadm cluster stop',
    });
  if (settings.policyName !== balance.policy)
    overrides.set('balance.policy', { value: settings.policyName, setBy: 'krgadm scheduler set' });
  if (settings.policy.interactiveFactor !== balance.interactive_factor)
    overrides.set('balance.interactive_factor', {
      value: settings.policy.interactiveFactor,
      setBy: 'krgadm scheduler set',
    });
  if (speed !== balance.speed) overrides.set('balance.speed', { value: speed, setBy: reason });
  return overrides;
}
