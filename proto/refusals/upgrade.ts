// The refusals about stored formats, protocol versions, and about names that an upgrade has replaced. See docs/reference/formats.md.
import type { RefusalDefinitions } from './definition';

export const UPGRADE_REFUSALS = {
  'format-too-new': {
    kind: 'failed',
    message: ({ subject, format, newest }: { subject: string; format: number; newest: number }) =>
      `${subject} has format ${format}, but this version of krg reads only formats up to ${newest}`,
    summary: 'A newer version of krg has written the configuration, a store or a backup.',
    remedy: 'Install the newer version of krg that wrote it.',
  },
  'formats-file-damaged': {
    kind: 'failed',
    message: ({ file }: { file: string }) => `${file} is not a valid list of format versions`,
    summary: 'The file that states the format of each store is damaged.',
    remedy:
      'Restore the file from a backup, or replace its contents with `{}` if no newer krg has run on this node.',
  },
  'protocol-mismatch': {
    kind: 'failed',
    message: ({ from, node }: { from: string; node: string }) =>
      `${from} and ${node} exchange no work, because their versions of krg use different protocols`,
    summary: 'Two nodes run incompatible versions of krg.',
    remedy: 'Install the same version on both nodes.',
  },
  'upgrade-processes-remain': {
    kind: 'busy',
    message: ({ processes }: { processes: string }) =>
      `this version of krg cannot take over processes from the previous version: ${processes}`,
    summary: 'Processes depend on helpers of another version of krg.',
    remedy:
      'With the previous version installed, run `krgadm nodes drain`, and wait for the remaining processes or save them with `checkpoint --kill`. Then upgrade again.',
  },
  'config-renamed-key': {
    kind: 'bad-input',
    message: ({ location, key, replacement }: { location: string; key: string; replacement: string }) =>
      `${location}: ${key} was renamed to ${replacement}`,
    summary: 'krg.toml uses the former name of a key or table.',
    remedy: 'Move the value to the new name, and remove the old name.',
  },
  'config-removed-key': {
    kind: 'bad-input',
    message: ({ location, key, reason }: { location: string; key: string; reason: string }) =>
      `${location}: ${key} was removed, because ${reason}`,
    summary: 'krg.toml has a key or table that was removed.',
    remedy: 'Remove it from the file.',
  },
  'scheduler-name-replaced': {
    kind: 'bad-input',
    message: ({ name, replacement }: { name: string; replacement: string }) =>
      `${name} was renamed to ${replacement}`,
    summary: 'The command uses the former name of a scheduler setting or mode.',
    remedy: 'Use the new name.',
  },
} satisfies RefusalDefinitions;
