// What krgsh becomes when it runs a command on several nodes.
import { fanOut } from './fan-out';
import { run } from '../tool';

run('krgsh', fanOut);
