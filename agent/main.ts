// The entry point of krgd, the agent daemon. Runs krgd.ts from the single-file bundle; see bundle.ts.
import { loadBundle } from './bundle';
import { setProcessTitle } from './platform/linux/process-title';

setProcessTitle('krgd', process.argv.slice(2));
loadBundle().krgd.start();
