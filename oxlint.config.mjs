// Lint configuration for oxlint. Besides the usual rules, the configuration enforces the architecture with
// "fences": rules that forbid one folder to import from another. The fences between the top-level folders are
// defined here, and the import order within those folders in scripts/lint/layers.mjs. Each error message says
// where the code belongs instead.
import { builtinModules } from 'node:module';
import { layerRestrictions } from './scripts/lint/layers.mjs';

const product = ['proto', 'scheduler', 'task', 'agent', 'cli', 'lab', 'web'];
// These folders hold pure decision logic, which the simulator runs without an agent (the krgd daemon).
const decisions = [
  'scheduler',
  'agent/cluster/swim',
  'agent/migration/protocol',
  'agent/migration/policy',
  'agent/checkpoint/policy',
];
const pure = ['proto', 'cli/format', ...decisions];
const typescriptIn = (folders) => folders.map((folder) => `${folder}/**/*.ts`);

/** Forbids `folder` to import from the folders in `others`. `except` lists paths that are still allowed. */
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
    ['scheduler', 'task', 'agent', 'cli', 'lab'],
    'proto/ is the lowest layer. Move the shared definition into proto/.',
  ),
  ...fence(
    'cli/format',
    ['task'],
    'formatters only turn values into text. Pass the value in, or move the definition into proto/.',
  ),
  ...decisions.flatMap((folder) =>
    fence(
      folder,
      ['task', 'agent', 'cli', 'lab'],
      'decisions receive all input as arguments. Pass the value in, or move the definition into proto/.',
      folder === 'scheduler' ? [] : decisions,
    ),
  ),
  ...fence(
    'task',
    ['scheduler', 'agent', 'cli/in-agent', 'cli/standalone', 'lab'],
    'a task must run without an agent. Let the agent send a message to the runner (task/runner.ts).',
  ),
  ...fence(
    'cli/in-agent',
    ['task'],
    'the agent runs these commands for any user. Use an RPC, or a standalone feature (cli/in-agent/command.ts).',
  ),
  ...fence(
    'agent',
    ['cli/standalone', 'lab'],
    'these are clients of the agent. Move the shared definition into proto/.',
  ),
  ...fence('cli', ['scheduler', 'agent', 'lab'], 'commands reach the agent only through RPCs. Add an RPC.'),
  ...fence('cli', ['task'], 'commands bundle tasks but never run them. Add an RPC.', [
    'task/bundle',
    'task/signed-checkpoint',
  ]),
  ...fence(
    'lab',
    ['scheduler', 'task', 'cli/in-agent', 'cli/standalone'],
    'the lab must use krg as a user would. Run the command instead.',
  ),
  ...fence('lab', ['agent'], 'the lab needs only the configuration and certificates. Add an RPC.', [
    'agent/platform/config',
    'agent/cluster/rpc/certificates',
  ]),
  ...fence(
    'web',
    ['scheduler', 'task', 'agent'],
    'krgview reaches the agent only through RPCs, as the user who started krgview. Add an RPC.',
  ),
  ...product
    .filter((folder) => folder !== 'web')
    .flatMap((folder) => fence(folder, ['web'], 'krg must work without a browser. Start krgview instead.')),
  ...product.flatMap((folder) =>
    fence(folder, ['test', 'bench'], 'tests and benchmarks are not shipped. Move the code into the product.'),
  ),
];

const impure = 'This code must be pure: no I/O, no clock, no randomness. ';
const takeArgument = `${impure}Take \`now\` or \`rng\` as an argument, and return the actions for the caller to perform.`;
const impurePackages = ['@grpc/grpc-js', 'commander', 'pino', 'systeminformation'];

// Loading proto/index.ts builds the definitions of all protobuf messages, which costs 30 ms of CPU time at
// every start of a command. Commands may therefore import only types from that file.
const protoTypesOnly = {
  regex: '^(\\.\\./)+proto(/index)?$',
  allowTypeImports: true,
  message:
    'Loading proto/index.ts adds 30 ms to startup, so import only types from it (`import type`). Import values from the file that defines them, such as proto/errors, proto/node-list or proto/migration-mode.',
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
  'cli/in-agent/ also runs inside the agent. Code that needs its own process must use `terminal.ownProcess()` (cli/in-agent/command.ts).';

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
  'krg/no-await': ['error', 'Pure code must be synchronous. Return the actions for agent/ to perform.'],
};

// The agent runs as root. If the agent opened a user's file by path, the user could redirect the access to
// another file, or make the agent block forever. The folders that handle users' requests may therefore not
// use node:fs, apart from the files in onRootsOwnFiles, which access only paths that root controls.
const useUserFilesMessage =
  'these folders handle user-controlled paths. Use agent/platform/native/user-files.ts, which accesses files with the credentials of the user and never blocks the agent. To read root-only directories, use a lower layer (daemon/, linux/proc/) or add this file to onRootsOwnFiles.';
const userFacingFolders = [
  'platform/native',
  ...['trees', 'tasks', 'preflight', 'common', 'source', 'target', 'home', 'recovery'].map(
    (folder) => `migration/${folder}`,
  ),
  ...[
    'scheduling/balancing',
    'scheduling/memory',
    'scheduling/queue',
    'scheduling/remote-exec',
    'api/processes',
    'api/procfs',
    'api/services',
  ],
];
const onRootsOwnFiles = [
  // These access CRIU images in the agent's own directories.
  'migration/common/departure-images',
  'migration/common/round-transfer',
  'migration/common/suspended-images',
  'migration/common/tree-manifest',
  'migration/home/suspended-files',
  'migration/common/path-owners',
  'migration/home/tree-suspension',
  'migration/trees/shared-files',
  'migration/source/suspension-dump',
  'migration/source/precopy',
  'migration/source/freezer-link',
  'migration/source/watched-paths',
  'migration/recovery/leftovers',
  // These access only directories that were verified to be writable by root alone.
  'checkpoint/root-owned-directory',
  'checkpoint/restart-images',
  'checkpoint/store',
  'checkpoint/tainted-checkpoints',
  'checkpoint/incremental',
  'checkpoint/sent-checkpoints',
  'checkpoint/read-write-files',
  'checkpoint/disk-capacity',
  // Reads the inode number of a cgroup.
  'platform/native/confinement-probe',
  // Removes a socket in the agent's own directory.
  'platform/native/private-socket',
  // Uses the pipes of krg-spawn, which is the agent's own child.
  'platform/native/spawner',
];
const noDirectFileAccess = restrictImports(
  [],
  [
    ...['node:fs', 'fs'].map((name) => ({
      name,
      allowImportNames: ['constants'],
      message: useUserFilesMessage,
    })),
    ...['node:fs/promises', 'fs/promises'].map((name) => ({ name, message: useUserFilesMessage })),
  ],
);

// The rules of typescript-eslint's "recommended" and "recommended-type-checked" presets.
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

const baseRules = {
  ...asErrors(recommended),
  complexity: ['error', 12],
  eqeqeq: 'error',
  'no-unused-vars': ['error', { argsIgnorePattern: '^_', varsIgnorePattern: '^_' }],
};

const typescriptRules = {
  ...asErrors(recommendedWithTypes),
  'import/no-default-export': 'error',
  'krg/fences': ['error', fences],
  // Type annotations stay allowed, because a lazily loaded module gets its type from typeof import('x').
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
  jsPlugins: ['./scripts/lint/custom-rules.mjs'],
  categories: { correctness: 'off' },
  options: { typeAware: true, denyWarnings: true, reportUnusedDisableDirectives: 'error' },
  ignorePatterns: ['dist/', '/native/', 'proto/generated/', 'coverage/', 'bench/results/', 'test/fixtures/'],
  rules: {
    ...baseRules,
    'import/no-cycle': ['error', { ignoreTypes: false }],
    'import/no-self-import': 'error',
  },
  overrides: [
    { files: ['**/*.ts', '**/*.tsx'], rules: typescriptRules },
    { files: [...typescriptIn(pure), 'agent/platform/daemon/awake-time.ts'], rules: purity },
    { files: typescriptIn(decisions), rules: noWaiting },
    {
      files: typescriptIn(['cli/format']),
      rules: restrictImports([impureNodeModule, protoTypesOnly], impureModules),
    },
    {
      // The agent executes these commands as root, with arguments from any user. The commands must therefore
      // not access files, start processes or set timers.
      files: typescriptIn(['cli/in-agent']),
      excludeFiles: ['cli/in-agent/agent-client.ts'], // reads the clock to set RPC deadlines
      rules: {
        ...purity,
        ...restrictImports(
          [protoTypesOnly],
          builtinModules
            .filter((name) => name !== 'os' && name !== 'util')
            .flatMap((name) => [name, `node:${name}`])
            .map((name) => ({ name, message: takeProcess })),
        ),
      },
    },
    {
      files: typescriptIn(['cli/standalone']),
      // These two files open the gRPC connection, so they need the message definitions.
      excludeFiles: ['cli/standalone/client.ts', 'cli/standalone/task/task-client.ts'],
      rules: restrictImports([protoTypesOnly]),
    },
    {
      files: [...typescriptIn(userFacingFolders.map((folder) => `agent/${folder}`)), 'agent/checkpoint/*.ts'],
      excludeFiles: onRootsOwnFiles.map((file) => `agent/${file}.ts`),
      rules: noDirectFileAccess,
    },
    {
      // Tests pass Jest's matchers around unbound, and expect.any() has the type any.
      files: ['test/**/*.test.ts'],
      rules: {
        'typescript/unbound-method': 'off',
        'typescript/no-unsafe-assignment': 'off',
      },
    },
  ],
};
