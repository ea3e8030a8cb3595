// The entry point of krgd, the agent daemon. Runs krgd.ts from the single-file bundle; see bundle.ts.
import { setFlagsFromString } from 'node:v8';
import { disableInspectorSignal } from '../proto/inspector-signal';
import { loadBundle } from './bundle';
import { RUN_TIME_FLAGS } from './platform/config/node-flags';
import { setProcessTitle } from './platform/linux/process-title';

disableInspectorSignal(process);
setProcessTitle('krgd', process.argv.slice(2));
const { krgd } = loadBundle();
// After loading, because V8 rejects a code cache that was created with other flags.
for (const flag of RUN_TIME_FLAGS) setFlagsFromString(flag);
krgd.start();
