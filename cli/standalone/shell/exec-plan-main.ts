// The entry point of the commands that only decide which program to execute (krgsh, restart, and the
// openMosix and BProc names). Prints shell code, which the command's wrapper script in bin/ evaluates; see
// shell-plan.ts.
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
