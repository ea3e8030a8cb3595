// The switches of one node in openMosix's words (`mosctl`): who may not leave by itself, who may not come,
// what is not told. Moves by hand pass all but `block`.
import { homeNode } from '../../proto/pid';

/** All are off by default. */
export interface NodeSwitches {
  /** Nothing leaves by itself. */
  readonly stay: boolean;
  /** What was born here does not leave by itself; guests may. */
  readonly lstay: boolean;
  /** No guests are taken in, whoever sends them. */
  readonly block: boolean;
  /** Others are not told how loaded the node is, so that nothing is sent to it by itself. */
  readonly quiet: boolean;
}

export type SwitchName = keyof NodeSwitches;

export const ALL_OFF: NodeSwitches = { stay: false, lstay: false, block: false, quiet: false };

/** What each does when it is on, for people. */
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

/** The switch that keeps a process on this node; undefined: none does. */
export function pinningSwitch(
  { stay, lstay }: NodeSwitches,
  nodeId: number,
  pid: number,
): 'stay' | 'lstay' | undefined {
  if (stay) return 'stay';
  return lstay && homeNode(pid) === nodeId ? 'lstay' : undefined;
}
