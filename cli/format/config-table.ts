// Formats the output of `krgadm config show`: each effective configuration value and its source.
import type { ConfigReply__Output as ConfigReply, ConfigValue__Output as ConfigValue } from '../../proto';
import { printable } from './printable';
import { layoutTable, type TableColumn } from './table';

const COLUMNS: readonly TableColumn[] = ['KEY', 'VALUE', 'FROM'].map((header) => ({ header, align: 'left' }));

/** Returns a table with one line per configuration value. */
export function configLines({ file, values }: ConfigReply): string[] {
  return layoutTable(
    COLUMNS,
    values.map((value) => [value.key, printable(value.value), printable(originOf(value, file))]),
  );
}

function originOf({ source, line, reason, pending }: ConfigValue, file: string): string {
  switch (source) {
    case 'file':
      return `${file}:${line}`;
    case 'set':
      return `set: ${reason}`;
    case 'earlier':
      return `file at startup; ${pending === '' ? 'since removed' : `${file}:${line} now sets ${pending}`}: restart krgd`;
    default:
      return reason === '' ? 'default' : `default: ${reason}`;
  }
}
