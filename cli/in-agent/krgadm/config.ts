// `krgadm config show`: prints the effective configuration of the local agent and the source of each value.
import type { ConfigReply__Output as ConfigReply } from '../../../proto';
import { configLines } from '../../format/config-table';
import { printJson, reportRefusal, type Terminal } from '../command';

export interface ConfigOptions {
  readonly json?: boolean;
}

/**
 * Prints one line per value or, with `json`, one JSON object:
 *
 *   { file, values: [{ key, value, source, line?, reason?, pending? }] }
 */
export async function showConfig({ json }: ConfigOptions, terminal: Terminal): Promise<number> {
  const reply = await terminal.withAgent((agent) => agent.config());
  if (!reply.ok) return reportRefusal(reply.error, terminal);
  if (json === true) printJson(toJson(reply.value), terminal);
  else terminal.print(`${configLines(reply.value).join('\n')}\n`);
  return 0;
}

function toJson({ file, values }: ConfigReply): unknown {
  return {
    file,
    values: values.map(({ key, value, source, line, reason, pending }) => ({
      key,
      value: JSON.parse(value) as unknown,
      source,
      ...(line > 0 ? { line } : {}),
      ...(reason === '' ? {} : { reason }),
      ...(pending === '' ? {} : { pending: JSON.parse(pending) as unknown }),
    })),
  };
}
