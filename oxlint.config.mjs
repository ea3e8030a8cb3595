// The rules a machine can check. The fences between the parts are here, those between their folders in scripts/lint/floors.mjs; each message says where the thing belongs instead.
import { builtinModules } from 'node:module';
import { layerRestrictions } from './scripts/lint/floors.mjs';

const product = ['proto', 'text', 'scheduler', 'task', 'agent', 'commands', 'cli', 'lab', 'web'];
const pure = ['proto', 'text', 'scheduler'];
const typescriptIn = (folders) => folders.map((folder) => `${folder}/**/*.ts`);

/** `folder` may not import from `others`; `except` names what may be imported all the same. */
const fence = (folder, others, why, except = []) =>
  others.map((other) => ({
    target: folder,
    from: [other],
    except,
    message: `${folder}/ may not import ${other}/: ${why}`,
  }));

const fences = [
  ...layerRestrictions,
  ...fence(
    'proto',
    ['text', 'scheduler', 'task', 'agent', 'commands', 'cli', 'lab'],
    'the nouns know nobody. Move what both need into proto/.',
  ),
  ...fence(
    'text',
    ['scheduler', 'task', 'agent', 'commands', 'cli', 'lab'],
    'messages become text without asking anybody. Pass in what is needed, or move the noun into proto/.',
  ),
  ...fence(
    'scheduler',
    ['text', 'task', 'agent', 'commands', 'cli', 'lab'],
    'decisions get everything as arguments. Pass it in, or move the noun into proto/.',
  ),
  ...fence(
    'task',
    ['scheduler', 'agent', 'commands', 'cli', 'lab'],
    'a task knows no agent, so that it runs on any machine with Node.js. Let the agent speak to its runner (task/runner.ts).',
  ),
  ...fence(
    'commands',
    ['scheduler', 'task', 'agent', 'cli', 'lab'],
    'an agent runs them for anybody. Ask the agent with an RPC, and for what takes a process `terminal.ownProcess()`.',
  ),
  ...fence(
    'agent',
    ['cli', 'lab'],
    'the hands serve the face and the lab, not the other way. Move what both need into proto/.',
  ),
  ...fence(
    'cli',
    ['scheduler', 'agent', 'lab'],
    'the face talks to the local agent through proto/ only. Ask the agent with an RPC.',
  ),
  ...fence('cli', ['task'], 'the face makes bundles of programs and runs none. Ask the agent with an RPC.', [
    'task/bundle',
  ]),
  ...fence(
    'lab',
    ['scheduler', 'task', 'commands', 'cli'],
    'the lab starts the same programs a user would. Run the program instead.',
  ),
  ...fence(
    'lab',
    ['agent'],
    'the lab uses only agent/config and agent/certificates. Ask the agent with an RPC.',
    ['agent/config', 'agent/cluster/certificates'],
  ),
  ...fence(
    'web',
    ['scheduler', 'task', 'agent'],
    'the page asks the local agent as whoever started it. Ask the agent with an RPC.',
  ),
  ...product
    .filter((folder) => folder !== 'web')
    .flatMap((folder) =>
      // Completion is made of the options of all commands.
      fence(folder, ['web'], 'all of krg works without a browser. Start krgview instead.', ['web/krgview']),
    ),
  ...product.flatMap((folder) =>
    fence(folder, ['test', 'bench'], 'the product does not need its tests. Move it into the product.'),
  ),
];

const impure = 'proto/, text/ and scheduler/ are pure: no I/O, no clock, no randomness. ';
const takeArgument = `${impure}Take \`now\` or \`rng\` as an argument, return what is to be done, and let the caller do it.`;
const impurePackages = ['@grpc/grpc-js', 'commander', 'pino', 'systeminformation'];

// Loading proto/index.ts builds the definitions of all messages: 30 ms of CPU at each start of a command.
const protoTypesAlone = {
  regex: '^(\\.\\./)+proto(/index)?$',
  allowTypeImports: true,
  message:
    'proto/index.ts costs 30 ms at each start; take types alone from there (`import type`). Take values from the file that defines them, such as proto/errors, proto/node-list or proto/move-mode.',
};
const restrictImports = (patterns, paths = []) => ({
  'no-restricted-imports': ['error', { paths, patterns }],
});

const impureNodeModule = { regex: '^node:', message: takeArgument };
const impureModules = [
  ...builtinModules.map((name) => ({ name, message: takeArgument })),
  ...impurePackages.map((name) => ({ name, allowTypeImports: true, message: takeArgument })),
];

const takeProcess =
  'commands/ run within the agent too. What takes a process goes through `terminal.ownProcess()` (commands/command.ts).';

const purity = {
  ...restrictImports([impureNodeModule], impureModules),
  'no-restricted-globals': [
    'error',
    ...[
      'process',
      'setTimeout',
      'setInterval',
      'setImmediate',
      'performance',
      'crypto',
      'console',
      'fetch',
      'require',
      'globalThis',
      'global',
      '__dirname',
      '__filename',
    ].map((name) => ({ name, message: takeArgument })),
  ],
  'no-restricted-properties': [
    'error',
    { object: 'Date', property: 'now', message: takeArgument },
    { object: 'Math', property: 'random', message: takeArgument },
  ],
  'krg/no-clock': ['error', takeArgument],
  'krg/no-late-import': ['error', `${impure}Import at the top of the file.`],
};

const noWaiting = {
  ...purity,
  'krg/no-await': ['error', 'A decision does not wait: return what is to be done, and let agent/ do it.'],
};

// Root that looks at a user's file by name can be led elsewhere, or made to wait for ever.
const askOfFiles =
  'these folders serve users: ask agent/native/user-files.ts, which looks with their rights and never waits. What is in directories of root alone is read below (daemon/, linux/proc/), or by a file that is named in onRootsOwnFiles.';
const servingUsers = [
  ...['preflight', 'remote-exec', 'processes', 'units', 'balancing', 'services', 'native'],
  ...['tasks', 'migration', 'checkpoint', 'procfs'],
];
const onRootsOwnFiles = [
  // images in the agent's own directories
  'migration/round-transfer',
  'migration/unit-manifest',
  'migration/outgoing/precopy',
  'migration/outgoing/freezer-link',
  'migration/recovery/leftovers',
  // only below directories that were found to be root's alone
  'checkpoint/root-directory',
  'checkpoint/restart-images',
  'checkpoint/store',
  'checkpoint/earlier-save',
  'checkpoint/sent-saves',
  'checkpoint/rewritten-files',
  'checkpoint/temporary-files',
  'checkpoint/disk-room',
  // of /proc, and looks whose a process is when its files are open
  'procfs/user-namespace',
  // pipes of krg-spawn, the agent's own child
  'native/spawner',
];
const noOwnLook = restrictImports(
  [],
  [
    ...['node:fs', 'fs'].map((name) => ({ name, allowImportNames: ['constants'], message: askOfFiles })),
    ...['node:fs/promises', 'fs/promises'].map((name) => ({ name, message: askOfFiles })),
  ],
);

// What typescript-eslint recommends, with types.
const recommended = [
  ...['no-var', 'prefer-const', 'prefer-rest-params', 'prefer-spread'],
  ...[
    ...[
      'ban-ts-comment',
      'no-array-constructor',
      'no-duplicate-enum-values',
      'no-empty-object-type',
      'no-explicit-any',
    ],
    ...[
      'no-extra-non-null-assertion',
      'no-misused-new',
      'no-namespace',
      'no-non-null-asserted-optional-chain',
    ],
    ...[
      'no-this-alias',
      'no-unnecessary-type-constraint',
      'no-unsafe-declaration-merging',
      'no-unsafe-function-type',
    ],
    ...['no-unused-expressions', 'no-wrapper-object-types', 'prefer-as-const', 'prefer-namespace-keyword'],
    ...['triple-slash-reference'],
  ].map((name) => `typescript/${name}`),
];
const recommendedWithTypes = [
  ...[
    'await-thenable',
    'no-array-delete',
    'no-base-to-string',
    'no-duplicate-type-constituents',
    'no-floating-promises',
  ],
  ...['no-for-in-array', 'no-implied-eval', 'no-misused-promises', 'no-redundant-type-constituents'],
  ...['no-unnecessary-type-assertion', 'no-unsafe-argument', 'no-unsafe-assignment', 'no-unsafe-call'],
  ...['no-unsafe-enum-comparison', 'no-unsafe-member-access', 'no-unsafe-return', 'no-unsafe-unary-minus'],
  ...['only-throw-error', 'prefer-promise-reject-errors', 'restrict-plus-operands', 'unbound-method'],
].map((name) => `typescript/${name}`);
const asErrors = (names) => Object.fromEntries(names.map((name) => [name, 'error']));

const craft = {
  ...asErrors(recommended),
  complexity: ['error', 12],
  eqeqeq: 'error',
  'no-unused-vars': ['error', { argsIgnorePattern: '^_', varsIgnorePattern: '^_' }],
};

const typescriptCraft = {
  ...asErrors(recommendedWithTypes),
  'import/no-default-export': 'error',
  'krg/fences': ['error', fences],
  // typeof import('x') is how a module that is loaded late gets its type.
  'typescript/consistent-type-imports': [
    'error',
    { fixStyle: 'inline-type-imports', disallowTypeAnnotations: false },
  ],
  'typescript/explicit-module-boundary-types': 'error',
  'typescript/no-require-imports': 'error',
  'typescript/restrict-template-expressions': ['error', { allowNumber: true, allowBoolean: true }],
};

export default {
  plugins: ['typescript', 'import'],
  jsPlugins: ['./scripts/lint/house-rules.mjs'],
  categories: { correctness: 'off' },
  options: { typeAware: true, denyWarnings: true, reportUnusedDisableDirectives: 'error' },
  ignorePatterns: ['dist/', 'native/', 'proto/generated/', 'coverage/', 'bench/results/', 'test/victims/'],
  rules: { ...craft, 'import/no-cycle': ['error', { ignoreTypes: false }], 'import/no-self-import': 'error' },
  overrides: [
    { files: ['**/*.ts', '**/*.tsx'], rules: typescriptCraft },
    { files: typescriptIn(pure), rules: purity },
    { files: typescriptIn(['scheduler']), rules: noWaiting },
    {
      files: typescriptIn(['text']),
      rules: restrictImports([impureNodeModule, protoTypesAlone], impureModules),
    },
    {
      // Root's agent runs these with the words of any user: they may look at nothing, start nothing and wait for nothing.
      files: typescriptIn(['commands']),
      excludeFiles: ['commands/agent-client.ts'], // it says until when it waits
      rules: {
        ...purity,
        ...restrictImports(
          [protoTypesAlone],
          builtinModules
            .filter((name) => name !== 'os' && name !== 'util')
            .flatMap((name) => [name, `node:${name}`])
            .map((name) => ({ name, message: takeProcess })),
        ),
      },
    },
    {
      files: typescriptIn(['cli']),
      excludeFiles: ['cli/client.ts', 'cli/task/task-client.ts'], // they open a connection
      rules: restrictImports([protoTypesAlone]),
    },
    {
      files: typescriptIn(servingUsers.map((folder) => `agent/${folder}`)),
      excludeFiles: onRootsOwnFiles.map((file) => `agent/${file}.ts`),
      rules: noOwnLook,
    },
    {
      // Jest's matchers are passed around unbound, and expect.any() is an any.
      files: ['test/**/*.test.ts'],
      rules: {
        'typescript/unbound-method': 'off',
        'typescript/no-unsafe-assignment': 'off',
      },
    },
  ],
};
