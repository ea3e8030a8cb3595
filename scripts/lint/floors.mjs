// Which folder may import which, types included. Each list is from the ground up: a folder uses those before
// it, never those behind it.
const LAYERS = {
  agent: [
    'daemon',
    'config',
    'linux',
    'native',
    'criu',
    'cluster',
    'gossip',
    'membership',
    'rooms',
    'units',
    'tasks',
    'preflight',
    'migration',
    'balancing',
    'processes',
    'remote-exec',
    'checkpoint',
    'survival',
    'evacuation',
    'procfs',
    'watch',
    'services',
  ],
  scheduler: ['config', 'load', 'gossip', 'state', 'policies', 'rules', 'survival'],
  cli: ['arguments', 'processes', 'shell', 'task', 'mosmon', 'krgadm'],
  'web/page': ['model', 'stage', 'panels'],
};

// These know nothing of each other.
const INDEPENDENT = [
  ['agent/migration/outgoing', 'agent/migration/incoming'],
  ['scheduler/swim', 'scheduler/handoff'],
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
        'it stands above (scripts/lint/floors.mjs). Hand in what is needed, or move the noun down.',
      ),
    ),
  ),
  ...INDEPENDENT.flatMap(([first, second]) => [
    importRestriction(first, [second], 'neither side knows the other. Hand in what is needed.'),
    importRestriction(second, [first], 'neither side knows the other. Hand in what is needed.'),
  ]),
];
