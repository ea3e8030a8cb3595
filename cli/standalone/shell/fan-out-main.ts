// The program that krgsh executes to run a command on several nodes.
import { fanOut } from './fan-out';
import { run } from '../tool';

run('krgsh', fanOut);
