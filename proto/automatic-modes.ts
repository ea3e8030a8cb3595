// Which programs move by themselves though nobody gave them CAN_MIGRATE: for all users, or for one user or group.

export const AUTOMATIC_MODES = ['everything', 'sessions', 'opt-in'] as const;
export type AutomaticMode = (typeof AUTOMATIC_MODES)[number];

/** By the names that `krgadm scheduler set` knows them by; where none says anything, it is `opt-in`. */
export type AutomaticModes = Readonly<Record<string, AutomaticMode>>;

/** What holds for everybody of whom nothing else was said. */
export const AUTOMATIC = 'automatic';

/** What each comes to, for people. */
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

/** Whom a setting is about; undefined: it is not one for a user or group. */
export function accountOf(
  name: string,
): { readonly kind: AccountKind; readonly account: string } | undefined {
  const { kind, account } = SETTING_NAME.exec(name)?.groups ?? {};
  return account === undefined ? undefined : { kind: kind === 'user' ? 'user' : 'group', account };
}

/** Whether a setting is one of these. */
export function isAutomaticName(name: string): boolean {
  return name === AUTOMATIC || accountOf(name) !== undefined;
}
