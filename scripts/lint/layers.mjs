// The import order of folders, enforced by lint for values and types alike. Each list starts with the lowest
// layer: a folder may import the folders before it, but none of the folders after it.
const LAYERS = {
  agent: ['platform', 'cluster', 'upgrade', 'migration', 'scheduling', 'checkpoint', 'api'],
  'agent/platform': ['daemon', 'config', 'wire', 'linux', 'native', 'criu'],
  'agent/cluster': ['swim', 'rpc', 'gossip', 'membership', 'netboot'],
  'agent/migration': [
    'protocol',
    'policy',
    'sandbox',
    'trees',
    'tasks',
    'preflight',
    'common',
    'source',
    'target',
    'home',
    'recovery',
  ],
  'agent/scheduling': ['balancing', 'history', 'memory', 'queue', 'remote-exec', 'drain', 'workstation'],
  'agent/checkpoint': ['policy', 'jobs'],
  'agent/api': ['inventory', 'doctor', 'processes', 'procfs', 'watch', 'services'],
  scheduler: ['config', 'load', 'load-exchange', 'state', 'policies', 'queue', 'rules'],
  cli: ['format', 'in-agent', 'standalone'],
  'cli/standalone': ['arguments', 'processes', 'shell', 'task', 'mosmon', 'krgadm'],
  'web/page': ['model', 'stage', 'panels'],
};

// Pairs of folders that may not import each other, in either direction.
const INDEPENDENT = [
  ['agent/migration/source', 'agent/migration/target'],
  ['agent/cluster/swim', 'agent/migration/protocol'],
  ['web/page', 'web/server'],
];

const importRestriction = (folder, forbidden, explanation) => ({
  target: folder,
  from: forbidden,
  message: explanation,
});

export const layerRestrictions = [
  ...Object.entries(LAYERS).flatMap(([top, layers]) =>
    layers.slice(0, -1).map((folder, index) =>
      importRestriction(
        `${top}/${folder}`,
        layers.slice(index + 1).map((above) => `${top}/${above}`),
        'This import points to a higher layer (scripts/lint/layers.mjs). Pass the dependency in, or move the shared definition down.',
      ),
    ),
  ),
  ...INDEPENDENT.flatMap(([first, second]) => [
    importRestriction(first, [second], 'These two folders must stay independent. Pass the dependency in.'),
    importRestriction(second, [first], 'These two folders must stay independent. Pass the dependency in.'),
  ]),
];
