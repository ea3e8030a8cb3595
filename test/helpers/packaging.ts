// Support for the tests that run scripts/package.
import { spawnSync } from 'node:child_process';

/** Whether scripts/package can download a Node.js to bundle. Without that, tests set `KRG_NODE=system`. */
export const canBundleNode = spawnSync('micromamba', ['--version']).status === 0;
