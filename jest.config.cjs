// Jest configuration: one project for each kind of test, each with its own timeout. To run one folder, pass
// `test/unit`, `test/sim`, `test/integration`, `test/cluster` or `test/security` to jest.

const millisecondsPerTest = {
  unit: 20_000, // these tests take milliseconds; the timeout only catches hangs
  sim: 60_000, // thousands of simulated nodes in one process
  integration: 120_000, // real namespaces, cgroups and CRIU; the machine may be busy
  cluster: 120_000, // includes starting and stopping a lab (a cluster of virtual nodes)
  conformance: 4 * 3_600_000, // a whole module in three modes; the suite detects hangs itself
  soak: 7 * 24 * 3_600_000, // the caller chooses the duration; the test detects hangs itself
};

// The packages that ship only ES modules, which Jest cannot require without an experimental flag of Node.js.
const ES_MODULES = '(@peculiar|asn1js|commander|fast-check|pure-rand)';

// Jest runs the code in its cache. The default is a fixed path in /tmp, where any local user could plant code for root.
const cacheDirectory = require('./scripts/jest/private-directory.cjs').privateDirectory('krg-jest');

const needsPrivileges = { testRunner: '<rootDir>/scripts/jest/privileged-runner.cjs' };
const setUp = ['<rootDir>/scripts/jest/timeouts.cjs'];

const project = (name, testMatch, more = {}) => ({
  displayName: name,
  rootDir: __dirname,
  cacheDirectory,
  testEnvironment: '<rootDir>/scripts/jest/environment.cjs',
  testEnvironmentOptions: { globalsCleanup: 'off' }, // the cleanup walks all global objects for every file
  testMatch,
  roots: ['<rootDir>/test'],
  globals: { krgTestTimeoutMs: millisecondsPerTest[name] },
  setupFilesAfterEnv: setUp,
  // client-bundle exists only in dist/, where the build bundles client.ts. Tests use the source instead.
  moduleNameMapper: { '^./client-bundle$': '<rootDir>/cli/standalone/client' },
  transformIgnorePatterns: [`/node_modules/(?!${ES_MODULES}/)`],
  transform: {
    [String.raw`\.ts$|/${ES_MODULES}/.*\.js$`]: [
      '@swc/jest',
      {
        swcrc: false,
        sourceMaps: 'inline',
        jsc: { target: 'es2024', parser: { syntax: 'typescript' } },
        module: { type: 'commonjs' },
      },
    ],
  },
  ...more,
});

module.exports = {
  reporters: ['default', '<rootDir>/scripts/jest/skips.cjs'],
  globalSetup: '<rootDir>/scripts/jest/global-setup.cjs',
  maxWorkers: 2,
  testSequencer: '<rootDir>/scripts/jest/order.cjs',
  projects: [
    project('unit', ['<rootDir>/test/*.test.ts', '<rootDir>/test/unit/**/*.test.ts']),
    project('sim', ['<rootDir>/test/sim/**/*.test.ts']),
    project('integration', ['<rootDir>/test/integration/**/*.test.ts'], needsPrivileges),
    project('cluster', ['<rootDir>/test/{cluster,security,machines,release}/**/*.test.ts'], {
      ...needsPrivileges,
      testEnvironment: '<rootDir>/scripts/jest/cluster-environment.cjs',
    }),
    // The whole conformance suite is slow, so the project exists only for `npm run test:conformance`.
    ...('KRG_CONFORMANCE' in process.env
      ? [project('conformance', ['<rootDir>/test/conformance/suite.ts'])]
      : []),
    ...('KRG_SOAK' in process.env ? [project('soak', ['<rootDir>/test/soak/suite.ts'])] : []),
  ],
};
