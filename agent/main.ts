// The entry point of krgd, the agent daemon. Runs krgd.ts from the single-file bundle; see bundle.ts.
import { loadBundle } from './bundle';

loadBundle().krgd.start();
