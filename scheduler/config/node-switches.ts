// The per-node switches that restrict automatic migration, named as in openMosix's `mosctl`. A manual
// migration overrides every switch except `block`. A guest is a process that started on another node. See
// docs/admin/scheduling.md.
import { homeNode } from '../../proto/pid';

/** All switches are off by default. */
export interface NodeSwitches {
  /** No process leaves this node automatically. */
  readonly stay: boolean;
  /** Processes that started on this node do not leave automatically. Guests may leave. */
  readonly lstay: boolean;
  /** This node accepts no guests, even from a manual migration. */
  readonly block: boolean;
  /** This node hides its load from other nodes, and so receives no automatic migrations. */
  readonly quiet: boolean;
}

export type SwitchName = keyof NodeSwitches;

export const ALL_OFF: NodeSwitches = { stay: false, lstay: false, block: false, quiet: false };

/** The text shown to users for each switch that is on. */
export const SWITCH_DESCRIPTIONS: Readonly<Record<SwitchName, string>> = {
  stay: 'no process migrates off the node automatically',
  lstay: 'local processes do not migrate off the node automatically; guests still do',
  block: 'the node rejects all guests; its own processes can still return home',
  quiet: 'the node does not report its load, so no process migrates to it automatically',
};

export const SWITCH_NAMES = Object.keys(ALL_OFF) as readonly SwitchName[];

export function isSwitchName(name: string): name is SwitchName {
  return Object.hasOwn(ALL_OFF, name);
}

/**
 * Returns the switch that prevents a process from leaving the node `nodeId` automatically, or undefined if no
 * switch does.
 */
export function pinningSwitch(
  { stay, lstay }: NodeSwitches,
  nodeId: number,
  pid: number,
): 'stay' | 'lstay' | undefined {
  if (stay) return 'stay';
  return lstay && homeNode(pid) === nodeId ? 'lstay' : undefined;
}
