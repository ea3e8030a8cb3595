// The modes that decide which processes the scheduler migrates automatically even though nobody gave them the
// capability CAN_MIGRATE. A mode is set for all users, or for one user or group.

export const AUTOMATIC_MODES = ['everything', 'sessions', 'opt-in'] as const;
export type AutomaticMode = (typeof AUTOMATIC_MODES)[number];

/** Modes by the setting name used in `krgadm scheduler set`. If no setting applies, the mode is `opt-in`. */
export type AutomaticModes = Readonly<Record<string, AutomaticMode>>;

/** The name of the setting for all users who have no user or group setting. */
export const AUTOMATIC = 'automatic';

/** A description of each mode for users. */
export const AUTOMATIC_MODE_DESCRIPTIONS: Readonly<Record<AutomaticMode, string>> = {
  everything: 'all processes except system services migrate automatically',
  sessions: 'processes that non-root users start from a login session, cron or at migrate automatically',
  'opt-in': 'only processes with CAN_MIGRATE (set by krgrun or krgcapset) migrate automatically',
};

const SETTING_NAME = /^automatic-(?<kind>user|group)-(?<account>[\w.@\\$+][\w.@\\$+-]{0,63})$/;

export type AccountKind = 'user' | 'group';

/** The name of the setting for one user or group. */
export function automaticNameFor(kind: AccountKind, account: string): string {
  return `${AUTOMATIC}-${kind}-${account}`;
}

/** Returns the user or group to which a setting applies, or undefined for any other setting. */
export function accountOf(
  name: string,
): { readonly kind: AccountKind; readonly account: string } | undefined {
  const { kind, account } = SETTING_NAME.exec(name)?.groups ?? {};
  return account === undefined ? undefined : { kind: kind === 'user' ? 'user' : 'group', account };
}

/** Returns true if `name` is the general setting or a setting for a user or group. */
export function isAutomaticName(name: string): boolean {
  return name === AUTOMATIC || accountOf(name) !== undefined;
}
