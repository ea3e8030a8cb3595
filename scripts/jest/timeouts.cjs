// Applies the test timeout of the current project (see jest.config.cjs). Jest's own setting allows only one
// timeout for the whole run.
/* global jest, krgTestTimeoutMs */
jest.setTimeout(krgTestTimeoutMs);
