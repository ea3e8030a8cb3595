// The commands that only choose what their process becomes: prints that for the shell script of the same
// name.
import { krgsh } from './krgsh';
import { CLASSIC_NAMES } from './classic-names';
import { restart } from '../processes/restart';
import { type Tool } from '../../in-agent/command';
import { run } from '../tool';

const PLANNERS: Readonly<Record<string, Tool>> = { krgsh, restart, ...CLASSIC_NAMES };

const [, , name = '', ...rest] = process.argv;
const planner = PLANNERS[name];
if (planner === undefined) throw new Error(`unknown krg command ${name}`);
process.argv.splice(2, process.argv.length, ...rest);
run(name, planner);
