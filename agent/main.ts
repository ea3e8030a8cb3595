// krgd, as it is started: krgd.ts from one file.
import { loadBundle } from './bundle';

loadBundle().krgd.start();
