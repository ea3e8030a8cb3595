// The krg.toml of a node that has just founded or joined a cluster: what is particular to it, and below,
// commented out, every default with its reason.
import type { Config } from './config';
import { defaultReason, defaults } from './defaults';

// Without [metrics], whose mere presence opens the port.
const SECTIONS = ['paths', 'criu', 'balance', 'limits', 'survive', 'join', 'sandbox', 'migration'] as const;

/**
 * What `parseConfig` reads back as this node in this cluster, everything else as by default; of a node for
 * tasks alone nothing else counts.
 */
export function renderInitialConfig(
  { node, tls }: Pick<Config, 'node' | 'tls'>,
  isSystemWide = true,
): string {
  const nodeLines = [
    '# This node of a krg cluster, as krgadm wrote it. Lines that are commented out are the defaults.',
    '# The other nodes are not here: the agents tell each other who belongs to the cluster.',
    '',
    '[node]',
    `id = ${node.id}`,
    `name = ${JSON.stringify(node.name)}`,
    '# What the others dial.',
    `address = ${JSON.stringify(node.address)}`,
    `# ${reasonComment('node.port')} Machines join on the next port.`,
    `port = ${node.port}`,
    '',
    '[tls]',
    `ca = ${JSON.stringify(tls.ca)}`,
    `cert = ${JSON.stringify(tls.cert)}`,
    `key = ${JSON.stringify(tls.key)}`,
    ...(tls.authority_key === undefined
      ? []
      : [
          '# Whoever has this file decides who belongs to the cluster.',
          `authority_key = ${JSON.stringify(tls.authority_key)}`,
        ]),
  ];
  const defaultLines = (isSystemWide ? SECTIONS : []).flatMap((section) => [
    '',
    `[${section}]`,
    ...Object.entries(defaults[section]).flatMap(([key, value]) => [
      `# ${reasonComment(`${section}.${key}`)}`,
      `# ${key} = ${JSON.stringify(value)}`,
    ]),
  ]);
  return `${[...nodeLines, ...defaultLines].join('\n')}\n`;
}

function reasonComment(key: string): string {
  const reason = defaultReason(key) ?? '';
  return `${reason.charAt(0).toUpperCase()}${reason.slice(1)}.`;
}
